//go:build vm

package keeper

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestVMLifecycle(t *testing.T)                 { TestLifecycle(t) }
func TestVMIsolation(t *testing.T)                 { TestIsolation(t) }
func TestVMUsersDiffer(t *testing.T)               { TestUsersDiffer(t) }
func TestVMReasons(t *testing.T)                   { TestReasons(t) }
func TestVMLocalEdge(t *testing.T)                 { TestLocalEdge(t) }
func TestVMKeeperRestart(t *testing.T)             { TestKeeperRestart(t) }
func TestVM32BitSystemCallIsReported(t *testing.T) { Test32BitSystemCallIsReported(t) }
func TestVMLateRenewal(t *testing.T)               { TestLateRenewal(t) }
func TestVMFrozenSlice(t *testing.T)               { TestFrozenSliceNeedsLeaseAndThaw(t) }
func TestVMDeadlineDuringLaunch(t *testing.T)      { TestDeadlineDuringLaunch(t) }
func TestVMBadRequestsChangeNothing(t *testing.T)  { TestBadRequestsChangeNothing(t) }
func TestVMThirtyExitsWhileAgentsDie(t *testing.T) { TestThirtyExitsWhileAgentsDie(t) }
func TestVMDeadmanWithStoppedAgent(t *testing.T)   { TestDeadmanWithStoppedAgent(t) }

// startStrictNode starts a keeper that must enforce all isolation guarantees.
func startStrictNode(t *testing.T) *node {
	t.Helper()
	n := startNode(t, func(c *Config) { c.Unenforced, c.Watchdog = false, true })
	n.lease(10 * time.Minute)
	return n
}

func TestVMEverythingIsEnforced(t *testing.T) {
	n := startStrictNode(t)
	c, err := n.Capabilities(t.Context())
	if err != nil || len(c.NotEnforced) != 0 {
		t.Errorf("Capabilities() = %+v, %v; want no gaps", c, err)
	}
	// CheckIsolation finds no gaps either, both for the keeper's cgroup and for a sibling that does not exist.
	for _, root := range []string{n.k.cfg.CgroupRoot, n.k.cfg.CgroupRoot + "-none"} {
		if gaps, err := CheckIsolation(Config{CgroupRoot: root, Watchdog: true}); err != nil || len(gaps) != 0 {
			t.Errorf("CheckIsolation(%s) = %+v, %v; want no gaps", root, gaps, err)
		}
		if _, err := os.Stat(n.k.cfg.CgroupRoot + "-none"); err == nil {
			t.Error("the read-only check created a cgroup")
		}
	}
	res := n.try("see", nil, "read=/proc/self/cgroup", "uid")
	if r := res["read=/proc/self/cgroup"]; r.Text != "0::/\n" {
		t.Errorf("the slice sees its cgroup's path: %+v", r)
	}
}

// neighbour is a slice in another herd. Tests use it to check that a misbehaving slice does not affect other slices.
type neighbour struct {
	n    *node
	spec *LaunchSpec
	out  *bufio.Scanner
}

func (n *node) neighbour() *neighbour {
	n.t.Helper()
	s := n.spec("neighbour", "ticks")
	s.Herd = "h2"
	n.launch(s)
	a, err := n.Attach(n.t.Context(), s.ID)
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(a.Close)
	return &neighbour{n: n, spec: s, out: bufio.NewScanner(a.Stdout)}
}

// checkHealthy reads the next few ticks. For each tick, the neighbour computes, allocates, forks and writes a file.
func (b *neighbour) checkHealthy() {
	b.n.t.Helper()
	for range 3 {
		if !b.out.Scan() || !strings.HasPrefix(b.out.Text(), "tick ") {
			b.n.t.Fatalf("the neighbour is unhealthy: %q, %v", b.out.Text(), b.out.Err())
		}
	}
	if s := b.n.slice(b.spec.ID); s.State != StateRunning {
		b.n.t.Fatalf("the neighbour has exited: %+v", s.Exit)
	}
}

func TestVMForkBomb(t *testing.T) {
	n := startStrictNode(t)
	nb := n.neighbour()
	nb.checkHealthy()
	s := n.spec("bomb", "forkbomb")
	s.Limits.Pids, s.Limits.Memory = 40, 512<<20
	n.launch(s)
	n.ready(s.ID)
	nb.checkHealthy()
	if err := n.Kill(t.Context(), s.ID, "test"); err != nil {
		t.Fatal(err)
	}
	e := n.exit(s.ID)
	if e.PidsDenied == 0 || e.Reason != ReasonKilled {
		t.Errorf("exit = %+v, want ReasonKilled and denied forks", e)
	}
	if err := n.Ack(t.Context(), s.ID); err != nil { // succeeds only if all of its processes are gone
		t.Error(err)
	}
	nb.checkHealthy()
	// Control: with a higher limit, the same program starts more processes.
	c := n.spec("room", "forkbomb")
	c.Limits.Pids, c.Limits.Memory = 120, 512<<20
	n.launch(c)
	a := n.ready(c.ID)
	a.Close()
	if e := n.slice(c.ID); e.Exit != nil {
		t.Errorf("the control slice exited with %+v, want it to be running", e.Exit)
	}
	procs, err := os.ReadFile(filepath.Join(n.k.cfg.CgroupRoot, "h1", groupName(c), "pids.current"))
	if err != nil || len(strings.TrimSpace(string(procs))) < 3 { // expect at least 100
		t.Errorf("pids.current = %q, %v; want at least 100", procs, err)
	}
}

