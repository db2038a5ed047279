package runs

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

// fakePushStream is an agent's PushLog stream that returns some chunks and then an error.
type fakePushStream struct {
	ctx    context.Context
	chunks []*apiv1.LogChunk
	end    error
}

func (p *fakePushStream) Context() context.Context                  { return p.ctx }
func (p *fakePushStream) SendAndClose(*apiv1.PushLogResponse) error { return nil }
func (p *fakePushStream) Recv() (*apiv1.LogChunk, error) {
	if len(p.chunks) == 0 {
		return nil, p.end
	}
	c := p.chunks[0]
	p.chunks = p.chunks[1:]
	return c, nil
}

// A log whose stream is interrupted is not complete, even if the session has not noticed the broken connection yet.
func TestInterruptedLogIsIncomplete(t *testing.T) {
	for name, c := range map[string]struct {
		end  error
		want errs.Kind
	}{
		"complete":    {io.EOF, 0},
		"interrupted": {errors.New("connection reset"), errs.Unavailable},
	} {
		t.Run(name, func(t *testing.T) {
			m := New(Config{})
			tm := &term{m: m, ctx: t.Context(), logs: newLogRelay(), sessions: map[string]*session{}}
			s := &session{t: tm, node: "n1", outboxReady: make(chan struct{}, 1)}
			tm.sessions["n1"] = s
			m.setTerm(tm)

			pushErr := make(chan error, 1)
			go func() {
				<-s.outboxReady
				s.mu.Lock()
				id := s.outbox.logs[0].Id
				s.mu.Unlock()
				chunks := []*apiv1.LogChunk{{Id: id}, {Id: id, Data: []byte("line\n"), Offset: 3}}
				pushErr <- m.PushLog(&fakePushStream{t.Context(), chunks, c.end}, "n1")
			}()
			var got []byte
			offset, err := tm.readLog(t.Context(), "n1", &apiv1.SliceKey{Run: "r", Slice: "s", Epoch: 1}, "stdout", 0, true, func(c *apiv1.LogChunk) error {
				got = append(got, c.Data...)
				return nil
			})
			if string(got) != "line\n" || offset != 8 {
				t.Fatalf("readLog = %q up to offset %d, want one line up to offset 8", got, offset)
			}
			if c.want == 0 && err != nil || c.want != 0 && !errors.Is(err, c.want) {
				t.Fatalf("readLog error = %v, want kind %v", err, c.want)
			}
			<-pushErr
		})
	}
}

// fakeAgentStream is a session stream that returns some messages and then io.EOF.
type fakeAgentStream struct {
	AgentStream
	msgs []*apiv1.AgentMessage
}

func (h *fakeAgentStream) Recv() (*apiv1.AgentMessage, error) {
	if len(h.msgs) == 0 {
		return nil, io.EOF
	}
	m := h.msgs[0]
	h.msgs = h.msgs[1:]
	return m, nil
}

// If a node cannot send a log, the reader gets the node's reason or a timeout. A refusal from a different node is
// ignored.
func TestLogThatCannotBeSent(t *testing.T) {
	const reason = "no stream could be opened"
	for name, c := range map[string]struct {
		scale   retry.Scale
		refuser string
		want    string
	}{
		"refused":           {1000, "n1", reason},
		"no answer":         {1e-4, "", "did not start"},
		"refused elsewhere": {1e-4, "n2", "did not start"},
	} {
		t.Run(name, func(t *testing.T) {
			m := New(Config{TimeScale: c.scale})
			tm := &term{m: m, ctx: t.Context(), logs: newLogRelay(), sessions: map[string]*session{}}
			s := &session{t: tm, node: "n1", outboxReady: make(chan struct{}, 1)}
			tm.sessions["n1"] = s
			m.setTerm(tm)
			read := make(chan error, 1)
			go func() {
				_, err := tm.readLog(t.Context(), "n1", &apiv1.SliceKey{Run: "r", Slice: "s", Epoch: 1}, "stdout", 0, true, func(*apiv1.LogChunk) error { return nil })
				read <- err
			}()
			<-s.outboxReady
			s.mu.Lock()
			id := s.outbox.logs[0].Id
			s.mu.Unlock()
			if c.refuser != "" {
				refuserSession := &session{t: tm, node: c.refuser}
				err := refuserSession.read(&fakeAgentStream{msgs: []*apiv1.AgentMessage{{Message: &apiv1.AgentMessage_LogRefusal{LogRefusal: &apiv1.LogRefusal{Id: id, Error: reason}}}}})
				if !errors.Is(err, io.EOF) {
					t.Fatalf("session error = %v, want io.EOF", err)
				}
			}
			if err := within(t, "the reader returns", read); !errors.Is(err, errs.Unavailable) || !strings.Contains(err.Error(), c.want) || errs.HintOf(err) == "" {
				t.Errorf("readLog error = %v, want Unavailable with a hint, containing %q", err, c.want)
			}
		})
	}
}

// After an election, a reader waits for a healthy node that has not reconnected yet, but not for a node whose lease
// has expired.
func TestLogWaitsForItsNode(t *testing.T) {
	m := New(Config{})
	tm := &term{m: m, ctx: t.Context(), logs: newLogRelay(), sessions: map[string]*session{}, leases: newLeaseTable(DefaultTiming(1))}
	read := make(chan error, 1)
	readFrom := func(node string) {
		_, err := tm.readLog(t.Context(), node, &apiv1.SliceKey{Run: "r", Slice: "s", Epoch: 1}, "stdout", 0, false, func(*apiv1.LogChunk) error { return nil })
		read <- err
	}
	for _, node := range []string{"n1", "n2"} {
		if _, err := tm.leases.grant(node, "boot", "key", false, 0); err != nil {
			t.Fatal(err)
		}
	}
	if expired := tm.leases.expire(time.Hour); len(expired) != 2 {
		t.Fatalf("expired leases = %+v, want 2", expired)
	}
	go readFrom("n2")
	if err := within(t, "the reader returns", read); !errors.Is(err, errs.Unavailable) || !strings.Contains(err.Error(), "no session") {
		t.Errorf("reading from a lost node: got %v, want an Unavailable error about the missing session", err)
	}

	tm.leases.remove("n1")
	if _, err := tm.leases.grant("n1", "boot", "key", false, 0); err != nil {
		t.Fatal(err)
	}
	go readFrom("n1")
	select {
	case err := <-read:
		t.Fatalf("the reader did not wait: %v", err)
	case <-time.After(2 * logRetry): // it has retried at least once and is still waiting
	}
	s := &session{t: tm, node: "n1", outboxReady: make(chan struct{}, 1)}
	tm.mu.Lock()
	tm.sessions["n1"] = s
	tm.mu.Unlock()
	<-s.outboxReady
	s.mu.Lock()
	id := s.outbox.logs[0].Id
	s.mu.Unlock()
	tm.logs.get(id, "n1").end(true)
	if err := within(t, "the log is read", read); err != nil {
		t.Error(err)
	}
}
