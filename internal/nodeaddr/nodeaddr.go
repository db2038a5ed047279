// Package nodeaddr decides which of a machine's addresses the other nodes use.
//
// Peers take a node's first address for WireGuard, Raft, MPI and everything else. A server has several networks, and the
// order of its cards can change at each boot, so that order decides only where nothing better is known.
package nodeaddr

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// Address is an address of this machine.
type Address struct {
	Interface string
	IP        netip.Addr
}

// Chooser orders addresses. It is safe for concurrent use.
type Chooser struct {
	// Subnet is the cluster's network, if the site has named it.
	Subnet netip.Prefix
	// Peers returns HOST:PORT of other nodes, best first. The chooser connects to them, and sends nothing.
	Peers func() []string
	// Timeout bounds one attempt to reach the peers.
	Timeout time.Duration

	mu      sync.Mutex
	all     []Address  // what the last attempt chose from
	peers   []string   // and whom it tried
	reached netip.Addr // the own end of a connection to a peer
	tried   time.Time
	trying  bool
}

// retryAfter is the time between attempts while no peer answers, in multiples of Timeout.
const retryAfter = 5

// Order returns the addresses that other machines can use, best first: one in Subnet, or else the one that reaches a peer.
// The other addresses of its interface follow. Order waits for the peers only when the machine's addresses have changed.
func (c *Chooser) Order(all []Address) []netip.Addr {
	all = slices.DeleteFunc(slices.Clone(all), func(a Address) bool { return a.IP.IsLinkLocalUnicast() })
	best := slices.IndexFunc(all, func(a Address) bool { return c.Subnet.Contains(a.IP) })
	if best < 0 && len(all) > 1 {
		reached := c.reaching(all)
		best = slices.IndexFunc(all, func(a Address) bool { return a.IP == reached })
	}
	var first, others []netip.Addr
	for i, a := range all {
		switch {
		case i == best:
			first = slices.Insert(first, 0, a.IP)
		case best >= 0 && a.Interface == all[best].Interface:
			first = append(first, a.IP)
		default:
			others = append(others, a.IP)
		}
	}
	return append(first, others...)
}

// reaching keeps an address that has worked for as long as the machine has it, so that the order stays while peers are down.
func (c *Chooser) reaching(all []Address) netip.Addr {
	c.mu.Lock()
	defer c.mu.Unlock()
	if has(all, c.reached) {
		return c.reached
	}
	switch peers := c.Peers(); {
	case !slices.Equal(all, c.all):
		c.all, c.peers, c.reached, c.tried = all, peers, c.connect(all, peers), time.Now()
	case !c.trying && (!slices.Equal(peers, c.peers) || time.Since(c.tried) > retryAfter*c.Timeout):
		c.trying, c.peers = true, peers
		go func() { // It ends within Timeout. The caller may be a heartbeat, which must not wait.
			reached := c.connect(all, peers)
			c.mu.Lock()
			defer c.mu.Unlock()
			if c.trying, c.tried = false, time.Now(); reached.IsValid() {
				c.reached = reached
			}
		}()
	}
	return c.reached
}

func has(all []Address, ip netip.Addr) bool {
	return slices.ContainsFunc(all, func(a Address) bool { return a.IP == ip })
}

// connect returns the own address of a connection to the first peer that answers. A route would not prove as much: isolated
// networks often have the same numbers on every machine.
func (c *Chooser) connect(all []Address, peers []string) netip.Addr {
	var attempts sync.WaitGroup
	defer attempts.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), c.Timeout)
	defer cancel()
	results := make([]chan netip.Addr, len(peers))
	for i, peer := range peers {
		results[i] = make(chan netip.Addr, 1)
		attempts.Go(func() {
			defer close(results[i])
			if to, err := netip.ParseAddrPort(peer); err == nil && has(all, to.Addr()) {
				return
			}
			conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", peer)
			if err != nil {
				return // The clients of the API report why a peer does not answer.
			}
			defer conn.Close()
			if !has(all, ipOf(conn.RemoteAddr())) { // A name may be this machine's too.
				results[i] <- ipOf(conn.LocalAddr())
			}
		})
	}
	for _, result := range results {
		if own := <-result; has(all, own) {
			return own
		}
	}
	return netip.Addr{}
}

func ipOf(a net.Addr) netip.Addr { return a.(*net.TCPAddr).AddrPort().Addr().Unmap() }
