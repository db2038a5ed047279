package agent

import (
	"cmp"
	"context"
	"io"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
)

// scriptedLeader is a control plane whose sessions send the given messages, and then end when end is closed.
type scriptedLeader struct {
	grpc.ClientConnInterface
	messages []*apiv1.ControllerMessage
	end      <-chan struct{}
}

func (l scriptedLeader) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return &scriptedStream{pending: l.messages, end: l.end}, nil
}

type scriptedStream struct {
	grpc.ClientStream
	pending []*apiv1.ControllerMessage
	end     <-chan struct{}
}

// leaderHeader returns the header with which a leader accepts a stream.
func leaderHeader() metadata.MD {
	return metadata.Pairs(apiclient.ControlNodesHeader, "127.0.0.1:7460")
}

func (s *scriptedStream) Header() (metadata.MD, error) { return leaderHeader(), nil }

func (s *scriptedStream) SendMsg(any) error { return nil }

func (s *scriptedStream) RecvMsg(m any) error {
	if len(s.pending) == 0 {
		<-s.end
		return io.EOF
	}
	proto.Merge(m.(proto.Message), s.pending[0])
	s.pending = s.pending[1:]
	return nil
}

func welcome() *apiv1.ControllerMessage {
	return &apiv1.ControllerMessage{Message: &apiv1.ControllerMessage_Welcome{Welcome: &apiv1.Welcome{LeaseMs: 10_000, HeartbeatMs: 2_000}}}
}

func desired() *apiv1.ControllerMessage {
	return &apiv1.ControllerMessage{Message: &apiv1.ControllerMessage_Desired{Desired: &apiv1.DesiredState{}}}
}

// If a session goroutine hangs, the agent exits, so that PID 1 can start a new agent.
func TestStuckSessionEndsTheAgent(t *testing.T) {
	reached, release := make(chan struct{}), make(chan struct{})
	a := testAgent(t, fakeKeeper{"capabilities": func(string) any {
		return map[string]any{"capabilities": map[string]any{"policies": true}}
	}}.listen(t), fakeNetwork{setPeers: func() error { close(reached); <-release; return nil }})
	a.cfg.API = scriptedLeader{messages: []*apiv1.ControllerMessage{welcome(), desired()}, end: reached}
	stuckReason := make(chan string, 1)
	a.cfg.Stuck = func(reason string) { stuckReason <- reason }
	done := make(chan error, 1)
	go func() { done <- a.runSession(t.Context(), time.Minute, func() {}) }()
	<-reached
	select {
	case reason := <-stuckReason:
		if !strings.Contains(reason, "the leader closed the session") {
			t.Errorf("message %q does not say why the session ended", reason)
		}
	case err := <-done:
		t.Fatalf("the session returned %v while reconcile was still running", err)
	}
	close(release)
	<-done
}

// noWelcomeStream is a session stream that never sends a Welcome.
type noWelcomeStream struct {
	grpc.ClientStream
	ctx      context.Context
	welcomed bool
}

func (*noWelcomeStream) Header() (metadata.MD, error) { return leaderHeader(), nil }

func (*noWelcomeStream) SendMsg(any) error { return nil }
func (s *noWelcomeStream) RecvMsg(any) error {
	<-s.ctx.Done()
	return s.ctx.Err()
}

// noAckStream is a session stream that sends a Welcome but never acknowledges anything.
type noAckStream struct{ noWelcomeStream }

func (s *noAckStream) RecvMsg(m any) error {
	if s.welcomed {
		return s.noWelcomeStream.RecvMsg(m)
	}
	s.welcomed = true
	proto.Merge(m.(proto.Message), &apiv1.ControllerMessage{Message: &apiv1.ControllerMessage_Welcome{Welcome: &apiv1.Welcome{LeaseMs: 100, HeartbeatMs: 20}}})
	return nil
}

// The agent abandons a control node that sends no Welcome. The timeout is normally long, because the leader may just
// be slow. After a leader stops responding, the timeout starts short, to fit in the remaining lease, and then grows.
func TestWelcomeTimeouts(t *testing.T) {
	a := testAgent(t, fakeKeeper{"capabilities": func(string) any {
		return map[string]any{"capabilities": map[string]any{"policies": true}}
	}}.listen(t), fakeNetwork{})
	a.cfg.Stuck = func(string) {} // may fire on a busy machine at this time scale
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	c := &controlPlane{}
	a.cfg.API = c
	// TimeScale is 0.01. On a busy machine even a Welcome may arrive too late, which repeats the last timeout.
	want := []string{"150ms", "welcome", "ended", "30ms", "60ms", "120ms", "150ms", "welcome", "ended", "150ms"}
	var got []string
	a.cfg.OnState = func(state, message string) {
		switch state {
		case "session":
			got = append(got, "welcome")
		case "no session":
			_, within, _ := strings.Cut(message, "welcomed this node within ")
			got = append(got, cmp.Or(within, "ended"))
		}
		got = slices.Compact(got)
		c.welcomes = nil
		switch len(got) {
		case 1:
			c.welcomes = func(ctx context.Context) grpc.ClientStream { return &noAckStream{noWelcomeStream{ctx: ctx}} }
		case 7:
			c.welcomes = func(context.Context) grpc.ClientStream {
				return &scriptedStream{pending: []*apiv1.ControllerMessage{welcome()}, end: closedChan()}
			}
		case len(want):
			cancel()
		}
	}
	if err := a.maintainSession(ctx); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got timeouts %q, want %q", got, want)
	}
	if remainingLease := 10 * time.Second / 2; minWelcomeTimeout >= remainingLease {
		t.Errorf("the first timeout (%s) uses up the lease that remains after the leader stops responding (%s)", minWelcomeTimeout, remainingLease)
	}
}

// controlPlane accepts sessions, and sends a Welcome only while welcomes is set. It needs no lock, because the agent
// calls NewStream and OnState on the same goroutine.
type controlPlane struct {
	grpc.ClientConnInterface
	welcomes func(context.Context) grpc.ClientStream
}

func (c *controlPlane) NewStream(ctx context.Context, _ *grpc.StreamDesc, _ string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	if c.welcomes == nil {
		return &noWelcomeStream{ctx: ctx}, nil
	}
	return c.welcomes(ctx), nil
}

func closedChan() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}

func TestSummarizeGoroutines(t *testing.T) {
	got := summarizeGoroutines("goroutine 1 [running]:\nmain.work({0xc000, 0x1})\n\t/src/main.go:5 +0x1\n" +
		"github.com/runink/runink/agent.(*session).reconcile(0xc0)\n\t/src/session.go:9 +0x2\n" +
		"created by github.com/runink/runink/agent.(*Agent).session.func1 in goroutine 7\n\t/x.go:1\n\n" +
		"goroutine 9 [select, 2 minutes]:\nmain.main()\n\t/src/main.go:9 +0x1\n")
	want := []string{
		"  1 [running] main.work < agent.(*session).reconcile < agent.(*Agent).session.func1",
		"  9 [select, 2 minutes] main.main",
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("summarizeGoroutines = %q, want %q", got, want)
	}
}
