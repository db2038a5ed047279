// Package nodeaddr decides which of a machine's addresses other nodes should use.
//
// Peers use a node's first address for WireGuard, Raft, MPI and everything else. A server is often on several
// networks, and the order of its NICs can change at each boot, so that order is used only as a last resort.
package nodeaddr

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/runink/runink/internal/slicesx"
)

// Address is an address of this machine.
type Address struct {
	Interface string
	IP        netip.Addr
}

// Chooser orders addresses. It is safe for concurrent use.
type Chooser struct {
	// Subnet is the cluster's network, if the site has configured one.
	Subnet netip.Prefix
	// Peers returns the HOST:PORT addresses of other nodes, best first. The chooser connects to them but sends no
	// data.
	Peers func() []string
	// Timeout limits one attempt to reach the peers.
	Timeout time.Duration

	mu          sync.Mutex
	lastAddrs   []Address  // the local addresses at the last attempt
	lastPeers   []string   // the peers at the last attempt
	working     netip.Addr // the local address of a successful connection to a peer
	lastAttempt time.Time
	retrying    bool
}

// retryAfter is the interval between attempts while no peer responds, in multiples of Timeout.
const retryAfter = 5

// Order returns the addresses that other machines can use, best first. The best is an address in Subnet or, failing
// that, the address from which a peer is reachable. The other addresses on the same interface come next. Order
// blocks while it tests connections to peers only if the machine's addresses have changed since the last test.
func (c *Chooser) Order(all []Address) []netip.Addr {
	all = slicesx.Without(all, func(a Address) bool { return a.IP.IsLinkLocalUnicast() })
	best := slices.IndexFunc(all, func(a Address) bool { return c.Subnet.Contains(a.IP) })
	if best < 0 && len(all) > 1 {
		reached := c.workingAddr(all)
		best = slices.IndexFunc(all, func(a Address) bool { return a.IP == reached })
	}
	var preferred, remaining []netip.Addr
	for i, a := range all {
		switch {
		case i == best:
			preferred = slices.Insert(preferred, 0, a.IP)
		case best >= 0 && a.Interface == all[best].Interface:
			preferred = append(preferred, a.IP)
		default:
			remaining = append(remaining, a.IP)
		}
	}
	return append(preferred, remaining...)
}

// workingAddr returns the local address from which a peer is reachable. Once an address has worked, it is returned
// for as long as the machine has it, so that the order stays stable while peers are down.
func (c *Chooser) workingAddr(all []Address) netip.Addr {
	c.mu.Lock()
	defer c.mu.Unlock()
	if containsIP(all, c.working) {
		return c.working
	}
	switch peers := c.Peers(); {
	case !slices.Equal(all, c.lastAddrs):
		c.lastAddrs, c.lastPeers, c.working, c.lastAttempt = all, peers, c.connect(all, peers), time.Now()
	case !c.retrying && (!slices.Equal(peers, c.lastPeers) || time.Since(c.lastAttempt) > retryAfter*c.Timeout):
		c.retrying, c.lastPeers = true, peers
		go func() { // Retry in the background, because the caller may be a heartbeat that must not block. This ends within Timeout.
			reached := c.connect(all, peers)
			c.mu.Lock()
			defer c.mu.Unlock()
			c.retrying, c.lastAttempt = false, time.Now()
			if reached.IsValid() {
				c.working = reached
			}
		}()
	}
	return c.working
}

func containsIP(all []Address, ip netip.Addr) bool {
	return slices.ContainsFunc(all, func(a Address) bool { return a.IP == ip })
}

// connect returns the local address of a connection to the first peer that responds. Looking up the route to a peer
// would not prove that the peer is reachable, because each machine may have an isolated network that uses the same
// addresses.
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
			if to, err := netip.ParseAddrPort(peer); err == nil && containsIP(all, to.Addr()) {
				return
			}
			conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", peer)
			if err != nil {
				return // The API clients report why a peer is unreachable.
			}
			defer conn.Close()
			if !containsIP(all, ipOf(conn.RemoteAddr())) { // A host name may also resolve to this machine.
				results[i] <- ipOf(conn.LocalAddr())
			}
		})
	}
	for _, result := range results {
		if localAddr := <-result; containsIP(all, localAddr) {
			return localAddr
		}
	}
	return netip.Addr{}
}

func ipOf(a net.Addr) netip.Addr { return a.(*net.TCPAddr).AddrPort().Addr().Unmap() }
