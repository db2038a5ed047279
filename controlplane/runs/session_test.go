package runs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/runs/runstest"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/tools/wait"
)

// fakeSessionStream mimics a gRPC session stream. A blocked Recv or Send returns only when the stream ends. The
// stream ends when the handler returns, and not when the handler's own context is cancelled.
type fakeSessionStream struct {
	ctx     context.Context
	end     context.CancelFunc
	once    sync.Once
	reads   int            // messages until the agent stops reading and its window is full; -1 for no limit
	began   chan struct{}  // closed at the first Send
	full    chan struct{}  // closed at the first Send that blocks
	result  chan error     // the handler's result
	welcome *apiv1.Welcome // set before began is closed
}

// testSession serves a session for node "a" in boot "b1", in the way that gRPC calls a handler.
func testSession(t *testing.T, m *Manager, reads int) *fakeSessionStream {
	t.Helper()
	e := &fakeSessionStream{reads: reads, began: make(chan struct{}), full: make(chan struct{}), result: make(chan error, 1)}
	e.ctx, e.end = context.WithCancel(t.Context())
	t.Cleanup(e.end)
	go func() {
		defer e.end()
		e.result <- m.Session(e, "a", "")
	}()
	return e
}

func (e *fakeSessionStream) Context() context.Context { return e.ctx }

func (e *fakeSessionStream) Recv() (msg *apiv1.AgentMessage, err error) {
	err = io.EOF
	e.once.Do(func() {
		msg, err = &apiv1.AgentMessage{Message: &apiv1.AgentMessage_Hello{Hello: &apiv1.Hello{Node: "a", BootId: "b1", Features: []string{feature.NodeOutages, feature.NodePlanVersion5}}}}, nil
	})
	if err != nil {
		<-e.ctx.Done()
	}
	return msg, err
}

// Send is called by one goroutine at a time.
func (e *fakeSessionStream) Send(msg *apiv1.ControllerMessage) error {
	select {
	case <-e.began:
	default:
		e.welcome = msg.GetWelcome()
		close(e.began)
	}
	if e.reads == 0 {
		close(e.full)
		<-e.ctx.Done()
		return e.ctx.Err()
	}
	e.reads--
	return nil
}

// within receives a value that must arrive without any further action. The timeout only bounds a failing test.
func within[T any](t *testing.T, what string, c <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(30 * time.Second):
		t.Fatalf("timed out after 30 s waiting until %s", what)
	}
	return v
}

// An agent can stop reading its stream because it hung or was silently disconnected. This must block neither the
// node's next session nor the end of the leadership.
func TestStalledAgentBlocksNothing(t *testing.T) {
	mgr := New(Config{Barn: runstest.New(t).Barn, Directory: runstest.Directory()})
	tm := &term{m: mgr, ctx: t.Context(), leases: newLeaseTable(mgr.cfg.Timing), massLoss: newMassLoss(mgr.cfg.Timing), logs: newLogRelay(), sessions: map[string]*session{}}
	mgr.setTerm(tm)

	for name, reads := range map[string]int{"before the welcome": 0, "after the welcome": 1} {
		t.Run(name, func(t *testing.T) {
			stalled := testSession(t, mgr, reads)
			within(t, "the first session's window is full", stalled.full)
			next := testSession(t, mgr, -1)
			within(t, "the next session is welcomed", next.began)
			if err := within(t, "the first session ends", stalled.result); !errors.Is(err, errs.Fenced) {
				t.Errorf("first session error = %v, want Fenced", err)
			}

			stalled = testSession(t, mgr, reads)
			within(t, "a third session's window is full", stalled.full)
			closed := make(chan struct{})
			go func() { tm.closeSessions(); close(closed) }()
			within(t, "the sessions are closed", closed)
			if err := within(t, "the third session ends", stalled.result); !errors.Is(err, errs.Unavailable) {
				t.Errorf("third session error = %v, want Unavailable", err)
			}
		})
	}
}

