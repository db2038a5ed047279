package qemu

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/runink/runink/internal/errs"
)

// queueLength limits the number of frames queued for a port, so that a paused guest cannot make the harness use
// unbounded memory. A full queue drops frames, as in a real switch.
const queueLength = 2048

// maxFrame is the largest accepted frame, in bytes. A virtio NIC may send unsegmented packets of 64 KiB plus its
// header.
const maxFrame = 70 << 10

// minFrame is the size of an Ethernet header.
const minFrame = 14

// Switch is an in-process Ethernet switch. Its connections use QEMU's stream format: a 4-byte big-endian length
// followed by the frame. It learns MAC addresses, and floods multicast and unknown unicast frames. It never blocks a
// sender; frames for a port with a full queue are dropped. It is safe for concurrent use.
type Switch struct {
	journal *Journal

	mu          sync.RWMutex
	ports       []*Port
	macTable    map[[6]byte]*Port
	partitioned map[[2]*Port]bool // pairs of ports that cannot reach each other, stored in both orders
	pcap        *pcapWriter
}

// NewSwitch returns a switch with no ports.
func NewSwitch(j *Journal) *Switch {
	return &Switch{journal: j, macTable: map[[6]byte]*Port{}, partitioned: map[[2]*Port]bool{}}
}

// Port is a switch port that a machine connects to. It persists while the machine is powered off.
type Port struct {
	Name string
	sw   *Switch
	// accept selects the frames that may leave through this port; nil accepts all. It is guarded by sw.mu.
	accept func(frame []byte) bool

	queue   chan queuedFrame
	plugged atomic.Bool
	cut     atomic.Bool
	delay   atomic.Int64
	dropped atomic.Uint64 // frames dropped because the queue was full
	lost    atomic.Uint64 // frames lost because the link was cut
	in, out atomic.Uint64 // frames
}

type queuedFrame struct {
	frame []byte // includes the length prefix; shared between ports and never modified
	due   time.Time
}

// PortStats counts frames since the port was created.
type PortStats struct {
	In, Out uint64 // from and to the machine
	Dropped uint64 // the queue was full
	Lost    uint64 // the link was cut
}

// AddPort adds a port with nothing connected to it.
func (s *Switch) AddPort(name string) (*Port, error) { return s.addPort(name, nil) }

func (s *Switch) addPort(name string, accept func([]byte) bool) (*Port, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.ContainsFunc(s.ports, func(p *Port) bool { return p.Name == name }) {
		return nil, errs.E(errs.Exists, "add port", "port %q already exists", name)
	}
	p := &Port{Name: name, sw: s, accept: accept, queue: make(chan queuedFrame, queueLength)}
	s.ports = append(s.ports, p)
	return p, nil
}

// Stats returns the port's counters.
func (p *Port) Stats() PortStats {
	return PortStats{In: p.in.Load(), Out: p.out.Load(), Dropped: p.dropped.Load(), Lost: p.lost.Load()}
}

// Cut cuts or restores the port's link. While it is cut, frames are lost in both directions but the guest's link
// stays up, as when an upstream switch fails.
func (p *Port) Cut(cut bool) {
	p.cut.Store(cut)
	p.sw.journal.Add(p.Name, map[bool]string{true: "cut", false: "heal"}[cut], "")
}

// Delay delays every frame to this port by d, preserving their order. Zero removes the delay.
func (p *Port) Delay(d time.Duration) {
	p.delay.Store(int64(d))
	p.sw.journal.Add(p.Name, "delay", d.String())
}

// Partition blocks or unblocks frames between two ports, in both directions.
func (s *Switch) Partition(a, b *Port, blocked bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if blocked {
		s.partitioned[[2]*Port{a, b}], s.partitioned[[2]*Port{b, a}] = true, true
	} else {
		delete(s.partitioned, [2]*Port{a, b})
		delete(s.partitioned, [2]*Port{b, a})
	}
	s.journal.Add(a.Name, map[bool]string{true: "cut", false: "heal"}[blocked], "to "+b.Name)
}

// SetFilter installs a filter for the frames that the port delivers to its machine. f receives each frame, starting
// with the Ethernet header, and reports whether to deliver it. A nil f removes the filter. f is called concurrently
// and must not modify the frame.
func (p *Port) SetFilter(f func(frame []byte) bool) {
	p.sw.mu.Lock()
	defer p.sw.mu.Unlock()
	p.accept = f
}