func TestVMMemoryHog(t *testing.T) {
	n := startStrictNode(t)
	nb := n.neighbour()
	s := n.spec("hog", "memhog")
	s.Limits.Memory = 48 << 20
	n.launch(s)
	e := n.exit(s.ID)
	if e.Reason != ReasonOOM || e.Signal != int(unix.SIGKILL) || e.Usage.MemoryPeak > 49<<20 || e.Usage.MemoryPeak < 40<<20 {
		t.Errorf("exit = %+v, want an OOM kill with a peak of 40 to 49 MiB", e)
	}
	if e.Usage.CPU == 0 {
		t.Error("no CPU time was counted")
	}
	nb.checkHealthy()
	// The tmpfs counts as memory, so a slice cannot use it to get around the limit.
	f := n.spec("tmp", "filltmp")
	f.Limits.Memory, f.Limits.TmpBytes = 32<<20, 256<<20
	n.launch(f)
	if e := n.exit(f.ID); e.Reason != ReasonOOM {
		t.Errorf("exit with /tmp larger than the memory limit = %+v, want ReasonOOM", e)
	}
	// Control: if /tmp is smaller than the memory limit, it simply fills up and the slice gets ENOSPC.
	g := n.spec("small", "filltmp")
	n.launch(g)
	if e := n.exit(g.ID); e.Reason != ReasonExited || e.Code != int(unix.ENOSPC) {
		t.Errorf("exit with a full /tmp = %+v, want code ENOSPC", e)
	}
	nb.checkHealthy()
}

// If a herd has too little memory to set up the sandbox or start the program, only the new slice fails. A sandbox
// shares the keeper's memory until exec, so an OOM kill at that point could kill the keeper too.
func TestVMNoMemoryToStart(t *testing.T) {
	n := startStrictNode(t)
	nb := n.neighbour()
	started := false
	for mem := int64(4 << 10); !started; mem *= 2 {
		if err := n.SetHerd(t.Context(), "h1", Limits{Memory: mem}); err != nil {
			t.Fatal(err)
		}
		s := n.spec("s"+strconv.FormatInt(mem, 10), "exit", "0")
		h, err := n.Launch(t.Context(), s, nil)
		if err == nil {
			h.PidFD.Close()
			e := n.exit(s.ID)
			started = e.Reason == ReasonExited && e.Code == 0
			if !started && e.Reason != ReasonOOM {
				t.Errorf("exit with %d KiB = %+v, want success or ReasonOOM", mem>>10, e)
			}
		}
		nb.checkHealthy()
		if started && mem < 1<<20 {
			t.Errorf("the slice started with only %d KiB, so the test proved nothing", mem>>10)
		}
	}
}

func TestVMHerdLimits(t *testing.T) {
	n := startStrictNode(t)
	if err := n.SetHerd(t.Context(), "h1", Limits{Memory: 40 << 20}); err != nil {
		t.Fatal(err)
	}
	nb := n.neighbour() // in the other herd
	s := n.spec("hog", "memhog")
	s.Limits.Memory = 256 << 20 // more than the herd's limit
	n.launch(s)
	if e := n.exit(s.ID); e.Reason != ReasonOOM || e.Usage.MemoryPeak > 60<<20 {
		t.Errorf("exit = %+v, want an OOM kill with a peak of at most 60 MiB", e)
	}
	nb.checkHealthy()
	if err := n.SetHerd(t.Context(), "h1", Limits{}); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(filepath.Join(n.k.cfg.CgroupRoot, "h1", "memory.max"))
	if err != nil || strings.TrimSpace(string(b)) != "max" {
		t.Errorf("memory.max = %q, %v; want max", b, err)
	}
}

func TestVMCPULimit(t *testing.T) {
	n := startStrictNode(t)
	s := n.spec("spin", "spin")
	s.Limits.MilliCPU = 100
	n.launch(s)
	n.ready(s.ID)
	n.eventually("the slice is throttled", func() bool {
		b, err := os.ReadFile(filepath.Join(n.k.cfg.CgroupRoot, "h1", groupName(s), "cpu.stat"))
		if err != nil {
			t.Fatal(err)
		}
		var throttled int
		for line := range strings.Lines(string(b)) {
			_, _ = fmt.Sscanf(line, "nr_throttled %d", &throttled)
		}
		return throttled > 5
	})
	if err := n.Kill(t.Context(), s.ID, ""); err != nil {
		t.Fatal(err)
	}
	e := n.exit(s.ID)
	// Expect a tenth of a CPU while the bundle runs, plus the unthrottled sandbox setup.
	if lived := e.Ended.Sub(e.Started); e.Usage.CPU > lived/4+300*time.Millisecond {
		t.Errorf("the slice used %s of CPU in %s, want about a tenth of a CPU", e.Usage.CPU, lived)
	}
}

