package chat

import (
	"context"
	"net/http"
	"strconv"
	"sync"
	"time"
)

// A step begins with firstRequests at once, and never has more than maxRequests.
const (
	firstRequests = 4
	maxRequests   = 128
)

// maxRounds bounds how many rounds of requests must succeed before the limiter tries a higher limit again.
const maxRounds = 64

// limiter learns how many requests a provider takes.
//
// The limit doubles with each round of answers until the provider refuses a request. It then drops to the number of
// requests that the provider did take. Halving it, as TCP does, would leave a server with fixed slots a quarter idle.
// After that the limiter tries one more, and waits twice as long after each failed try.
type limiter struct {
	turn chan struct{} // has a token while a request waits, so only one is woken

	mu      sync.Mutex
	changed chan struct{}
	limit   int
	flying  int
	raise   int // what the next raise adds
	rounds  int // of successes before it
	wins    int // successes since the last change
	raised  bool

	pausedUntil      time.Time
	steadyUntil      time.Time // no raise before
	requests, tokens allowance
}

// allowance is what the provider's headers say is left until a time.
type allowance struct {
	left  int64
	until time.Time
}

func newLimiter() *limiter {
	return &limiter{turn: make(chan struct{}, 1), changed: make(chan struct{}, 1), limit: firstRequests, raise: firstRequests, rounds: 1}
}

// acquire returns when a request of about that many tokens may be sent. The caller then calls release.
func (l *limiter) acquire(ctx context.Context, tokens int64) error {
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	for ctx.Err() == nil {
		ok, wait := l.try(tokens)
		if ok {
			return nil
		}
		var timer <-chan time.Time
		if wait > 0 {
			timer = time.After(wait)
		}
		select {
		case <-timer:
		case <-l.changed:
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

func (l *limiter) try(tokens int64) (ok bool, wait time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	wait = time.Until(l.pausedUntil)
	if l.requests.left < 1 {
		wait = max(wait, time.Until(l.requests.until))
	}
	if l.tokens.left < tokens {
		wait = max(wait, time.Until(l.tokens.until))
	}
	if wait > 0 || l.flying >= l.limit {
		return false, wait
	}
	l.flying++
	l.requests.left--
	l.tokens.left -= tokens
	return true, 0
}

// verdict is what the end of a request says about the provider's capacity.
type verdict int

const (
	unknown verdict = iota
	taken
	refused
	overloaded // it took the request, and did not answer in time
)

// release ends a request. h is the response's header, or nil. pause stops all requests for that long.
func (l *limiter) release(v verdict, h http.Header, tokens int64, pause time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.flying--
	// The provider may not have counted the other requests under way yet.
	l.requests.read(h, "Requests", int64(l.flying))
	l.tokens.read(h, "Tokens", int64(l.flying)*tokens)
	if until := time.Now().Add(pause); until.After(l.pausedUntil) {
		l.pausedUntil = until
	}
	switch v {
	case taken:
		l.grow()
	case refused:
		l.shrink(l.flying)
		// A try that costs a pause must be rare enough to keep the provider busy.
		l.steadyUntil = time.Now().Add(min(50*pause, time.Minute))
	case overloaded:
		l.shrink(l.limit / 2)
	}
	select {
	case l.changed <- struct{}{}:
	default:
	}
}

func (l *limiter) grow() {
	if l.wins++; l.wins < l.limit*l.rounds || time.Now().Before(l.steadyUntil) {
		return
	}
	if l.raised { // the last raise has held
		l.raise, l.rounds = min(2*l.raise, maxRequests), 1
	}
	l.limit, l.wins, l.raised = min(l.limit+l.raise, maxRequests), 0, true
}

func (l *limiter) shrink(to int) {
	if l.raised {
		l.rounds = min(2*l.rounds, maxRounds)
	}
	l.limit, l.raise, l.wins, l.raised = max(1, min(l.limit, to)), 1, 0, false
}

// read takes OpenAI's headers x-ratelimit-remaining-KIND and x-ratelimit-reset-KIND.
func (a *allowance) read(h http.Header, kind string, underWay int64) {
	left, err := strconv.ParseInt(h.Get("X-Ratelimit-Remaining-"+kind), 10, 64)
	if reset := parseWait(h.Get("X-Ratelimit-Reset-" + kind)); err == nil && left >= 0 && reset > 0 {
		*a = allowance{left - underWay, time.Now().Add(min(reset, patience))}
	}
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

// alone reports whether the limit has dropped to one request at a time.
func (l *limiter) alone() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.limit == 1
}