// Serve passes frames between conn and the port until either side fails or ctx is done, and then closes conn. It
// fails with Conflict if the port already has a connection. Frames that were queued for an earlier connection are
// discarded first, so a machine that was off does not receive stale frames.
func (p *Port) Serve(ctx context.Context, conn net.Conn) error {
	if !p.plugged.CompareAndSwap(false, true) {
		conn.Close()
		return errs.E(errs.Conflict, "serve port", "port %s is already connected", p.Name)
	}
	defer p.plugged.Store(false)
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	for len(p.queue) > 0 {
		select {
		case <-p.queue:
		default:
		}
	}
	writeCtx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		p.write(writeCtx, conn)
		conn.Close()
	})
	err := p.read(conn)
	cancel()
	conn.Close()
	wg.Wait()
	if ctx.Err() != nil || errs.IsAny(err, io.EOF, net.ErrClosed) {
		return nil
	}
	return err
}

// read forwards frames from conn until a read fails. It always returns an error.
func (p *Port) read(conn net.Conn) error {
	in := bufio.NewReaderSize(conn, 256<<10)
	for {
		var head [4]byte
		if _, err := io.ReadFull(in, head[:]); err != nil {
			return err
		}
		n := binary.BigEndian.Uint32(head[:])
		if n > maxFrame {
			return errs.E(errs.Corrupt, "read frame", "frame of %d bytes exceeds the limit of %d", n, maxFrame).WithField(p.Name)
		}
		frame := make([]byte, 4+n)
		copy(frame, head[:])
		if _, err := io.ReadFull(in, frame[4:]); err != nil {
			return err
		}
		if n >= minFrame {
			p.sw.forward(p, frame)
		}
	}
}

func (p *Port) write(ctx context.Context, conn net.Conn) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case q := <-p.queue:
			if wait := time.Until(q.due); wait > 0 {
				timer.Reset(wait)
				select {
				case <-timer.C:
				case <-ctx.Done():
					return
				}
			}
			if _, err := conn.Write(q.frame); err != nil {
				return // the reader will hit the same failure and report it
			}
			p.out.Add(1)
		case <-ctx.Done():
			return
		}
	}
}

// forward delivers a length-prefixed frame that arrived on port from to its destination ports.
func (s *Switch) forward(from *Port, frame []byte) {
	from.in.Add(1)
	if from.cut.Load() {
		from.lost.Add(1)
		return
	}
	eth := frame[4:]
	dst, src := [6]byte(eth[0:6]), [6]byte(eth[6:12])
	s.mu.RLock()
	known := s.macTable[src] == from
	s.mu.RUnlock()
	if !known && src[0]&1 == 0 {
		s.mu.Lock()
		s.macTable[src] = from
		s.mu.Unlock()
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.pcap != nil {
		s.pcap.write(eth)
	}
	if to := s.macTable[dst]; to != nil && dst[0]&1 == 0 {
		if to != from {
			s.deliver(from, to, frame)
		}
		return
	}
	for _, to := range s.ports {
		if to != from {
			s.deliver(from, to, frame)
		}
	}
}

// deliver queues a frame. The caller must hold mu for reading.
func (s *Switch) deliver(from, to *Port, frame []byte) {
	if !to.plugged.Load() {
		return
	}
	if to.cut.Load() || s.partitioned[[2]*Port{from, to}] {
		to.lost.Add(1)
		return
	}
	if to.accept != nil && !to.accept(frame[4:]) {
		return
	}
	q := queuedFrame{frame: frame}
	if d := to.delay.Load(); d > 0 {
		q.due = time.Now().Add(time.Duration(d))
	}
	select {
	case to.queue <- q:
	default:
		to.dropped.Add(1)
	}
}

// dialAndServe connects to the socket that QEMU creates at startup, and serves the port until ctx is done. It
// reconnects if the connection fails.
func (p *Port) dialAndServe(ctx context.Context, path string) {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		var d net.Dialer
		if conn, err := d.DialContext(ctx, "unix", path); err == nil {
			if err := p.Serve(ctx, conn); err != nil {
				p.sw.journal.Add(p.Name, "link", err.Error())
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// Record writes every frame that enters the switch to w in pcap format, with host timestamps, until stop is called.
// stop returns the first write error. Only one recording can be active at a time.
func (s *Switch) Record(w io.Writer) (stop func() error, err error) {
	rec, err := newPcap(w)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pcap != nil {
		return nil, errs.E(errs.Conflict, "record frames", "a recording is already in progress")
	}
	s.pcap = rec
	return func() error {
		s.mu.Lock()
		if s.pcap == rec {
			s.pcap = nil
		}
		s.mu.Unlock()
		return rec.finish()
	}, nil
}

// Describe lists the ports and their counters, one per line, for failure logs.
func (s *Switch) Describe() string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	var b strings.Builder
	for _, p := range s.ports {
		st := p.Stats()
		fmt.Fprintf(&b, "%-8s in %d out %d dropped %d lost %d cut %t\n", p.Name, st.In, st.Out, st.Dropped, st.Lost, p.cut.Load())
	}
	return b.String()
}
