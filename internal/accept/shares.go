package accept

import (
	"net"
	"net/netip"
	"sync"
)

// Shares bounds what all remote addresses hold at once, and what each of them does. It is
// safe for concurrent use.
type Shares struct {
	all, each int

	mu   sync.Mutex
	held map[netip.Prefix]int
	sum  int
}

// NewShares bounds all addresses together, and each by itself.
func NewShares(all, each int) *Shares {
	return &Shares{all: all, each: each, held: map[netip.Prefix]int{}}
}

// Take counts one more in for an address, unless there is no more for it.
func (s *Shares) Take(a net.Addr) bool {
	who := Holder(a)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sum >= s.all || s.held[who] >= s.each {
		return false
	}
	s.held[who]++
	s.sum++
	return true
}

// Give returns what Take took.
func (s *Shares) Give(a net.Addr) {
	who := Holder(a)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sum--
	if s.held[who]--; s.held[who] == 0 {
		delete(s.held, who)
	}
}

// Trust returns an address's part of what Take took, and keeps it counted among all: it is held by somebody who is known.
// Leave returns that.
func (s *Shares) Trust(a net.Addr) {
	who := Holder(a)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held[who]--; s.held[who] == 0 {
		delete(s.held, who)
	}
}

// Leave returns what is left after Trust.
func (s *Shares) Leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sum--
}

// Holder is whose share an address uses: with IPv6 that of its /64, of which one host can
// have every address. What is no address of TCP shares with its like.
func Holder(a net.Addr) netip.Prefix {
	t, ok := a.(*net.TCPAddr)
	if !ok {
		return netip.Prefix{}
	}
	ip := t.AddrPort().Addr().Unmap()
	bits := ip.BitLen()
	if ip.Is6() {
		bits = 64
	}
	p, err := ip.Prefix(bits)
	if err != nil { // an address that is none
		return netip.Prefix{}
	}
	return p
}

// ShareOf names whose limits an address counts to.
func ShareOf(a net.Addr) string {
	switch p := Holder(a); {
	case !p.IsValid():
		return ""
	case p.IsSingleIP():
		return p.Addr().String()
	default:
		return p.String()
	}
}

// ShareOfText is ShareOf for an address as text; "" if it is none.
func ShareOfText(text string) string {
	a, err := netip.ParseAddr(text)
	if err != nil {
		return ""
	}
	return ShareOf(net.TCPAddrFromAddrPort(netip.AddrPortFrom(a, 0)))
}
