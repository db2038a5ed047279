package pid1

import (
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/nodeclock"
)

func ignoreTerm() { signal.Ignore(unix.SIGTERM) }

func TestStopEscalatesToSIGKILL(t *testing.T) {
	m, _ := testMachine(t)
	r, w, err := os.Pipe()
	check(t, err)
	defer r.Close()
	defer w.Close()
	c := start(t, m, "stubborn", w)
	_, err = io.ReadFull(r, make([]byte, 6)) // the child ignores SIGTERM from this point on
	check(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if !m.waitOrStop(ctx, &service{name: "x", stopTimeout: 10 * time.Millisecond}, c) {
		t.Error("waitOrStop() = false, want true")
	}
	await(t, "the child's exit", c.done)
	if got := describeExit(c.status); got != "signal SIGKILL" {
		t.Errorf("exit status = %s, want signal SIGKILL", got)
	}
}

// TestServices checks which processes run for each role, and what each one waits for.
func TestServices(t *testing.T) {
	noNetboot, netbootAddr := netip.Addr{}, netip.MustParseAddr("10.0.0.5")
	for _, c := range []struct {
		role    nodecfg.Role
		token   string
		netboot netip.Addr
		want    []string
	}{
		{nodecfg.RoleControlWorker, "", noNetboot, []string{"netd", "keeper", "server", "agent"}},
		{nodecfg.RoleControlWorker, "t", noNetboot, []string{"netd", "keeper", "join", "server", "agent"}},
		{nodecfg.RoleControl, "", noNetboot, []string{"netd", "server"}},
		{nodecfg.RoleControl, "t", noNetboot, []string{"netd", "join", "server"}},
		{nodecfg.RoleWorker, "t", noNetboot, []string{"netd", "keeper", "join", "agent"}},
		{nodecfg.RoleWorker, "", noNetboot, []string{"netd", "keeper", "join", "agent"}},
		{nodecfg.RoleControlWorker, "", netbootAddr, []string{"netd", "keeper", "server", "netboot", "agent"}},
		{nodecfg.RoleControl, "t", netbootAddr, []string{"netd", "join", "server", "netboot"}},
	} {
		m := &machine{cfg: nodecfg.Config{Role: c.role, Token: c.token, Netboot: c.netboot}}
		var got []string
		byName := map[string]*service{}
		for _, s := range m.services() {
			got = append(got, s.name)
			byName[s.name] = s
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("role %s, token %q: services = %v, want %v", c.role, c.token, got, c.want)
		}
		if s := byName[netbootComponent]; s != nil && s.onExit == nil {
			t.Errorf("%s: the netboot service has no exit handler", c.role)
		}
		join := byName["join"]
		for _, name := range []string{"server", "agent"} {
			s := byName[name]
			if s == nil || join == nil {
				continue
			}
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			if err := s.beforeStart(ctx); err == nil {
				t.Errorf("%s, token %q: %s starts before join has succeeded", c.role, c.token, name)
			}
		}
		if join != nil {
			close(join.succeeded)
			for _, name := range []string{"server", "agent"} {
				if s := byName[name]; s != nil && s.beforeStart(t.Context()) != nil {
					t.Errorf("%s, token %q: %s does not start after join", c.role, c.token, name)
				}
			}
		}
	}
}

func TestConsoleNeverBlocks(t *testing.T) {
	stuck, release := make(chan struct{}), make(chan struct{})
	out := &lockedBuffer{}
	con := newConsole(writerFunc(func(p []byte) (int, error) {
		if string(p) == "first\r\n" {
			close(stuck)
			<-release
		}
		return out.Write(p)
	}))
	con.printLine("first")
	await(t, "the first write", stuck)
	for range consoleQueue + 500 { // must not block, although the writer is stuck
		con.printLine("more")
	}
	close(release)
	con.flush(10 * time.Second)
	con.printLine("after")
	con.flush(10 * time.Second)
	if got := out.String(); !strings.Contains(got, "500 console lines dropped") || !strings.HasSuffix(got, "after\r\n") {
		t.Errorf("console output ends with %q, want a count of 500 dropped lines and then \"after\"", got[max(0, len(got)-200):])
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func TestConsoleLines(t *testing.T) {
	out := &lockedBuffer{}
	con := newConsole(out)
	log := slog.New(consoleHandler{con: con}).With("name", "a b")
	log.Info("phase", "ms", 3)
	log.Warn("odd", "err", "say \"x\"\nrunink: ready")
	con.printf("two\nlines \x1b]0;title\x07")
	con.flush(time.Second)
	want := "runink: phase name=\"a b\" ms=3\r\nrunink: WARN odd name=\"a b\" err=\"say \\\"x\\\"\\nrunink: ready\"\r\nrunink: two\r\nrunink: lines ?]0;title?\r\n"
	if got := out.String(); got != want {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

// TestFailedPhase checks that the console shows what failed and what to do, that no later phase runs, and that a
// shutdown request is still handled.
func TestFailedPhase(t *testing.T) {
	m, out := testMachine(t)
	halted := make(chan shutdownRequest, 1)
	m.haltHook = func(r shutdownRequest) { halted <- r }
	ran := false
	m.requestShutdown(shutdownRequest{powerOff, "power button"})
	m.boot(t.Context(), []phase{
		{"good", func(*machine, context.Context) error { return nil }},
		{"bad", func(*machine, context.Context) error {
			return errs.E(errs.Conflict, "prepare disk", "it is full of letters").WithHint("attach another")
		}},
		{"after", func(*machine, context.Context) error { ran = true; return nil }},
	})
	m.con.flush(time.Second)
	if ran {
		t.Error("the boot continued after the failed phase")
	}
	if r := <-halted; r.action != powerOff {
		t.Errorf("halt request = %+v, want power off", r)
	}
	for _, want := range []string{"runink: phase name=good ms=", `runink: FAILED phase "bad": prepare disk: it is full of letters`, "runink: what to do: attach another"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("console %q does not contain %q", out.String(), want)
		}
	}
}

func TestNodeLine(t *testing.T) {
	m := &machine{cfg: nodecfg.Config{Node: "n1", Cluster: "c1", Role: nodecfg.RoleControlWorker}, image: nodecfg.ImageInfo{Version: "sha256:ab"}}
	net := nodecfg.NetState{Addresses: []nodecfg.NetAddress{
		{Address: netip.MustParsePrefix("10.0.0.1/24")}, {Address: netip.MustParsePrefix("fe80::1/64")}, {Address: netip.MustParsePrefix("fd00::1/64")},
	}}
	seen := map[string]nodecfg.Status{"server": {State: nodecfg.StateWaiting, Detail: map[string]string{nodecfg.DetailFingerprint: "sha256:cd", nodecfg.DetailCluster: "unbootstrapped"}}}
	want := "waiting node=n1 role=control+worker addresses=10.0.0.1,fd00::1 fingerprint=sha256:cd cluster=c1/unbootstrapped leader=unknown image=sha256:ab"
	if got := m.nodeLine(seen, net); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	seen["agent"] = nodecfg.Status{State: nodecfg.StateReady}
	if got := m.nodeLine(seen, net); !strings.HasPrefix(got, "ready node=n1 ") {
		t.Errorf("nodeLine() = %s, want prefix \"ready node=n1\"", got)
	}
}

func TestWaitForAddress(t *testing.T) {
	file := filepath.Join(t.TempDir(), "net.json")
	synctest.Test(t, func(t *testing.T) {
		done := make(chan error, 1)
		go func() { done <- waitForAddress(t.Context(), file) }()
		for _, s := range []nodecfg.NetState{{}, {Ready: true}} {
			time.Sleep(time.Second)
			select {
			case err := <-done:
				t.Fatalf("waitForAddress() returned %v before there was an address", err)
			default:
			}
			check(t, nodecfg.SaveNet(file, s))
		}
		check(t, <-done)
	})
}

func TestStatusLine(t *testing.T) {
	got := statusLine("join", nodecfg.Status{State: nodecfg.StateFailed, Message: "the token has expired", Hint: "make another", Detail: map[string]string{"b": "2", "a": "1"}})
	if want := "status join: failed: the token has expired a=1 b=2; what to do: make another"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A node saves either the time of a confirmed clock, or the previous floor plus the elapsed time. It never saves the
// time of an unconfirmed clock.
func TestSaveTime(t *testing.T) {
	floor := time.Now().Add(-48 * time.Hour).Truncate(time.Second)
	for _, tt := range []struct {
		name  string
		state nodeclock.State
		since time.Duration // time since boot
		ago   time.Duration // expected age of the saved time
	}{
		{"never synchronized", nodeclock.State{}, time.Hour, 47 * time.Hour},
		{"synchronized with an unconfirmed cluster", nodeclock.State{Source: nodeclock.Cluster}, time.Hour, 47 * time.Hour},
		{"confirmed", nodeclock.State{Source: nodeclock.NTP, Confirmed: true}, time.Hour, 0},
		{"ahead and being slewed", nodeclock.State{Source: nodeclock.NTP, Confirmed: true, Ahead: time.Minute}, time.Hour, time.Minute},
		{"correction would precede the floor", nodeclock.State{Source: nodeclock.NTP, Confirmed: true, Ahead: 50 * time.Hour}, time.Hour, 48 * time.Hour},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			m, _ := testMachine(t)
			m.clockFiles = nodeclock.Files{Saved: filepath.Join(dir, "clock"), State: filepath.Join(dir, "clock.json"), Image: filepath.Join(dir, "os-release")}
			m.timeFloor, m.timeFloorAt = floor, time.Now().Add(-tt.since)
			check(t, m.clockFiles.Save(floor))
			check(t, m.clockFiles.SaveState(tt.state))
			check(t, m.saveTime())
			got, source, err := m.clockFiles.LowerBound()
			check(t, err)
			if off := got.Sub(time.Now().Add(-tt.ago)); off > 0 || off < -time.Minute || source != "saved time" {
				t.Errorf("saved time = %s (source %s), which differs from the expected time by %s", got, source, off)
			}
		})
	}
}

func TestChooseControllers(t *testing.T) {
	enable, missing := chooseControllers(strings.Fields("cpuset cpu io memory pids rdma"))
	if !slices.Equal(enable, []string{"cpu", "memory", "pids", "io", "cpuset"}) || len(missing) != 0 {
		t.Errorf("chooseControllers() = %v, %v; want all five controllers and none missing", enable, missing)
	}
	if _, missing := chooseControllers([]string{"cpu", "pids"}); !slices.Equal(missing, []string{"memory"}) {
		t.Errorf("missing controllers = %v, want [memory]", missing)
	}
}

func TestReserve(t *testing.T) {
	for _, c := range []struct{ total, want int64 }{{256 << 20, 96 << 20}, {1 << 30, 256 << 20}, {64 << 30, 1 << 30}} {
		if got := nodecfg.Reserve(c.total); got != c.want {
			t.Errorf("Reserve(%d) = %d, want %d", c.total, got, c.want)
		}
	}
	if n, err := memTotal("/proc/meminfo"); err != nil || n < 1<<20 {
		t.Errorf("memTotal() = %d, %v; want at least 1 MiB", n, err)
	}
}

func TestPowerKey(t *testing.T) {
	event := func(typ, code uint16, value uint32) []byte {
		b := make([]byte, inputEventSize)
		binary.NativeEndian.PutUint16(b[16:], typ)
		binary.NativeEndian.PutUint16(b[18:], code)
		binary.NativeEndian.PutUint32(b[20:], value)
		return b
	}
	if inputEventSize != 24 {
		t.Fatalf("inputEventSize = %d, want 24", inputEventSize)
	}
	m := &machine{shutdownRequests: make(chan shutdownRequest, 1)}
	stream := slices.Concat(event(0, 0, 0), event(1, 30, 1), event(1, 116, 0), event(4, 116, 1))
	if err := m.readKeys(strings.NewReader(string(stream))); err != io.EOF || len(m.shutdownRequests) != 0 {
		t.Errorf("other keys and a key release: got %v and %d shutdown requests, want EOF and 0", err, len(m.shutdownRequests))
	}
	if err := m.readKeys(strings.NewReader(string(event(1, 116, 1)))); err != io.EOF || len(m.shutdownRequests) != 1 {
		t.Errorf("power key: got %v and %d shutdown requests, want EOF and 1", err, len(m.shutdownRequests))
	}
}

func TestChildEnv(t *testing.T) {
	got := childEnv([]string{"TERM=linux", "GOCOVERDIR=/x", stageEnv + "=2", "RUNINK_FAULT=a=exit", "PATH=/bin"})
	if want := []string{"HOME=/", "PATH=", "GOCOVERDIR=/x", "RUNINK_FAULT=a=exit"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestAppliance(t *testing.T) {
	if Appliance() {
		t.Error("Appliance() = true in a test process, want false")
	}
}
