package servers

import (
	"net"
	"sync"
	"sync/atomic"
)

// Relay forwards TCP connections to a server and simulates the failures of proxies and firewalls.
type Relay struct {
	Address string // host:port

	generation atomic.Int64 // connections from earlier generations are no longer forwarded
	cutAfter   atomic.Int64
}

// StartRelay starts a relay that runs until the test ends.
func StartRelay(t Owner, server string) *Relay {
	t.Helper()
	return StartRelayAt(t, "127.0.0.1:0", server)
}

// StartRelayAt is like StartRelay, for a given loopback address.
func StartRelayAt(t Owner, address, server string) *Relay {
	t.Helper()
	listener, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	r := &Relay{Address: listener.Addr().String()}
	var wg sync.WaitGroup
	var conns []net.Conn
	accepting := make(chan struct{})
	go func() {
		defer close(accepting)
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			upstream, err := net.Dial("tcp", server)
			if err != nil {
				client.Close()
				continue
			}
			generation := r.generation.Load()
			conns = append(conns, client, upstream)
			wg.Go(func() { r.forward(client, upstream, generation) })
			wg.Go(func() { r.forward(upstream, client, generation) })
		}
	}()
	t.Cleanup(func() {
		listener.Close()
		<-accepting
		for _, c := range conns {
			c.Close()
		}
		wg.Wait()
	})
	return r
}

func (r *Relay) forward(from, to net.Conn, generation int64) {
	buf := make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)
		if r.generation.Load() != generation {
			return
		}
		remaining := r.cutAfter.Add(-int64(n))
		cut := remaining <= 0 && remaining+int64(n) > 0
		if _, werr := to.Write(buf[:n]); err != nil || werr != nil || cut {
			from.Close()
			to.Close()
			return
		}
	}
}

// Silence stops forwarding on existing connections without closing them. New connections still work.
func (r *Relay) Silence() { r.generation.Add(1) }

// CutAfter forwards the given number of additional bytes, and then closes the connection on which the limit was
// reached.
func (r *Relay) CutAfter(bytes int64) { r.cutAfter.Store(bytes) }
