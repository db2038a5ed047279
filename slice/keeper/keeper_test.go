package keeper

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/internal/slicechan"
)

func TestLifecycle(t *testing.T) {
	n := startNode(t, nil)
	ctx := t.Context()
	_, err := n.Launch(ctx, n.spec("early", "exit", "0"), nil)
	wantKind(t, err, errs.Fenced) // no lease yet
	n.lease(time.Minute)

	s := n.spec("a", "sleep", "3")
	h := n.launch(s)
	if h.Existing || h.PidFD == nil {
		t.Fatalf("Launch() = %+v, want a new slice with a pidfd", h)
	}
	second := n.launch(s)
	if !second.Existing || second.PID != h.PID {
		t.Fatalf("second Launch() = %+v, want Existing with the PID of %+v", second, h)
	}
	n.ready(s.ID)
	v := n.slice(s.ID)
	if v.State != StateRunning || v.PID != h.PID || v.Herd != "h1" || v.UID < firstID {
		t.Errorf("slice = %+v, want running as PID %d in herd h1 with its own uid", v, h.PID)
	}
	wantKind(t, n.Ack(ctx, s.ID), errs.Conflict)
	wantKind(t, n.Signal(ctx, s.ID, unix.SIGKILL), errs.Invalid)
	if err := n.Signal(ctx, s.ID, unix.SIGTERM); err != nil {
		t.Fatal(err)
	}
	e := n.exit(s.ID)
	if e.Reason != ReasonExited || e.Code != 3 || e.Ended.Before(e.Started) {
		t.Errorf("exit = %+v, want code 3", e)
	}
	if late := n.launch(s); !late.Existing || late.PidFD != nil {
		t.Errorf("Launch() after the exit = %+v, want Existing without a pidfd", late)
	}
	for range 2 { // Ack is idempotent
		if err := n.Ack(ctx, s.ID); err != nil {
			t.Fatal(err)
		}
	}
	if n.slice(s.ID) != nil {
		t.Error("the slice is still listed after Ack")
	}
	wantKind(t, n.Kill(ctx, s.ID, ""), errs.NotFound)
	_, err = n.Attach(ctx, s.ID)
	wantKind(t, err, errs.NotFound)
}

// As soon as a pidfd is readable, List and Ack see the exit too, so a client never has to retry.
func TestExitIsVisibleOncePidfdIsReadable(t *testing.T) {
	n := startNode(t, nil)
	n.lease(time.Minute)
	for i := range 20 {
		s := n.spec(fmt.Sprint("s", i), "exit", "7")
		h := n.launch(s)
		if h.PidFD != nil { // otherwise it has already exited and been reaped
			awaitPidfd(t, h.PidFD)
		}
		if i%2 == 0 {
			if v := n.slice(s.ID); v.State != StateExited || v.Exit == nil || v.Exit.Code != 7 {
				t.Errorf("slice = %+v, want exited with code 7", v)
			}
		}
		if err := n.Ack(t.Context(), s.ID); err != nil {
			t.Error(err)
		}
	}
}

