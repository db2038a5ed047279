package bounded

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"sync"

	"github.com/runink/runink/internal/accept"
)

// Places bound how much of some work goes on at once. Each owner, such as a herd, gets only some of them, so that one
// owner cannot make the others wait. Places are safe for concurrent use.
type Places struct {
	all  chan struct{} // nil: no limit
	each int

	mu     sync.Mutex
	owners map[string]*share
}

type share struct {
	taken chan struct{}
	users int // that hold a place or wait for one
}

// NewPlaces returns places of which one owner may hold each. With all 0, only that limit holds.
func NewPlaces(all, each int) *Places {
	p := &Places{each: each, owners: map[string]*share{}}
	if all > 0 {
		p.all = make(chan struct{}, all)
	}
	return p
}

// Take waits for a place until ctx ends. give returns the place, and may be called more than once.
func (p *Places) Take(ctx context.Context, owner string) (give func(), err error) {
	s := p.use(owner, 1)
	if err := enter(ctx, s.taken); err != nil {
		p.use(owner, -1)
		return nil, err
	}
	leave := func() {
		<-s.taken
		p.use(owner, -1)
	}
	if p.all == nil {
		return sync.OnceFunc(leave), nil
	}
	if err := enter(ctx, p.all); err != nil {
		leave()
		return nil, err
	}
	return sync.OnceFunc(func() {
		<-p.all
		leave()
	}), nil
}

// TryTake is Take without waiting.
func (p *Places) TryTake(owner string) (give func(), ok bool) {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	give, err := p.Take(ended, owner)
	return give, err == nil
}

// Sender is the owner of a request whose caller is not known yet: its address, or with IPv6 its network.
func Sender(r *http.Request) string {
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return ""
	}
	return accept.Holder(net.TCPAddrFromAddrPort(from)).String()
}

// enter takes a free place even if ctx has ended.
func enter(ctx context.Context, places chan struct{}) error {
	select {
	case places <- struct{}{}:
		return nil
	default:
	}
	select {
	case places <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (p *Places) use(owner string, users int) *share {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.owners[owner]
	if s == nil {
		s = &share{taken: make(chan struct{}, p.each)}
		p.owners[owner] = s
	}
	if s.users += users; s.users == 0 {
		delete(p.owners, owner)
	}
	return s
}
