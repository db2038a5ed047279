package chat

import (
	"cmp"
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/runink/runink/internal/wake"
	"github.com/runink/runink/pipeline/llm"
)

// A step starts with initialRequests concurrent requests and never exceeds maxRequests.
const (
	initialRequests = 4
	maxRequests     = llm.MaxRequests
)

// maxRounds caps the number of rounds of requests that must succeed before the limiter tries a higher limit again.
const maxRounds = 64

// limiter discovers how many concurrent requests a provider accepts.
//
// The limit doubles after each round of answers until the provider rejects a request. A round is as many answers as
// the current limit. After a rejection, the limit drops to the number of requests that the provider did accept. It
// is not halved as in TCP, because a server with a fixed number of slots would then be 25% idle on average. From
// then on, the limiter periodically tries one more concurrent request. Each time the provider rejects the extra
// request, the limiter waits twice as long before it tries again.
type limiter struct {
	waitLock chan struct{} // a lock that lets only one request wait on changed, so that only one request is woken

	mu        sync.Mutex
	changed   chan struct{}
	limit     int
	ceiling   int // the highest limit that this process may use
	inFlight  int
	increment int // amount by which the limit will next increase
	rounds    int // successful rounds required before the next increase
	successes int // successful requests since the limit last changed
	raised    bool

	pausedUntil      time.Time
	steadyUntil      time.Time // the limit does not increase before this time
	requests, tokens rateLimit
}

// permit records what a request consumes from the two rate limits.
type permit struct{ requests, tokens rateCharge }

func newLimiter() *limiter {
	return &limiter{waitLock: make(chan struct{}, 1), changed: make(chan struct{}, 1), limit: initialRequests, ceiling: maxRequests, increment: initialRequests, rounds: 1}
}

// setCeiling sets the highest limit, as in llm.Task.Requests.
func (l *limiter) setCeiling(requests int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ceiling = cmp.Or(requests, maxRequests)
	l.limit = min(l.limit, l.ceiling)
}

// acquire blocks until a request with about the given number of tokens may be sent. The caller must then call
// release.
func (l *limiter) acquire(ctx context.Context, tokens int64) (permit, error) {
	select {
	case l.waitLock <- struct{}{}:
		defer func() { <-l.waitLock }()
	case <-ctx.Done():
		return permit{}, context.Cause(ctx)
	}
	for ctx.Err() == nil {
		p, wait := l.try(tokens)
		if p != (permit{}) {
			return p, nil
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
	return permit{}, context.Cause(ctx)
}

func (l *limiter) try(tokens int64) (p permit, wait time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	wait = max(time.Until(l.pausedUntil), l.requests.wait(1), l.tokens.wait(tokens))
	n := int64(l.inFlight + 1)
	if wait > 0 || l.inFlight >= l.limit || l.inFlight > 0 && !(l.requests.fits(n) && l.tokens.fits(n*tokens)) {
		return p, wait
	}
	l.inFlight++
	return permit{l.requests.take(1), l.tokens.take(tokens)}, 0
}

// capacitySignal is what a request's outcome reveals about the provider's capacity.
type capacitySignal int

const (
	signalNone capacitySignal = iota
	signalAccepted
	signalRejected
	signalOverloaded // the provider accepted the request but did not answer in time
)

// release records the end of a request. h is the response header, or nil. All requests are held back for the
// duration of pause.
func (l *limiter) release(p permit, signal capacitySignal, h http.Header, pause time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.inFlight--
	l.requests.update(h, "Requests", p.requests)
	l.tokens.update(h, "Tokens", p.tokens)
	if until := time.Now().Add(pause); until.After(l.pausedUntil) {
		l.pausedUntil = until
	}
	switch signal {
	case signalAccepted:
		l.grow()
	case signalRejected:
		l.shrink(l.inFlight)
		// If trying a higher limit caused a pause, wait much longer than that pause before the next try, so that the
		// provider is rarely idle.
		l.steadyUntil = time.Now().Add(min(50*pause, time.Minute))
	case signalOverloaded:
		l.shrink(l.limit / 2)
	}
	wake.Up(l.changed)
}

func (l *limiter) grow() {
	l.successes++
	if l.successes < l.limit*l.rounds || time.Now().Before(l.steadyUntil) {
		return
	}
	if l.raised { // the last increase succeeded
		l.increment, l.rounds = min(2*l.increment, maxRequests), 1
	}
	l.limit, l.successes, l.raised = min(l.limit+l.increment, l.ceiling), 0, true
}

func (l *limiter) shrink(newLimit int) {
	if l.raised {
		l.rounds = min(2*l.rounds, maxRounds)
	}
	l.limit, l.increment, l.successes, l.raised = max(1, min(l.limit, newLimit)), 1, 0, false
}

// atMinimum reports whether the limit has dropped to one request at a time.
func (l *limiter) atMinimum() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.limit == 1
}
