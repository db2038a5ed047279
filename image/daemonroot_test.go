package image

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/runink/runink/agent/systems"
	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/tools/testenv"
	"github.com/runink/runink/tools/wait"
)

// daemonNode runs the daemons of a built extension with the agent's code. It stands in for the leader and the mount,
// and loads no modules.
type daemonNode struct {
	v1.SystemServiceClient
	t      *testing.T
	x      *Extension
	kernel *systems.Kernel
	cache  *systems.Cache
	stop   func()

	openPorts atomic.Pointer[[]uint16]
}

func (n *daemonNode) Root() string         { return n.x.Dir }
func (*daemonNode) Damaged() (bool, error) { return false, nil }
func (*daemonNode) Close() error           { return nil }

func (n *daemonNode) Sync(context.Context, *v1.SyncSystemsRequest, ...grpc.CallOption) (*v1.SyncSystemsResponse, error) {
	build := &v1.SystemVersion{Digest: fmt.Sprintf("sha256:%x", sha256.Sum256([]byte("x"))), Size: 1, Kernel: n.x.Kernel}
	return &v1.SyncSystemsResponse{Source: &v1.SystemSource{}, Extensions: []*v1.Extension{{Name: n.x.Name, Selector: "all", Builds: []*v1.SystemVersion{build}}}}, nil
}

func startDaemonNode(t *testing.T, x *Extension, aliases ...string) *daemonNode {
	testenv.Needs(t, testenv.Root)
	n := &daemonNode{t: t, x: x, kernel: &systems.Kernel{
		Release: x.Kernel, Record: t.TempDir() + "/loaded", DaemonDir: t.TempDir(),
		Devices: func() ([]string, error) { return aliases, nil }, Load: func(string) error { return nil },
	}}
	n.startAgent()
	t.Cleanup(func() {
		n.stop()
		n.kill("sh")
	})
	return n
}

func (n *daemonNode) startAgent() {
	n.cache = systems.New(systems.Config{
		Dir: n.kernel.DaemonDir + "/files", Leader: n, Kernel: n.kernel, TimeScale: 0.5, Log: slog.New(slog.NewTextHandler(n.t.Output(), nil)),
		Rate: func() int64 { return 0 }, EnsureSpace: func(int64) error { return nil }, InUse: func() []*v1.SystemVersion { return nil },
		Download: func(_ context.Context, _ string, _ int64, w io.Writer) error {
			_, err := io.WriteString(w, "x")
			return err
		},
		Mount: func(string, *v1.SystemVersion) (systems.Mount, error) { return n, nil }, OnDaemonReady: func() {},
		OpenDaemonPorts: func(ports []uint16) error {
			n.openPorts.Store(&ports)
			return nil
		},
	})
	ctx, cancel := context.WithCancel(n.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { n.cache.Run(ctx) })
	n.stop = func() {
		cancel()
		wg.Wait()
	}
}

// processes returns the processes with a name whose root directory is the extension.
func (n *daemonNode) processes(name string) (pids []int) {
	root, err := os.Stat(n.x.Dir)
	check(n.t, err)
	dirs, err := filepath.Glob("/proc/[0-9]*")
	check(n.t, err)
	for _, dir := range dirs {
		if info, err := os.Stat(dir + "/root"); err != nil || !os.SameFile(info, root) {
			continue
		}
		if comm, err := os.ReadFile(dir + "/comm"); err == nil && string(comm) == name+"\n" {
			pid, err := strconv.Atoi(filepath.Base(dir))
			check(n.t, err)
			pids = append(pids, pid)
		}
	}
	return pids
}

func (n *daemonNode) kill(name string) {
	for _, pid := range n.processes(name) {
		if err := syscall.Kill(pid, syscall.SIGKILL); err != syscall.ESRCH {
			check(n.t, err)
		}
	}
}

func (n *daemonNode) await(what string, condition func() error) {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.t.Context(), time.Minute)
	defer cancel()
	wait.For(ctx, n.t, what, condition)
}

func (n *daemonNode) awaitHealth(want string) {
	n.t.Helper()
	n.await("the node's health", func() error {
		if mounts, got := n.cache.MountedDigests(), fmt.Sprint(n.cache.Check()); len(mounts) == 0 || !regexp.MustCompile(want).MatchString(got) {
			return fmt.Errorf("got %s, want %s", got, want)
		}
		return nil
	})
}

// awaitNew waits until exactly one process has a name, and that process is not old.
func (n *daemonNode) awaitNew(name string, old int) (pid int) {
	n.t.Helper()
	n.await("a new "+name, func() error {
		pids := n.processes(name)
		if len(pids) != 1 || pids[0] == old {
			return fmt.Errorf("the processes are %d", pids)
		}
		pid = pids[0]
		return nil
	})
	return pid
}

const healthy = `^<nil>$`

func TestDaemonSurvivesTheAgent(t *testing.T) {
	x, err := BuildExtension(t.Context(), extensionOptions(t, "testdata/daemons/steady.yaml"))
	check(t, err)
	n := startDaemonNode(t, x)
	n.awaitHealth(healthy)
	first := n.awaitNew("sleep", 0)
	n.stop()
	n.startAgent()
	n.awaitHealth(healthy)
	if got := n.processes("sleep"); !slices.Equal(got, []int{first}) {
		t.Errorf("after an agent restart the daemons are %d, want %d", got, first)
	}

	t.Log("the adopted daemon is restarted")
	n.kill("sleep")
	n.awaitNew("sleep", first)
	n.awaitHealth(healthy)

	t.Log("a daemon that died without an agent does not count as ready")
	n.stop()
	n.kill("sleep")
	check(t, os.Remove(x.Dir+"/bin/grep"))
	n.startAgent()
	n.awaitHealth(`^extension steady: daemon confined: .*exit status 1: failed`)
}

func TestFailingDaemon(t *testing.T) {
	x, err := BuildExtension(t.Context(), extensionOptions(t, "testdata/daemons/broken.yaml"))
	check(t, err)
	startDaemonNode(t, x).awaitHealth(`^extension broken: daemon fabric: keeps failing: exit status 3: no switch answers CapPrm: 0+200000$`)
}

func TestDaemonWithNetwork(t *testing.T) {
	x, err := BuildExtension(t.Context(), extensionOptions(t, "testdata/daemons/networked.yaml"))
	check(t, err)
	n := startDaemonNode(t, x)
	n.awaitHealth(healthy)
	theirs, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", n.awaitNew("sleep", 0)))
	check(t, err)
	ours, err := os.Readlink("/proc/thread-self/ns/net")
	check(t, err)
	if ports := n.openPorts.Load(); theirs != ours || ports == nil || !slices.Equal(*ports, []uint16{1191}) {
		t.Errorf("the daemon has the network %s and the ports %v, want %s and 1191", theirs, ports, ours)
	}
}