func TestReconnectingNodeNeedsNeitherATurnNorAnEntry(t *testing.T) {
	mgr := New(Config{Barn: runstest.New(t).Barn, Directory: runstest.Directory()})
	tm := &term{m: mgr, ctx: t.Context(), elected: true, leases: newLeaseTable(mgr.cfg.Timing), massLoss: newMassLoss(mgr.cfg.Timing), logs: newLogRelay(), sessions: map[string]*session{}}
	mgr.setTerm(tm)
	defer tm.closeSessions()
	connect := func() (index uint64) {
		t.Helper()
		within(t, "the session is welcomed", testSession(t, mgr, -1).began)
		v, err := mgr.localView(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return v.Index()
	}
	reportHealthy := func(boot string) error {
		return tm.session("a").propose(t.Context(), lifecycle.CmdNodeHealth, lifecycle.NodeCondition{Node: "a", Boot: boot, Healthy: true})
	}
	connect()
	if err := reportHealthy("b1"); err != nil {
		t.Fatal(err)
	}
	for range maxArrivals {
		mgr.arrivals <- struct{}{}
	}
	if before, after := connect(), connect(); after != before {
		t.Errorf("an unchanged node moved the log index from %d to %d", before, after)
	}
	if err := reportHealthy("another boot"); !errors.Is(err, errs.Fenced) {
		t.Fatalf("error = %v, want Fenced", err)
	}
	if before, after := connect(), connect(); after == before {
		t.Error("a session wrote no entry, although an earlier proposal failed")
	}
}

func TestEveryLeaderWaitsForALongLease(t *testing.T) {
	mgr := New(Config{Barn: runstest.New(t).Barn, Directory: runstest.Directory()})
	if err := mgr.cfg.Barn.RaiseStateVersion(t.Context(), barn.StateVersion); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // only bounds a failing test
	defer cancel()
	short, long := mgr.cfg.Timing, mgr.cfg.Timing.Long()
	newTerm := func() *term {
		tm := &term{m: mgr, ctx: t.Context(), leases: newLeaseTable(short), massLoss: newMassLoss(short), logs: newLogRelay(), sessions: map[string]*session{}}
		mgr.setTerm(tm)
		t.Cleanup(tm.closeSessions)
		return tm
	}
	connect := func(want Timing) {
		t.Helper()
		s := testSession(t, mgr, -1)
		within(t, "the session is welcomed", s.began)
		if s.welcome.LeaseMs != want.Lease.Milliseconds() {
			t.Fatalf("welcome = %v, want a lease of %v", s.welcome, want.Lease)
		}
	}
	began := mgr.cfg.Clock.Now()
	checkHeld := func(tm *term, when string) {
		t.Helper()
		if tm.leases.expire(began + long.LostAfter()); !tm.leases.isHeld("a") {
			t.Errorf("the lease expires too early %s", when)
		}
	}
	first := newTerm()
	connect(short)
	for i := range longLeaseNodes {
		first.leases.inherit(fmt.Sprint(i), "boot", "key", began)
	}
	var ended error
	for ended == nil && ctx.Err() == nil {
		ended = first.session("a").reopenForLongLease(ctx)
	}
	if !errors.Is(ended, errs.Unavailable) {
		t.Fatalf("the session with the short lease ended with %v, want Unavailable", ended)
	}
	connect(long)
	checkHeld(first, "in a large cluster")

	second := newTerm()
	v, err := mgr.localView(t.Context())
	if err := errors.Join(err, second.inheritLeases(v, began)); err != nil {
		t.Fatal(err)
	}
	checkHeld(second, "after an election")
	connect(long)
	checkHeld(second, "in a cluster that has shrunk")
	if lost := second.leases.expire(mgr.cfg.Clock.Now() + long.LostAfter() + 1); len(lost) == 0 || lost[0].node != "a" {
		t.Errorf("expired leases = %v, want that of node a", lost)
	}
}

// sessionServer serves the sessions of node "a" over gRPC and reports how each one ended.
type sessionServer struct {
	apiv1.UnimplementedAgentServiceServer
	m      *Manager
	result chan error
}

func (o sessionServer) Session(stream grpc.BidiStreamingServer[apiv1.AgentMessage, apiv1.ControllerMessage]) error {
	err := o.m.Session(stream, "a", "")
	o.result <- err
	return err
}

// TestStalledAgentOverGRPC repeats the previous test with real gRPC streams. It checks an assumption of send: if a
// Send is blocked by flow control, it returns once the handler has returned.
func TestStalledAgentOverGRPC(t *testing.T) {
	mgr := New(Config{Barn: runstest.New(t).Barn, Directory: runstest.Directory()})
	tm := &term{m: mgr, ctx: t.Context(), leases: newLeaseTable(mgr.cfg.Timing), massLoss: newMassLoss(mgr.cfg.Timing), logs: newLogRelay(), sessions: map[string]*session{}}
	mgr.setTerm(tm)
	o := sessionServer{m: mgr, result: make(chan error, 4)}
	gs := grpc.NewServer()
	apiv1.RegisterAgentServiceServer(gs, o)
	ln := bufconn.Listen(1 << 20)
	served := make(chan error, 1)
	go func() { served <- gs.Serve(ln) }()
	defer func() { gs.Stop(); <-served }()
	cc, err := grpc.NewClient("passthrough:///test", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return ln.DialContext(ctx) }))
	if err != nil {
		t.Fatal(err)
	}
	defer cc.Close()
	open := func() grpc.BidiStreamingClient[apiv1.AgentMessage, apiv1.ControllerMessage] {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second) // only bounds a failing test
		t.Cleanup(cancel)
		s, err := apiv1.NewAgentServiceClient(cc).Session(ctx)
		if err == nil {
			err = s.Send(&apiv1.AgentMessage{Message: &apiv1.AgentMessage_Hello{Hello: &apiv1.Hello{Node: "a", BootId: "b1", Features: []string{feature.NodeOutages, feature.NodePlanVersion5}}}})
		}
		if err != nil {
			t.Fatal(err)
		}
		if m, err := s.Recv(); err != nil || m.GetWelcome() == nil {
			t.Fatalf("first message = %v, %v; want Welcome", m, err)
		}
		return s
	}
	open()
	stalled := tm.session("a")
	stalled.mu.Lock()
	for range 4 { // each exceeds the stream's window, and gRPC accepts one message beyond the window
		stalled.outbox.logs = append(stalled.outbox.logs, &apiv1.LogRequest{Id: strings.Repeat("x", 1<<20)})
	}
	stalled.mu.Unlock()
	stalled.wakeWriter()
	waitCtx, stopWaiting := context.WithTimeout(t.Context(), 30*time.Second)
	defer stopWaiting()
	wait.For(waitCtx, t, "the writer", func() error {
		stalled.mu.Lock()
		defer stalled.mu.Unlock()
		if unsent := len(stalled.outbox.logs); unsent != 0 { // the writer takes all of them and then blocks in Send
			return fmt.Errorf("it has not taken %d messages", unsent)
		}
		return nil
	})
	next := open()
	if err := within(t, "the first session ends", o.result); !errors.Is(err, errs.Fenced) {
		t.Errorf("first session error = %v, want Fenced", err)
	}
	if m, err := next.Recv(); err != nil || m.GetDesired() == nil {
		t.Errorf("message to the next session = %v, %v; want DesiredState", m, err)
	}
}