// awaitPidfd waits until a pidfd is readable.
func awaitPidfd(t *testing.T, pidfd *os.File) {
	t.Helper()
	raw, err := pidfd.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	if err := raw.Control(func(fd uintptr) {
		for {
			if _, err = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, -1); err != unix.EINTR {
				return
			}
		}
	}); err != nil {
		t.Fatal(err)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestReasons(t *testing.T) {
	n := startNode(t, nil)
	n.lease(time.Minute)
	for _, tc := range []struct {
		slice  string
		args   []string
		limit  time.Duration
		kill   bool
		reason Reason
		code   int
		signal unix.Signal
		detail string
	}{
		{slice: "code", args: []string{"exit", "42"}, reason: ReasonExited, code: 42},
		{slice: "crash", args: []string{"crash"}, reason: ReasonSignal, code: -1, signal: unix.SIGSEGV},
		{slice: "late", args: []string{"sleep"}, limit: 50 * time.Millisecond, reason: ReasonTimeLimit, code: -1, signal: unix.SIGKILL, detail: "50ms"},
		{slice: "killed", args: []string{"sleep"}, kill: true, reason: ReasonKilled, code: -1, signal: unix.SIGKILL, detail: "region failed"},
		{slice: "full", args: []string{"filltmp"}, reason: ReasonExited, code: int(unix.ENOSPC)},
	} {
		t.Run(tc.slice, func(t *testing.T) {
			s := n.spec(tc.slice, tc.args...)
			s.TimeLimit = tc.limit
			n.launch(s)
			if tc.kill {
				if err := n.Kill(t.Context(), s.ID, "region failed"); err != nil {
					t.Fatal(err)
				}
			}
			e := n.exit(s.ID)
			if e.Reason != tc.reason || e.Code != tc.code || e.Signal != int(tc.signal) || !strings.Contains(e.Detail, tc.detail) {
				t.Errorf("exit = %+v, want reason %s, code %d, signal %d and detail %q", e, tc.reason, tc.code, int(tc.signal), tc.detail)
			}
		})
	}
}

func TestEpochs(t *testing.T) {
	n := startNode(t, nil)
	n.lease(time.Minute)
	specAt := func(epoch uint64) *LaunchSpec {
		s := n.spec("a", "sleep")
		s.Epoch, s.ID = epoch, Key("r1", "a", epoch)
		return s
	}
	n.launch(specAt(2))
	_, err := n.Launch(t.Context(), specAt(1), nil)
	wantKind(t, err, errs.Fenced)
	_, err = n.Launch(t.Context(), specAt(3), nil)
	wantKind(t, err, errs.Conflict)
	if err := n.Kill(t.Context(), specAt(2).ID, "epoch 3"); err != nil {
		t.Fatal(err)
	}
	n.exit(specAt(2).ID)
	n.launch(specAt(3))
	if err := n.Ack(t.Context(), specAt(2).ID); err != nil {
		t.Fatal(err)
	}
	_, err = n.Launch(t.Context(), specAt(2), nil) // an acknowledged epoch is still remembered
	wantKind(t, err, errs.Fenced)
	if err := n.Kill(t.Context(), specAt(3).ID, "over"); err != nil {
		t.Fatal(err)
	}
	n.exit(specAt(3).ID)
	if err := n.Ack(t.Context(), specAt(3).ID); err != nil {
		t.Fatal(err)
	}
	_, err = n.Launch(t.Context(), specAt(3), nil) // the newest epoch cannot restart either
	wantKind(t, err, errs.Fenced)
	if e, ok := errors.AsType[*errs.Error](errors.Unwrap(err)); !ok || e.Field != FieldEpoch {
		t.Errorf("the error does not identify the epoch as stale: %v", err)
	}
	n.launch(specAt(4))
}

func TestChannelAndFiles(t *testing.T) {
	n := startNode(t, nil)
	n.lease(time.Minute)
	if firstFD != slicechan.FirstFD {
		t.Fatalf("firstFD is %d, but slicechan.FirstFD is %d", firstFD, slicechan.FirstFD)
	}
	s := n.spec("a", "channel", "2")
	s.Spec = json.RawMessage(`{"spec":{"run":"r1"}}`)
	n.launch(s)
	for range 2 { // the second iteration acts as a new agent
		a, err := n.Attach(t.Context(), s.ID)
		if err != nil {
			t.Fatal(err)
		}
		b := make([]byte, 1000)
		m, err := a.Channel.Read(b)
		if err != nil || !strings.HasPrefix(string(b[:m]), `{"`) {
			t.Fatalf("channel message = %q, %v; want a JSON object", b[:m], err)
		}
		_, _ = a.Channel.Write([]byte(`{"hello":{}}`)) // the second write may fail, because the slice has exited
		a.Close()
	}
	if e := n.exit(s.ID); e.Code != 0 {
		t.Errorf("exit = %+v, want code 0; output: %s", e, n.output(s.ID))
	}

	out, err := os.Create(filepath.Join(t.TempDir(), "out"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	w := n.spec("w", "bigfile", "100")
	w.Limits.FileBytes = 4096
	n.launch(w, out)
	if e := n.exit(w.ID); e.Code != 0 {
		t.Errorf("exit = %+v, want code 0", e)
	}
	if st, _ := out.Stat(); st.Size() != 100 {
		t.Errorf("output size = %d, want 100", st.Size())
	}
}

func TestLocalEdge(t *testing.T) {
	n := startNode(t, nil)
	n.lease(time.Minute)
	for i, first := range []string{"producer", "consumer"} {
		id := 7 + i
		fd := fmt.Sprint(EdgeFD(0, 0))
		p := n.spec(fmt.Sprint("p", i), "edge", fd, "send", "over the edge")
		c := n.spec(fmt.Sprint("c", i), "edge", fd, "recv")
		p.LocalEdges = []LocalEdge{{ID: id, Peer: c.Slice}}
		c.LocalEdges = []LocalEdge{{ID: id, Peer: p.Slice}}
		order := []*LaunchSpec{p, c}
		if first == "consumer" {
			slices.Reverse(order)
		}
		for _, s := range order {
			n.launch(s)
		}
		if got := n.output(c.ID); got != "over the edge" {
			t.Errorf("%s launched first: consumer received %q, want \"over the edge\"", first, got)
		}
		if e := n.exit(p.ID); e.Code != 0 {
			t.Errorf("producer's exit = %+v, want code 0", e)
		}
	}
	if n.heldEdgeEnds() != 0 {
		t.Errorf("the keeper holds %d edge ends, want 0", n.heldEdgeEnds())
	}
}

// If a slice's peer is never launched, the keeper releases the peer's end of the edge when the slice is
// acknowledged.
func TestEdgeOfLostPeer(t *testing.T) {
	n := startNode(t, nil)
	n.lease(time.Minute)
	s := n.spec("a", "exit", "0")
	s.LocalEdges = []LocalEdge{{ID: 1, Peer: "b"}}
	n.launch(s)
	n.exit(s.ID)
	if n.heldEdgeEnds() != 1 {
		t.Errorf("the keeper holds %d edge ends, want 1", n.heldEdgeEnds())
	}
	if err := n.Ack(t.Context(), s.ID); err != nil {
		t.Fatal(err)
	}
	if n.heldEdgeEnds() != 0 {
		t.Errorf("the keeper holds %d edge ends after Ack, want 0", n.heldEdgeEnds())
	}
}

func TestBadRequestsChangeNothing(t *testing.T) {
	n := startNode(t, nil)
	n.lease(time.Minute)
	for field, corrupt := range map[string]func(*LaunchSpec){
		"id":               func(s *LaunchSpec) { s.ID = "r1/b@1" },
		"run":              func(s *LaunchSpec) { s.Run = "../r" },
		"slice":            func(s *LaunchSpec) { s.Slice = "" },
		"herd":             func(s *LaunchSpec) { s.Herd = "a/b" },
		"kind":             func(s *LaunchSpec) { s.Kind = "none" },
		"bundle":           func(s *LaunchSpec) { s.Bundle = "bundle" },
		"args":             func(s *LaunchSpec) { s.Args = []string{"/bundle/../bin/sh"} },
		"env":              func(s *LaunchSpec) { s.Env = []string{"NAME"} },
		"limits.milli_cpu": func(s *LaunchSpec) { s.Limits.MilliCPU = 0 },
		"limits.memory":    func(s *LaunchSpec) { s.Limits.Memory = 1 },
		"limits.pids":      func(s *LaunchSpec) { s.Limits.Pids = 3 },
		"limits.tmp_bytes": func(s *LaunchSpec) { s.Limits.TmpBytes = -1 },
		"net.address":      func(s *LaunchSpec) { s.Net = &Net{} },
		"secrets":          func(s *LaunchSpec) { s.Secrets = map[string][]byte{"../x": nil} },
		"spec":             func(s *LaunchSpec) { s.Spec = json.RawMessage(`"` + strings.Repeat("x", slicechan.MaxPacket) + `"`) },
		"local_edges":      func(s *LaunchSpec) { s.LocalEdges = []LocalEdge{{ID: 1, Peer: "a"}} },
		"time_limit":       func(s *LaunchSpec) { s.TimeLimit = -1 },
	} {
		s := n.spec("a", "exit", "0")
		corrupt(s)
		_, err := n.Launch(t.Context(), s, nil)
		wantKind(t, err, errs.Invalid)
		var e *errs.Error
		if !errors.As(err, &e) || !strings.Contains(err.Error(), field) {
			t.Errorf("field %s is not mentioned in %q", field, err)
		}
	}
	s := n.spec("a", "exit", "0")
	s.Secrets = map[string][]byte{"x": make([]byte, MaxPacket)}
	_, err := n.Launch(t.Context(), s, nil)
	wantKind(t, err, errs.Invalid)
	s = n.spec("a", "exit", "0")
	s.Bundle = "/nonexistent"
	if _, err := n.Launch(t.Context(), s, nil); err == nil {
		t.Error("Launch() with a missing bundle succeeded, want an error")
	}
	s = n.spec("a", "exit", "0")
	s.Args[0] = "/bundle/none"
	if _, err := n.Launch(t.Context(), s, nil); err == nil || !strings.Contains(err.Error(), "no such file") {
		t.Errorf("Launch() with a missing binary = %v, want \"no such file\"", err)
	}
	if c, err := n.Capabilities(t.Context()); err != nil || c.Slices != 0 {
		t.Errorf("Capabilities() = %+v, %v; want no slices", c, err)
	}
	if n.allocatedUIDs() != 0 {
		t.Error("a uid is still allocated")
	}
	// The ID can still be used for a valid launch.
	n.launch(n.spec("a", "exit", "0"))
}

// If the lease expires while a sandbox is being built, the sandbox is never released.
func TestDeadlineDuringLaunch(t *testing.T) {
	n := startNode(t, nil)
	n.lease(300 * time.Millisecond)
	disarm := fault.Arm("keeper.launch.before-release", 0, func(string) error {
		for !n.k.deadman.passed() {
			time.Sleep(time.Millisecond)
		}
		return nil
	})
	defer disarm()
	s := n.spec("a", "exit", "0")
	_, err := n.Launch(t.Context(), s, nil)
	wantKind(t, err, errs.Fenced)
	if n.slice(s.ID) != nil {
		t.Error("the slice is listed after a failed launch")
	}
}

// An agent dies while a slice is being launched. The next agent must get the outcome of the launch. If that agent
// kills the slice, the slice must not start.
func TestRequestsDuringLaunch(t *testing.T) {
	for _, point := range []string{"keeper.launch.before-clone", "keeper.launch.before-release"} {
		n := startNode(t, nil)
		n.lease(time.Minute)
		for _, killed := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s killed=%v", point, killed), func(t *testing.T) {
				reached, resume := make(chan struct{}), make(chan struct{})
				disarm := fault.Arm(point, 0, func(string) error {
					close(reached)
					<-resume
					return nil
				})
				defer disarm()
				s := n.spec(fmt.Sprint("s", killed), "sleep")
				ctx, killAgent := context.WithCancel(t.Context())
				launched := make(chan error, 1)
				go func() {
					_, err := n.Launch(ctx, s, nil)
					launched <- err
				}()
				<-reached
				killAgent()
				<-launched
				nextAgent := NewClient(n.k.cfg.Socket)
				defer nextAgent.Close()
				if killed {
					if err := nextAgent.Kill(t.Context(), s.ID, "the leader does not want it"); err != nil {
						t.Error(err)
					}
				}
				time.AfterFunc(50*time.Millisecond, func() { close(resume) })
				got, err := nextAgent.Get(t.Context(), s.ID)
				if killed {
					wantKind(t, err, errs.NotFound)
				} else if err != nil || got.State != StateRunning {
					t.Errorf("Get() = %+v, %v; want a running slice", got, err)
				}
			})
		}
	}
}

