// Package simnet is a TCP network in memory, for tests under testing/synctest.
//
// As with TCP, a connection delivers its bytes in order or breaks. A cut link holds the bytes back until it is
// repaired. Buffers are unlimited, so a write never blocks. The package opens no socket and starts no goroutine. All
// methods are safe for concurrent use.
package simnet

import (
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"
)

// baseLatency is the one-way latency of a healthy link.
const baseLatency = time.Millisecond

// Network connects hosts, each of which has one address.
type Network struct {
	mu        sync.Mutex // guards all of the network's processes, listeners and connections
	random    *rand.Rand
	links     map[[2]netip.Addr]*link
	poweredOn map[netip.Addr]bool
	listeners map[netip.AddrPort]*listener
	conns     map[*conn]bool // the open ends
}

// link is one direction of the path between two hosts. Faults may overlap, so they add up.
type link struct {
	cuts   int
	jitter time.Duration
}

// New returns a network whose delays are drawn from seed. All hosts are switched off.
func New(seed uint64) *Network {
	return &Network{
		random: rand.New(rand.NewPCG(seed, 0)), links: map[[2]netip.Addr]*link{}, poweredOn: map[netip.Addr]bool{},
		listeners: map[netip.AddrPort]*listener{}, conns: map[*conn]bool{},
	}
}

// Cut stops the traffic in one direction until repair is called.
func (n *Network) Cut(from, to netip.Addr) (repair func()) {
	n.change(func() { n.link(from, to).cuts++ })
	return func() { n.change(func() { n.link(from, to).cuts-- }) }
}

// Delay adds a random delay of up to limit to each write in one direction, until repair is called.
func (n *Network) Delay(from, to netip.Addr, limit time.Duration) (repair func()) {
	n.change(func() { n.link(from, to).jitter += limit })
	return func() { n.change(func() { n.link(from, to).jitter -= limit }) }
}

// SetPower switches a host on or off. A host that is off is silent. Its peers learn that their connections are closed
// only when it is on again.
func (n *Network) SetPower(host netip.Addr, on bool) {
	n.change(func() { n.poweredOn[host] = on })
}

// Reset breaks all connections of a host and discards the bytes in flight, as a firewall does when it restarts.
func (n *Network) Reset(host netip.Addr) {
	n.change(func() {
		for c := range n.conns {
			if c.local.Addr() == host || c.peer.local.Addr() == host {
				c.reset = true
			}
		}
	})
}

// change calls f under the lock, and makes all readers check their connections again.
func (n *Network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	for c := range n.conns {
		c.changed.Broadcast()
	}
}

func (n *Network) link(from, to netip.Addr) *link {
	key := [2]netip.Addr{from, to}
	if n.links[key] == nil {
		n.links[key] = &link{}
	}
	return n.links[key]
}

func (n *Network) delivers(from, to netip.Addr) bool {
	return n.poweredOn[from] && n.poweredOn[to] && n.link(from, to).cuts == 0
}

func (n *Network) latency(from, to netip.Addr) time.Duration {
	return baseLatency + time.Duration(n.random.Int64N(int64(n.link(from, to).jitter)+1))
}
