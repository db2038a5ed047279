package bounded

import (
	"sync"
	"time"
)

// limiter is a token bucket.
type limiter struct {
	have float64
	last time.Time
}

// Rates are token buckets of many callers, each by a name of its own: an address, a token, a
// machine. So nobody uses up what is another's. Safe for concurrent use.
type Rates struct {
	rate  float64 // tokens a second
	burst float64

	mu sync.Mutex
	by map[string]*limiter
}

// maxRates bounds how many are remembered. Those that are not used come back full; callers beyond
// the bound share one.
const maxRates = 4096

// NewRates returns buckets that hold burst tokens, and gain rate tokens a second.
func NewRates(rate, burst float64) *Rates {
	return &Rates{rate: rate, burst: burst, by: map[string]*limiter{}}
}

// Allow takes a token of a caller, if there is one.
func (l *Rates) Allow(who string, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.by[who]
	if b == nil && len(l.by) >= maxRates {
		for k, b := range l.by {
			if l.fill(b, now); b.have == l.burst {
				delete(l.by, k)
			}
		}
		if len(l.by) >= maxRates {
			who = ""
			b = l.by[who]
		}
	}
	if b == nil {
		b = &limiter{have: l.burst, last: now}
		l.by[who] = b
	}
	l.fill(b, now)
	if b.have < 1 {
		return false
	}
	b.have--
	return true
}

func (l *Rates) fill(b *limiter, now time.Time) {
	if now.After(b.last) {
		b.have = min(l.burst, b.have+now.Sub(b.last).Seconds()*l.rate)
	}
	b.last = now
}