// Slice output is untrusted. Many long exit messages at once must not produce an entry that Barn rejects, because
// the session would then end and restart with the same report forever.
func TestReportsFitIntoEntries(t *testing.T) {
	const messageSize = 128 << 10
	var long, short []lifecycle.SliceReport
	for range 40 {
		long = append(long, lifecycle.SliceReport{Run: "r", Exit: &model.Exit{Message: strings.Repeat("x", messageSize)}})
	}
	for range 1000 {
		short = append(short, lifecycle.SliceReport{Run: "r"})
	}
	for name, all := range map[string][]lifecycle.SliceReport{"long": long, "short": short, "one": long[:1]} {
		t.Run(name, func(t *testing.T) {
			for remaining := all; len(remaining) > 0; {
				n, err := entryBatchSize(remaining)
				if err != nil || n < 1 || n > slicesPerEntry {
					t.Fatalf("entryBatchSize = %d (of %d reports), %v; want 1 to %d", n, len(remaining), err, slicesPerEntry)
				}
				bytes := 0
				for _, r := range remaining[:n] {
					if r.Exit != nil {
						bytes += len(r.Exit.Message)
					}
				}
				if bytes > barn.MaxEntry*3/4 {
					t.Fatalf("an entry of %d slices has %d bytes, want at most 3/4 of MaxEntry", n, bytes)
				}
				remaining = remaining[n:]
			}
		})
	}
}