// The next keeper reports a dead keeper's slices: known exits are unchanged, and running slices are reported as
// lost.
func TestKeeperRestart(t *testing.T) {
	n := startNode(t, nil)
	n.lease(time.Minute)
	ended, running := n.spec("ended", "exit", "5"), n.spec("running", "sleep")
	n.launch(ended)
	h := n.launch(running)
	n.exit(ended.ID)
	first, err := n.Capabilities(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	client := n.Client // stands for an agent that outlives the keeper and has several connections to it
	var calls sync.WaitGroup
	for range 5 {
		calls.Go(func() {
			if _, err := client.List(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
	calls.Wait()
	root := n.k.cfg.CgroupRoot
	// Simulate a crash by restoring the record that a killed keeper would have left.
	rec, err := os.ReadFile(n.k.records.path(running.ID))
	if err != nil {
		t.Fatal(err)
	}
	if err := n.stop(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(n.k.records.path(running.ID), rec, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := unix.Kill(h.PID, 0); err != unix.ESRCH {
		t.Errorf("slice outlived its keeper: %v", err)
	}
	n.start(func(c *Config) { c.CgroupRoot = root })
	second, err := client.Capabilities(t.Context())
	if err != nil || first.Boot == second.Boot || second.Deadline != 0 {
		t.Errorf("capabilities before the restart = %+v, after = %+v, %v; want a new Boot and no deadline", first, second, err)
	}
	if e := n.exit(ended.ID); e.Code != 5 || e.Reason != ReasonExited {
		t.Errorf("exit = %+v, want code 5", e)
	}
	if e := n.exit(running.ID); e.Code != -1 || e.Reason != ReasonLost {
		t.Errorf("exit = %+v, want ReasonLost", e)
	}
	n.lease(time.Minute)
	old := n.spec("ended", "exit", "0")
	old.Epoch, old.ID = 0, Key("r1", "ended", 0)
	_, err = n.Launch(t.Context(), old, nil)
	wantKind(t, err, errs.Fenced)
	for _, id := range []string{ended.ID, running.ID} {
		if err := n.Ack(t.Context(), id); err != nil {
			t.Error(err)
		}
	}
	if leftovers, _ := n.k.records.load(); len(leftovers) != 0 {
		t.Errorf("%d records remain, want 0", len(leftovers))
	}
}

// Without cgroups, everything except resource limits still works, and the keeper reports the gap.
func TestWithoutCgroups(t *testing.T) {
	n := startNode(t, func(c *Config) { c.CgroupRoot = filepath.Join(t.TempDir(), "none") })
	c, err := n.Capabilities(t.Context())
	if err != nil || !slices.ContainsFunc(c.NotEnforced, func(s string) bool { return strings.HasPrefix(s, "limits of") }) {
		t.Fatalf("Capabilities() = %+v, %v; want a gap for resource limits", c, err)
	}
	n.lease(time.Minute)
	s := n.spec("a", "sleep")
	n.launch(s)
	n.ready(s.ID)
	if err := n.Kill(t.Context(), s.ID, "x"); err != nil {
		t.Fatal(err)
	}
	if e := n.exit(s.ID); e.Reason != ReasonKilled {
		t.Errorf("exit = %+v, want ReasonKilled", e)
	}
	strict := n.k.cfg
	strict.Unenforced = false
	_, err = New(t.Context(), strict)
	wantKind(t, err, errs.Unavailable)
	if err == nil || !strings.Contains(err.Error(), "limits of CPU") || errs.HintOf(err) == "" {
		t.Errorf("New() = %v, want an error that lists the resource limits and has a hint", err)
	}
}

// The largest request that the protocol allows succeeds, with its descriptors.
func TestLargestLaunch(t *testing.T) {
	n := startNode(t, nil)
	n.lease(time.Minute)
	s := n.spec("big", "channel", "1")
	s.Spec = json.RawMessage(`"` + strings.Repeat("x", slicechan.MaxPacket-2) + `"`)
	s.Secrets = map[string][]byte{"s": make([]byte, 128<<10)}
	s.Limits.Memory = 128 << 20
	null, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	n.launch(s, slices.Repeat([]*os.File{null}, 200)...)
	if e := n.exit(s.ID); e.Code != 0 {
		t.Errorf("exit = %+v, want code 0; output: %s", e, n.output(s.ID))
	}
	a, err := n.Attach(t.Context(), s.ID)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	b := make([]byte, slicechan.MaxPacket+1)
	if m, err := a.Channel.Read(b); err != nil || m != slicechan.MaxPacket {
		t.Errorf("Read() = %d, %v; want slicechan.MaxPacket bytes", m, err)
	}
}

// A call whose context is done is never sent, even if a connection is open. Otherwise an agent that is shutting down
// could kill its slices.
func TestCancelledCallIsNotSent(t *testing.T) {
	n := startNode(t, nil)
	n.lease(time.Minute)
	s := n.spec("goes-on", "sleep")
	n.launch(s)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 100 {
		if got := n.slice(s.ID); got.State != StateRunning { // this also leaves an idle connection
			t.Fatalf("slice is %+v, want running", got)
		}
		if err := n.Kill(ctx, s.ID, "too late"); !errors.Is(err, errs.Unavailable) {
			t.Fatalf("Kill returned %v, want Unavailable", err)
		}
	}
}
