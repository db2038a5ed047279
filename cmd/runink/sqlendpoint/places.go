package sqlendpoint

import (
	"cmp"
	"context"
	"slices"
	"sync"
)

// places divides a limited number of places, such as those of the running queries, among the herds.
//
// One herd may hold all the places, because many sites have only one. So that it cannot lock out the others, a herd below its
// guaranteed share gets a place beyond the limit. A freed place goes to the waiting herd that holds the fewest, so the herds
// approach equal shares. The total never exceeds twice the limit.
//
// It is safe for concurrent use.
type places struct {
	limit, guaranteed int

	mu      sync.Mutex
	held    map[string]int // by herd
	total   int
	waiting []*waiter // oldest first
}

type waiter struct {
	herd    string
	granted chan struct{}
}

// guaranteedFraction is the limit divided by a herd's guaranteed share.
const guaranteedFraction = 8

func newPlaces(limit int) *places {
	return &places{limit: limit, guaranteed: max(1, limit/guaranteedFraction), held: map[string]int{}}
}

// take waits for a place. If ctx has already ended, it succeeds only if it need not wait. The caller must call release once.
func (p *places) take(ctx context.Context, herd string) (release func(), ok bool) {
	w := &waiter{herd, make(chan struct{})}
	p.mu.Lock()
	p.waiting = append(p.waiting, w)
	p.grant()
	p.mu.Unlock()
	select {
	case <-w.granted:
	case <-ctx.Done():
		if p.withdraw(w) {
			return nil, false
		}
	}
	return func() { p.release(herd) }, true
}

// tryTake is like take, but does not wait.
func (p *places) tryTake(herd string) (release func(), ok bool) {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	return p.take(ended, herd)
}

// withdraw returns false if w has already got its place.
func (p *places) withdraw(w *waiter) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.Index(p.waiting, w)
	if i >= 0 {
		p.waiting = slices.Delete(p.waiting, i, i+1)
	}
	return i >= 0
}

func (p *places) release(herd string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.total--
	if p.held[herd]--; p.held[herd] == 0 {
		delete(p.held, herd)
	}
	p.grant()
}

// grant hands out the places that the limits allow. The caller holds mu.
func (p *places) grant() {
	for len(p.waiting) > 0 {
		w := slices.MinFunc(p.waiting, func(a, b *waiter) int { return cmp.Compare(p.held[a.herd], p.held[b.herd]) })
		isGuaranteed := p.held[w.herd] < p.guaranteed && p.total < 2*p.limit
		if p.total >= p.limit && !isGuaranteed {
			return
		}
		p.total++
		p.held[w.herd]++
		p.waiting = slices.DeleteFunc(p.waiting, func(other *waiter) bool { return other == w })
		close(w.granted)
	}
}
