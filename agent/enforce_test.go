package agent

import (
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	apiv1 "github.com/runink/runink/api/runink/v1"
)

// helloRecorder is a fake leader that records each Hello.
type helloRecorder struct {
	apiv1.UnimplementedAgentServiceServer
	hellos chan *apiv1.Hello
}

func (h helloRecorder) Session(s grpc.BidiStreamingServer[apiv1.AgentMessage, apiv1.ControllerMessage]) error {
	if err := s.SendHeader(leaderHeader()); err != nil {
		return err
	}
	for {
		m, err := s.Recv()
		if err != nil {
			return err
		}
		hello := m.GetHello()
		if hello == nil {
			continue
		}
		h.hellos <- hello
		w := welcome()
		w.GetWelcome().HeartbeatMs, w.GetWelcome().LeaseMs = 1, 600_000
		if err := s.Send(w); err != nil {
			return err
		}
	}
}

// A change in enforcement, such as a stopped watchdog or an unsynchronized clock, is reported to the leader
// immediately in a new session.
func TestEnforcementChangeIsReported(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	leader := helloRecorder{hellos: make(chan *apiv1.Hello, 10)}
	apiv1.RegisterAgentServiceServer(server, leader)
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	defer func() {
		server.Stop()
		if err := <-served; err != nil {
			t.Error(err)
		}
	}()
	conn, err := grpc.NewClient("passthrough:///"+l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	var keeperNotEnforced, hostNotEnforced, failing atomic.Value
	keeperNotEnforced.Store([]string(nil))
	hostNotEnforced.Store([]string{"swap"})
	failing.Store([]string(nil))
	a := testAgent(t, fakeKeeper{"capabilities": func(string) any {
		return map[string]any{"capabilities": map[string]any{"not_enforced": keeperNotEnforced.Load(), "policies": true}}
	}}.listen(t), fakeNetwork{})
	a.cfg.API, a.cfg.TimeScale = conn, 1
	a.cfg.Stuck = func(reason string) { panic(reason) }
	a.cfg.NotEnforced = func() []string { return hostNotEnforced.Load().([]string) }
	a.cfg.Failing = func() []string { return failing.Load().([]string) }
	done := make(chan error, 1)
	go func() { done <- a.maintainSession(a.runCtx) }()
	expectHello := func(want ...string) {
		t.Helper()
		select {
		case h := <-leader.hellos:
			if !slices.Equal(h.NotEnforced, want) || !slices.Equal(h.Failing, failing.Load().([]string)) {
				t.Errorf("Hello has NotEnforced = %q and Failing = %q, want %q and %q", h.NotEnforced, h.Failing, want, failing.Load())
			}
		case err := <-done:
			t.Fatalf("the session loop returned: %v", err)
		case <-time.After(time.Minute):
			t.Fatalf("timed out waiting for a Hello with %s", strings.Join(want, ", "))
		}
	}
	expectHello("swap")
	keeperNotEnforced.Store([]string{"fencing past the keeper"})
	expectHello("fencing past the keeper", "swap")
	hostNotEnforced.Store([]string(nil))
	expectHello("fencing past the keeper")
	failing.Store([]string{"network boot: no medium"})
	expectHello("fencing past the keeper")
}
