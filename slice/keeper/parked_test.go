package keeper

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/slice/internal/probe"
)

// inRun moves a launch to another run without changing its shape.
func inRun(run string) func(*LaunchSpec) {
	return func(s *LaunchSpec) { s.Run, s.ID, s.Env = run, Key(run, s.Slice, 1), []string{"RUN=" + run} }
}

// awaitParked waits until the only parked sandbox is ready, and returns its pid.
func (n *node) awaitParked() (pid int) {
	n.t.Helper()
	n.eventually("a sandbox is parked", func() bool {
		n.k.mu.Lock()
		defer n.k.mu.Unlock()
		for _, p := range n.k.parked {
			if p.process != nil && p.ctx.Err() == nil {
				pid = p.process.PID
			}
		}
		return pid != 0
	})
	return pid
}

// park launches twice, which makes the keeper park a sandbox for the slice "s".
func (n *node) park(change func(*LaunchSpec)) int {
	n.t.Helper()
	for _, run := range []string{"a", "b"} {
		n.try("s", func(s *LaunchSpec) { inRun(run)(s); change(s) }, "write=/tmp/x")
	}
	return n.awaitParked()
}

func unchanged(*LaunchSpec) {}

func (n *node) checkNoLeftovers() {
	n.t.Helper()
	n.eventually("all uids are free", func() bool { return n.allocatedUIDs() == 0 })
	if groups, err := filepath.Glob(n.k.cfg.CgroupRoot + "/*/*@*"); err != nil || len(groups) > 0 {
		n.t.Errorf("leftover cgroups %q: %v", groups, err)
	}
}

func TestParkedSandboxIsLikeAnyOther(t *testing.T) {
	n := startNode(t, nil)
	n.lease(time.Hour)
	checks := []string{
		"uid", "caps", "list=/", "list=/tmp", "status=NoNewPrivs", "status=Seccomp", "status=Groups", "status=SigBlk",
		"read=/proc/self/limits", "read=/proc/self/cgroup", "read=/proc/self/oom_score_adj", "loopback", "mount", "write=/bundle/x",
	}
	attempts := append(slices.Clone(checks), "read=/proc/self/environ", "fds")
	cold := n.try("other", nil, attempts...)
	pid := n.park(unchanged)
	got := n.try("s", inRun("c"), attempts...)
	if err := unix.Kill(pid, 0); !errors.Is(err, unix.ESRCH) {
		t.Fatalf("the launch did not use the parked sandbox: %v", err)
	}
	for _, check := range checks {
		if got[check] != cold[check] {
			t.Errorf("%s: %+v with parking, %+v without", check, got[check], cold[check])
		}
	}
	if env := got["read=/proc/self/environ"].Text; env != "RUN=c\x00" {
		t.Errorf("environment = %q, want only RUN=c", env)
	}
	if a, b := got["fds"].Text, cold["fds"].Text; len(strings.Fields(a)) != len(strings.Fields(b)) {
		t.Errorf("descriptors are %s with parking, %s without", a, b)
	}

	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	pid = n.awaitParked()
	s := n.spec("s", "sleep")
	inRun("d")(s)
	if h := n.launch(s, w); h.PID != pid {
		t.Errorf("the slice runs as process %d, want the parked process %d", h.PID, pid)
	}
	n.ready(s.ID)
	if err := errors.Join(w.Close(), n.Kill(t.Context(), s.ID, "enough")); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(r); err != nil || n.exit(s.ID).Reason != ReasonKilled {
		t.Errorf("read error = %v, exit = %+v; want EOF and ReasonKilled", err, n.exit(s.ID))
	}
}

func TestParkedSandboxIsOnlyForItsShape(t *testing.T) {
	n := startNode(t, nil)
	n.lease(time.Hour)
	n.bundle = filepath.Join(n.dir, "bundle")
	unpack := func() {
		if err := errors.Join(os.RemoveAll(n.bundle), os.Mkdir(n.bundle, 0o755), probe.Bundle(n.bundle)); err != nil {
			t.Fatal(err)
		}
	}
	unpack()
	pid := n.park(unchanged)
	for _, c := range []struct {
		name   string
		change func(*LaunchSpec)
	}{
		{"herd", func(s *LaunchSpec) { s.Herd = "h2" }},
		{"memory", func(s *LaunchSpec) { s.Limits.Memory *= 2 }},
		{"secrets", func(s *LaunchSpec) { s.Secrets = map[string][]byte{"a": nil} }},
		{"bundle", func(*LaunchSpec) { unpack() }},
	} {
		n.try("s", func(s *LaunchSpec) { inRun(c.name)(s); c.change(s) }, "uid")
		if err := unix.Kill(pid, 0); err != nil {
			t.Fatalf("a launch with a different %s used the parked sandbox: %v", c.name, err)
		}
	}
}

func TestParkedSandboxIsRemoved(t *testing.T) {
	t.Run("when dropped", func(t *testing.T) {
		n := startNode(t, nil)
		n.lease(time.Hour)
		n.park(unchanged)
		n.k.dropParked()
		n.checkNoLeftovers()
	})
	t.Run("when the node is fenced", func(t *testing.T) {
		n := startNode(t, nil)
		n.lease(time.Hour)
		n.park(unchanged)
		n.endLease()
		if err := n.k.fence(); err != nil {
			t.Fatal(err)
		}
		n.checkNoLeftovers()
	})
	t.Run("when killed, and the next launch still succeeds", func(t *testing.T) {
		n := startNode(t, nil)
		n.lease(time.Hour)
		if err := unix.Kill(n.park(unchanged), unix.SIGKILL); err != nil {
			t.Fatal(err)
		}
		if err := n.k.tree.WaitEmpty(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := n.try("s", inRun("c"), "uid"); !got["uid"].OK {
			t.Errorf("results = %+v, want the uid attempt to succeed", got)
		}
		n.k.dropParked()
		n.checkNoLeftovers()
	})
}