// A slice whose CPU limit is raised to use idle CPUs is not throttled. Its weight still matches its reservation, and
// its limit can be lowered again.
func TestVMIdleCPU(t *testing.T) {
	n := startStrictNode(t)
	read := func(path ...string) string {
		b, err := os.ReadFile(filepath.Join(n.k.cfg.CgroupRoot, filepath.Join(path...)))
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(string(b))
	}
	idle, limited := n.spec("idle", "spin"), n.spec("stated", "spin")
	idle.Limits.MilliCPU, limited.Limits.MilliCPU = 100, 300
	stat := func(s *LaunchSpec, name string) (value int64) {
		for line := range strings.Lines(read("h1", groupName(s), "cpu.stat")) {
			_, _ = fmt.Sscanf(line, name+" %d", &value)
		}
		return value
	}
	limit := func(milli int64) {
		if err := n.SetCPU(t.Context(), idle.ID, milli); err != nil {
			t.Fatal(err)
		}
	}
	for _, s := range []*LaunchSpec{idle, limited} {
		n.launch(s)
		n.ready(s.ID)
	}
	limit(64_000)
	initialUsage := stat(idle, "usage_usec")
	n.eventually("the slice uses more CPU time", func() bool { return stat(idle, "usage_usec") > initialUsage+100_000 })
	throttled, limitedThrottled := stat(idle, "nr_throttled"), stat(limited, "nr_throttled")
	n.eventually("the limited slice is throttled", func() bool { return stat(limited, "nr_throttled") > limitedThrottled+10 })
	if now := stat(idle, "nr_throttled"); now != throttled {
		t.Errorf("the slice was throttled %d times, want 0", now-throttled)
	}
	if got := read("h1", groupName(idle), "cpu.weight") + " " + read("h1", groupName(limited), "cpu.weight") + " " + read("h1", "cpu.weight"); got != "2 6 8" {
		t.Errorf("CPU weights of the two slices and their herd = %s, want 2 6 8", got)
	}
	limit(1)
	n.eventually("the slice is throttled again", func() bool { return stat(idle, "nr_throttled") > throttled+5 })
	if got := read("h1", groupName(idle), "cpu.max"); got != "10000 100000" {
		t.Errorf("cpu.max is %q, want the reserved tenth of a CPU", got)
	}
	if err := n.Kill(t.Context(), limited.ID, ""); err != nil {
		t.Fatal(err)
	}
	n.exit(limited.ID)
	if err := n.Ack(t.Context(), limited.ID); err != nil {
		t.Fatal(err)
	}
	n.eventually("the herd's weight equals that of its remaining slice", func() bool { return read("h1", "cpu.weight") == "2" })
}

// A slice that is stuck in the kernel cannot be killed, so the keeper must stop with ErrFenced.
func TestVMUnkillableSliceFences(t *testing.T) {
	dir := mountExt4(t)
	f, err := os.Create(filepath.Join(dir, "out"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	n := startNode(t, func(c *Config) { c.Unenforced, c.Watchdog, c.FenceGrace = false, true, time.Second })
	n.lease(10 * time.Second)
	s := n.spec("stuck", "bigfile", "100000")
	thaw := freeze(t, dir)
	n.launch(s, f)
	err = n.stopped()
	if err != ErrFenced {
		t.Errorf("the keeper stopped with %v, want ErrFenced", err)
	}
	b, rerr := os.ReadFile(filepath.Join(n.k.cfg.StateDir, MarkerName))
	if rerr != nil || !strings.Contains(string(b), s.ID) {
		t.Errorf("fence marker = %q, %v; want it to name the slice", b, rerr)
	}
	thaw() // the slice dies now, because the kill is still pending
	if err := n.k.tree.WaitEmpty(t.Context()); err != nil {
		t.Error(err)
	}
	n.stop = func() error { return nil }
}

func TestVMParkedSandboxIsLikeAnyOther(t *testing.T) { TestParkedSandboxIsLikeAnyOther(t) }

func TestVMParkedSandboxHasItsLimits(t *testing.T) {
	n := startNode(t, nil)
	n.lease(time.Hour)
	pid := n.park(unchanged)
	s := n.spec("s", "memhog")
	if h := n.launch(s); h.PID != pid {
		t.Errorf("the slice runs as process %d, want the parked process %d", h.PID, pid)
	}
	if e := n.exit(s.ID); e.Reason != ReasonOOM {
		t.Errorf("exit is %+v, want an OOM kill", e)
	}
}