// A session is rejected if another machine joined under the same name while the session was waiting to attach. The
// session must not get a lease, and its boot must not be recorded with the new machine's key.
func TestSessionOfAKeyThatWasReplaced(t *testing.T) {
	mgr := New(Config{Barn: runstest.New(t).Barn, Directory: runstest.Directory()})
	tm := &term{m: mgr, ctx: t.Context(), leases: newLeaseTable(mgr.cfg.Timing), massLoss: newMassLoss(mgr.cfg.Timing), logs: newLogRelay(), sessions: map[string]*session{}}
	mgr.setTerm(tm)
	e := &fakeSessionStream{began: make(chan struct{}), full: make(chan struct{})}
	e.ctx, e.end = context.WithCancel(t.Context())
	defer e.end()
	if err := mgr.Session(e, "a", "sha256:of the machine before"); !errors.Is(err, errs.Unavailable) || !strings.Contains(err.Error(), "a different key") {
		t.Errorf("session error = %v, want an Unavailable error about a different key", err)
	}
	if l := tm.leases.nodes["a"]; l != nil {
		t.Errorf("the node has the lease %+v, want none", l)
	}
	v, err := mgr.localView(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if ns, ok, err := barn.Get[model.NodeState](v, model.NodePrefix+"a"); err != nil || ok && ns.Boot == "b1" {
		t.Errorf("the boot was recorded: %+v, %v", ns, err)
	}
}

// manualClock reports each duration passed to After, and lets the test decide when After fires.
type manualClock struct {
	realClock
	durations chan time.Duration
	fire      chan time.Time
}

func (c manualClock) After(d time.Duration) <-chan time.Time {
	c.durations <- d
	return c.fire
}

// The agent sends its next report when the previous one is acknowledged, so the leader delays the acknowledgement by
// the report interval. The interval grows with the number of agents.
func TestAcknowledgementsThrottleReports(t *testing.T) {
	clock := manualClock{durations: make(chan time.Duration), fire: make(chan time.Time)}
	mgr := New(Config{Barn: runstest.New(t).Barn, Directory: runstest.Directory(), Clock: clock})
	tm := &term{m: mgr, ctx: t.Context(), sessions: map[string]*session{}}
	s := &session{t: tm, outboxReady: make(chan struct{}, 1), reportReady: make(chan struct{}, 1), pending: map[lifecycle.AttemptKey]*apiv1.SliceStatus{}}
	acked := func() uint64 {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.outbox.status
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- s.flush(ctx) }()
	for i, c := range []struct {
		nodes    int
		interval time.Duration
	}{{1, minReportInterval}, {10, minReportInterval}, {30, 30 * time.Millisecond}, {1000, maxReportInterval}} {
		seq := uint64(i + 1)
		for n := range c.nodes {
			tm.mu.Lock()
			tm.sessions[fmt.Sprint(n)] = s
			tm.mu.Unlock()
		}
		s.addReport(&apiv1.StatusReport{Seq: seq})
		if d := within(t, "flush waits for the interval", clock.durations); d != c.interval {
			t.Errorf("%d nodes: interval = %v, want %v", c.nodes, d, c.interval)
		}
		<-s.outboxReady // changes caused by the report are sent immediately
		if got := acked(); got != seq-1 {
			t.Errorf("report %d was acknowledged before the interval passed", got)
		}
		clock.fire <- time.Time{}
		within(t, "the session's writer is woken", s.outboxReady)
		if got := acked(); got != seq {
			t.Errorf("after the interval, acknowledged report = %d, want %d", got, seq)
		}
	}
	cancel()
	if err := within(t, "flush returns", done); err != nil {
		t.Error(err)
	}
}

// A Hello needs no Raft entry only if the node is ready and nothing about it has changed.
func TestHelloAlreadyRecorded(t *testing.T) {
	m := runstest.New(t)
	hello := lifecycle.NodeHello{Node: "a", Boot: "next", Version: "1"}
	check := func(name string, hello lifecycle.NodeHello, want bool) {
		v, err := m.Barn.View(t.Context(), barn.Stale)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := hello.AlreadyRecorded(v); got != want || err != nil {
			t.Errorf("%s: got %t, %v; want %t", name, got, err, want)
		}
	}
	m.Must(t, lifecycle.CmdNodeSession, hello)
	check("joining", hello, false)
	m.Must(t, lifecycle.CmdNodeHealth, lifecycle.NodeCondition{Node: "a", Boot: "next", Healthy: true})
	check("ready", hello, true)
	check("upgraded", lifecycle.NodeHello{Node: "a", Boot: "next", Version: "2"}, false)
	check("rebooted", lifecycle.NodeHello{Node: "a", Boot: "later", Version: "1"}, false)
	m.Must(t, lifecycle.CmdNodeLost, lifecycle.NodeLoss{Node: "a", Boot: "next"})
	check("lost", hello, false)
}
