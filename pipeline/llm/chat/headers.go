package chat

import (
	"net/http"
	"strconv"
	"time"
)

// allowance follows one of a provider's limits, of requests or of tokens, by OpenAI's headers x-ratelimit-*.
type allowance struct {
	sent, ended int64 // in all
	upTo        int64 // how far sent may go before until
	until       time.Time
	size        int64 // of the whole limit; 0: unknown
}

// wait returns how long a request that counts n has to wait.
func (a *allowance) wait(n int64) time.Duration {
	if a.sent+n > a.upTo {
		return time.Until(a.until)
	}
	return 0
}

// fits reports whether the whole limit has room for requests under way that count n together.
func (a *allowance) fits(n int64) bool { return a.size <= 0 || n <= a.size }

// part is what one request counts, and what had ended when it was sent.
type part struct{ own, ended int64 }

func (a *allowance) take(n int64) part {
	a.sent += n
	return part{n, a.ended}
}

// read takes the headers of a response. Requests overtake each other, so the provider's figure is sure to include only
// this one and those that had ended before it.
func (a *allowance) read(h http.Header, kind string, p part) {
	a.ended += p.own
	if size, err := strconv.ParseInt(h.Get("X-Ratelimit-Limit-"+kind), 10, 64); err == nil {
		a.size = size
	}
	left, err := strconv.ParseUint(h.Get("X-Ratelimit-Remaining-"+kind), 10, 48)
	reset := parseWait(h.Get("X-Ratelimit-Reset-" + kind))
	if err != nil || reset == 0 {
		return
	}
	a.upTo, a.until = p.ended+p.own+int64(left), time.Now().Add(min(reset, patience))
}

// retryAfter returns the pause that a response asks for, or 0.
func retryAfter(h http.Header) time.Duration {
	if wait := parseWait(h.Get("Retry-After-Ms") + "ms"); wait > 0 {
		return wait
	}
	return parseWait(h.Get("Retry-After"))
}

// parseWait reads seconds, a date (RFC 9110, 10.2.3) or a duration such as 6m0s. It returns 0 for anything else.
func parseWait(text string) time.Duration {
	if date, err := http.ParseTime(text); err == nil {
		return max(time.Until(date), 0)
	}
	for _, unit := range []string{"", "s"} {
		if wait, err := time.ParseDuration(text + unit); err == nil {
			return max(wait, 0)
		}
	}
	return 0
}
