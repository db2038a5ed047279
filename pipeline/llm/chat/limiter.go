package chat

import (
	"context"
	"net/http"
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

// permit is a request's part of the two allowances.
type permit struct{ requests, tokens part }

func newLimiter() *limiter {
	return &limiter{turn: make(chan struct{}, 1), changed: make(chan struct{}, 1), limit: firstRequests, raise: firstRequests, rounds: 1}
}

// acquire returns when a request of about that many tokens may be sent. The caller then calls release.
func (l *limiter) acquire(ctx context.Context, tokens int64) (permit, error) {
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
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
	n := int64(l.flying + 1)
	if wait > 0 || l.flying >= l.limit || l.flying > 0 && !(l.requests.fits(n) && l.tokens.fits(n*tokens)) {
		return p, wait
	}
	l.flying++
	return permit{l.requests.take(1), l.tokens.take(tokens)}, 0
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
func (l *limiter) release(p permit, v verdict, h http.Header, pause time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.flying--
	l.requests.read(h, "Requests", p.requests)
	l.tokens.read(h, "Tokens", p.tokens)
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

// alone reports whether the limit has dropped to one request at a time.
func (l *limiter) alone() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.limit == 1
}
