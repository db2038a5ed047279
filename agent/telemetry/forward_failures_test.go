package telemetry

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fluent/fluent-logger-golang/fluent"
	"github.com/tinylib/msgp/msgp"
)

// memoryReceiver implements Fluent Forward over in-memory pipes, so that tests can use fake time.
type memoryReceiver struct {
	downUntil time.Time
	silent    bool // while down, accept connections but read nothing
	perLine   time.Duration

	mu    sync.Mutex
	lines []string // acknowledged lines
}

func (m *memoryReceiver) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	down := time.Now().Before(m.downUntil)
	if down && !m.silent {
		return nil, syscall.ECONNREFUSED
	}
	agentEnd, receiverEnd := net.Pipe()
	if !down {
		go m.serve(receiverEnd)
	}
	return agentEnd, ctx.Err()
}

// serve handles batches until the agent closes the connection.
func (m *memoryReceiver) serve(c net.Conn) {
	defer c.Close()
	for in := msgp.NewReader(c); ; {
		var batch fluent.Forward
		if batch.DecodeMsg(in) != nil {
			return
		}
		time.Sleep(m.perLine * time.Duration(len(batch.Entries)))
		if msgp.Encode(c, &fluent.AckResp{Ack: batch.Option["chunk"]}) != nil {
			return
		}
		m.mu.Lock()
		for _, e := range batch.Entries {
			m.lines = append(m.lines, e.Record.(map[string]any)["message"].(string))
		}
		m.mu.Unlock()
	}
}

const testLineBytes = 128

func testLine(i int) string { return fmt.Sprintf("%0*d", testLineBytes-1, i) }

// expectLines checks that exactly the lines [first, end) have arrived, in order.
func (m *memoryReceiver) expectLines(t *testing.T, first, end int) {
	t.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.lines) != end-first {
		t.Fatalf("%d lines arrived, want %d", len(m.lines), end-first)
	}
	for i, line := range m.lines {
		if line != testLine(first+i) {
			t.Fatalf("line %d is %s", first+i, line)
		}
	}
}

// loggingSlice is a slice whose stdout is captured and forwarded by an agent.
type loggingSlice struct {
	*SliceLog
	node  *Logs
	live  fakeAttempts
	r, w  *os.File
	lines int
}

func newLoggingSlice(t *testing.T, receiver *memoryReceiver) *loggingSlice {
	node := testLogs(t)
	s := &loggingSlice{node: node}
	node.cfg.Node, node.cfg.Attempts = fakeNode{timeScale: 1}, &s.live
	var err error
	if s.SliceLog, err = node.Open(fakeAttempt{"r"}, "h", func() []string { return []string{"s"} }); err != nil {
		t.Fatal(err)
	}
	if s.r, s.w, err = os.Pipe(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		s.streams["stdout"].finish()
		if err := errors.Join(s.r.Close(), s.w.Close()); err != nil {
			t.Error(err)
		}
	})
	s.live.log.Store(s.SliceLog)
	node.forwarder.setReceiver(Receiver{Address: "fluent://receiver.invalid:24224"})
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() { node.forwardLogs(t.Context(), receiver.dial) })
	return s
}

// write sends pages of lines through the pipe into the log. It performs capture's steps itself, because a goroutine
// that is blocked on a pipe stops fake time. Fake time advances only if the slice has to wait.
func (s *loggingSlice) write(t *testing.T, bytes int) {
	t.Helper()
	const page = 4096
	begin, l := time.Now(), s.streams["stdout"]
	for range bytes / page {
		var text []byte
		for ; len(text) < page; s.lines++ {
			text = append(text, testLine(s.lines)+"\n"...)
		}
		if _, err := s.w.Write(text); err != nil {
			t.Fatal(err)
		}
		if n, err := l.splice(int(s.r.Fd())); n != page || err != nil {
			t.Fatalf("splice = %d, %v; want one page", n, err)
		}
		l.advance(page)
	}
	if waited := time.Since(begin); waited > 0 {
		t.Fatalf("the slice was blocked for %s", waited)
	}
}

func (s *loggingSlice) exit(t *testing.T) {
	t.Helper()
	if err := errors.Join(s.node.StartForwarding(s.SliceLog), s.node.Retain(s.SliceLog)); err != nil {
		t.Fatal(err)
	}
	s.live.log.Store(nil)
}

func TestReceiverDownForAnHour(t *testing.T) {
	for name, silent := range map[string]bool{"refuses": false, "silent": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				receiver := &memoryReceiver{downUntil: time.Now().Add(time.Hour), silent: silent, perLine: time.Microsecond}
				s := newLoggingSlice(t, receiver)
				for range 59 {
					s.write(t, 40<<10)
					time.Sleep(time.Minute)
				}
				s.exit(t)
				totalBytes := int64(s.lines * testLineBytes)
				if n := s.node.forwarder.stats(); n.backlog != totalBytes || n.errors < 30 || n.errors > 200 {
					t.Errorf("while the receiver is down: stats = %+v, want a backlog of %d bytes and 30 to 200 errors", n, totalBytes)
				}
				time.Sleep(3 * time.Minute)
				receiver.expectLines(t, 0, s.lines)
				if n := s.node.forwarder.stats(); n.backlog != 0 || n.sent != totalBytes || n.lost != 0 {
					t.Errorf("after recovery: stats = %+v, want all %d bytes sent", n, totalBytes)
				}
			})
		})
	}
}

// The receiver takes longer to process a full batch than the agent waits for an acknowledgement.
func TestSlowReceiver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		receiver := &memoryReceiver{perLine: 100 * time.Millisecond}
		s := newLoggingSlice(t, receiver)
		for range 4 {
			s.write(t, forwardBatch)
			time.Sleep(10 * time.Second)
		}
		time.Sleep(receiver.perLine * time.Duration(s.lines) * 5 / 4)
		receiver.expectLines(t, 0, s.lines)
	})
}

// Within one forwarding interval, a slice writes more than the node retains.
func TestBurstOfLogsIsForwarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		receiver := &memoryReceiver{}
		s := newLoggingSlice(t, receiver)
		for range logSegments + 1 {
			time.Sleep(forwardInterval / 100)
			s.write(t, logSegmentBytes)
		}
		time.Sleep(2 * forwardInterval)
		receiver.expectLines(t, 0, s.lines)
	})
}

func TestLostLogsAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLoggingSlice(t, &memoryReceiver{downUntil: time.Now().Add(time.Hour)})
		s.write(t, (logSegments+1)*logSegmentBytes)
		time.Sleep(time.Minute)
		if n := s.node.forwarder.stats(); n.lost != logSegmentBytes || n.backlog != logSegments*logSegmentBytes {
			t.Errorf("with the oldest segment removed: stats = %+v, want one segment lost", n)
		}
		s.node.retention.setLimit(1)
		s.exit(t)
		if n := s.node.forwarder.stats(); n.lost != (logSegments+1)*logSegmentBytes || n.backlog != 0 {
			t.Errorf("with the whole log removed: stats = %+v, want all segments lost", n)
		}
	})
}
