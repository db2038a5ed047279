package netboot

import (
	"net"
	"net/netip"
	"sync"

	"github.com/runink/runink/internal/mapsx"
)

// clientCounter counts the connections or transfers that each client has open, so that one client cannot use up the
// shared capacity. It is safe for concurrent use, and the zero value is ready to use.
type clientCounter struct {
	mu     sync.Mutex
	counts map[netip.Addr]int
}

// add adds n, which may be negative, to the client's count and returns the new count.
func (t *clientCounter) add(client net.Addr, n int) int {
	addrPort, _ := netip.ParseAddrPort(client.String()) // all clients without an IP address count as one
	addr := addrPort.Addr().Unmap()
	t.mu.Lock()
	defer t.mu.Unlock()
	mapsx.Init(&t.counts)
	t.counts[addr] += n
	count := t.counts[addr]
	if count == 0 {
		delete(t.counts, addr)
	}
	return count
}
