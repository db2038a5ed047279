package simnet

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

// conn is one end of a connection.
type conn struct {
	network *Network
	owner   *Process
	local   netip.AddrPort
	peer    *conn
	changed *sync.Cond

	incoming                    []segment
	readDeadline, writeDeadline time.Time
	closed, reset               bool
}

// segment holds the bytes of one write. A segment without bytes marks the end of the stream.
type segment struct {
	data    []byte
	arrival time.Time
}

func (p *Process) newConn(port uint16) *conn {
	c := &conn{network: p.network, owner: p, local: netip.AddrPortFrom(p.host, port), changed: sync.NewCond(&p.network.mu)}
	p.network.conns[c] = true
	return c
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.local) }
func (c *conn) RemoteAddr() net.Addr { return c.peer.LocalAddr() }

func (c *conn) Read(p []byte) (int, error) {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	for {
		if err := c.check(c.readDeadline); err != nil {
			return 0, err
		}
		wakeAt := c.readDeadline
		if len(c.incoming) > 0 && c.network.delivers(c.peer.local.Addr(), c.local.Addr()) {
			arrival := c.incoming[0].arrival
			if !time.Now().Before(arrival) {
				return c.consume(p)
			}
			if wakeAt.IsZero() || arrival.Before(wakeAt) {
				wakeAt = arrival
			}
		}
		c.wait(wakeAt)
	}
}

func (c *conn) consume(p []byte) (int, error) {
	first := &c.incoming[0]
	if len(first.data) == 0 {
		return 0, io.EOF
	}
	n := copy(p, first.data)
	first.data = first.data[n:]
	if len(first.data) == 0 {
		c.incoming = c.incoming[1:]
	}
	return n, nil
}

// wait waits for a change, or until the given time if that is not zero. Virtual time cannot advance before Wait
// blocks, so the timer needs no lock.
func (c *conn) wait(until time.Time) {
	if !until.IsZero() {
		timer := time.AfterFunc(time.Until(until), c.changed.Broadcast)
		defer timer.Stop()
	}
	c.changed.Wait()
}

func (c *conn) check(deadline time.Time) error {
	switch {
	case c.closed:
		return net.ErrClosed
	case c.reset:
		return syscall.ECONNRESET
	case !deadline.IsZero() && !time.Now().Before(deadline):
		return os.ErrDeadlineExceeded
	}
	return nil
}

func (c *conn) Write(p []byte) (int, error) {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	if err := c.check(c.writeDeadline); err != nil || len(p) == 0 {
		return 0, err
	}
	c.send(bytes.Clone(p))
	return len(p), nil
}

func (c *conn) send(data []byte) {
	latency := c.network.latency(c.local.Addr(), c.peer.local.Addr())
	c.peer.incoming = append(c.peer.incoming, segment{data, time.Now().Add(latency)})
	c.peer.changed.Broadcast()
}

func (c *conn) Close() error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.closeLocked()
	return nil
}

func (c *conn) closeLocked() {
	if c.closed {
		return
	}
	c.closed = true
	delete(c.network.conns, c)
	c.changed.Broadcast()
	if !c.network.poweredOn[c.local.Addr()] {
		c.peer.incoming = nil // nothing retransmits the bytes in flight
	}
	c.send(nil)
}

func (c *conn) SetDeadline(t time.Time) error      { return c.set(t, &c.readDeadline, &c.writeDeadline) }
func (c *conn) SetReadDeadline(t time.Time) error  { return c.set(t, &c.readDeadline) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.set(t, &c.writeDeadline) }

func (c *conn) set(t time.Time, deadlines ...*time.Time) error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	for _, d := range deadlines {
		*d = t
	}
	c.changed.Broadcast()
	return nil
}
