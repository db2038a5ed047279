package devnode

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/slurm/job"
)

// Command is the command line argument that runs this binary as a dev node's init process. The argument after it is
// passed to Main.
const Command = "dev-node"

// Config is the configuration that the foreground process passes to the dev node's init process.
type Config struct {
	Dir     string // existing directory that holds the logs and the state
	Discard bool   // remove Dir on exit
	Binary  string // path of this binary
	Engine  string // path of the built-in engine; the network engine must be in the same directory
	Node    nodecfg.Config
	// OwnUser is the uid that the cluster uses for the user who started the dev node. If it is 0, that user cannot
	// run jobs.
	OwnUser uint32
}

// Subdirectories of Config.Dir.
const (
	logDir   = "log"
	stateDir = "state"
	// JobsDir contains the socket for Slurm's commands.
	JobsDir = "jobs"
)

// File descriptors that the dev node's init process inherits in addition to stdin, stdout and stderr.
const (
	lifelineFD = 3 // a pipe that is never written; EOF means that the foreground process has exited
	listenerFD = 4 // a TCP listener on the host, through which users reach the API
	lockFD     = 5 // the lock on the directory, held until both processes have exited
	relayFD    = 6 // used to ask the foreground process to open outbound connections
)

// event is a message from the dev node's init process to the foreground process. Each event is one line of JSON on
// standard output.
type event struct {
	Fingerprint string `json:"fingerprint,omitempty"` // the server is waiting to be bootstrapped
	Damage      string `json:"damage,omitempty"`      // the server is waiting to be recovered
	Ready       bool   `json:"ready,omitempty"`       // the agent, and therefore the node, is ready
	Failed      string `json:"failed,omitempty"`      // why the dev node is exiting unexpectedly
	Left        string `json:"left,omitempty"`        // what could not be cleaned up
}

// droppedCaps are the capabilities that none of the dev node's processes have. They would allow the node to set the
// host's clock, load kernel modules or reboot the host.
var droppedCaps = [...]uintptr{unix.CAP_SYS_TIME, unix.CAP_SYS_MODULE, unix.CAP_SYS_BOOT, unix.CAP_SYS_RAWIO}

// Main runs as the init process of a new PID namespace and returns its exit status.
func Main(ctx context.Context, arg string) int {
	var cfg Config
	if err := json.Unmarshal([]byte(arg), &cfg); err != nil {
		fmt.Fprintln(os.Stderr, "dev node:", err)
		return 2
	}
	t := &initProcess{cfg: cfg, out: json.NewEncoder(os.Stdout)}
	code := 0
	if err := t.run(ctx); err != nil {
		t.emit(event{Failed: err.Error()})
		code = 1
	}
	var cleanupErr error
	if t.cgroup != "" {
		cleanupErr = removeCgroup(t.cgroup)
	}
	if cfg.Discard {
		cleanupErr = errors.Join(cleanupErr, os.RemoveAll(cfg.Dir))
	}
	if cleanupErr != nil {
		t.emit(event{Left: cleanupErr.Error()})
		code = 1
	}
	return code
}

type initProcess struct {
	cfg    Config
	cgroup string // directory of the dev node's cgroup; empty until it is known

	mu  sync.Mutex
	out *json.Encoder
}

// emit sends an event to the foreground process. Errors are ignored: if the foreground process has exited, the dev
// node reads EOF on lifelineFD and stops.
func (t *initProcess) emit(e event) {
	t.mu.Lock()
	defer t.mu.Unlock()
	_ = t.out.Encode(e)
}

func (t *initProcess) run(ctx context.Context) error {
	// Capabilities are per thread, and child processes inherit them from the thread that starts them. The thread is
	// never unlocked, so that no other goroutine runs on it without the dropped capabilities.
	runtime.LockOSThread()
	for _, c := range droppedCaps {
		if err := unix.Prctl(unix.PR_CAPBSET_DROP, c, 0, 0, 0); err != nil {
			return fmt.Errorf("drop capability %d: %w", c, err)
		}
	}
	if err := t.prepare(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	defer wg.Wait()
	unix.CloseOnExec(lockFD)
	unix.CloseOnExec(relayFD)
	// Go polls only non-blocking descriptors, and Close can interrupt a read only on a polled descriptor.
	if err := unix.SetNonblock(lifelineFD, true); err != nil {
		return fmt.Errorf("lifeline: %w", err)
	}
	lifeline := os.NewFile(lifelineFD, "lifeline")
	wg.Go(func() {
		_, _ = io.Copy(io.Discard, lifeline) // returns when either end of the pipe is closed
		cancel(errOrphan)
	})
	defer lifeline.Close()
	stopForward, err := forward(&wg, listenerFD, net.JoinHostPort("127.0.0.1", strconv.Itoa(nodecfg.PortAPI)))
	if err != nil {
		return err
	}
	defer stopForward()

	wg.Go(func() { t.watchStatus(ctx) })
	cancel(supervise(ctx, t.components(), filepath.Join(t.cfg.Dir, logDir)))
	if err := context.Cause(ctx); !errors.Is(err, context.Canceled) && !errors.Is(err, errOrphan) {
		return err
	}
	return nil
}

// errOrphan means that the foreground process has exited, for example on Ctrl-C.
var errOrphan = errors.New("the foreground process has exited")

// prepare sets up the dev node's mounts and network.
func (t *initProcess) prepare() error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	const safe = unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC
	if err := unix.Mount("proc", "/proc", "proc", safe, ""); err != nil {
		return fmt.Errorf("mount /proc for the node: %w", err)
	}
	if err := unix.Mount("tmpfs", "/run", "tmpfs", safe, "mode=0755"); err != nil {
		return fmt.Errorf("mount /run for the node: %w", err)
	}
	sockets := filepath.Dir(job.Socket)
	if err := errors.Join(os.Mkdir(sockets, 0o755), unix.Mount(filepath.Join(t.cfg.Dir, JobsDir), sockets, "", unix.MS_BIND, "")); err != nil {
		return fmt.Errorf("share the job socket: %w", err)
	}
	mount, err := cgroupMount()
	if err == nil && mount == "" {
		mount, err = mountCgroup()
	}
	if err != nil {
		return err
	}
	if mount != "" {
		t.cgroup = filepath.Join(mount, cgroupName(t.cfg.Dir))
	}
	lo, err := netlink.LinkByName("lo")
	if err == nil {
		err = netlink.LinkSetUp(lo)
	}
	if err != nil {
		return fmt.Errorf("bring up the node's loopback interface: %w", err)
	}
	// On an appliance, PID 1 and netd write these files.
	if err := nodecfg.Save(nodecfg.ConfigFile, t.cfg.Node); err != nil {
		return err
	}
	return nodecfg.SaveNet(nodecfg.NetFile, nodecfg.NetState{Ready: true, Addresses: []nodecfg.NetAddress{
		{Interface: "lo", Address: netip.MustParsePrefix("127.0.0.1/8"), Source: "static"},
	}})
}

// herdsName is the subdirectory of the dev node's cgroup that contains the herds.
const herdsName = "herds"

// cgroupMount returns the mount point of cgroup v2, or "" if it is not mounted.
func cgroupMount() (string, error) {
	f, err := os.Open("/proc/self/mounts")
	if err != nil {
		return "", err
	}
	defer f.Close()
	sc := bufio.NewScanner(f)
	for sc.Scan() {
		if w := strings.Fields(sc.Text()); len(w) > 2 && w[2] == "cgroup2" {
			return w[1], nil
		}
	}
	return "", sc.Err()
}

// mountCgroup mounts cgroup v2 in the dev node's mount namespace, on a host that does not have it mounted. Even
// without controllers, cgroup v2 is useful because it can kill all processes of a slice. mountCgroup returns "" if
// the mount is not allowed. The keeper then reports the missing feature, and kills a slice by killing the init
// process of the slice's PID namespace.
func mountCgroup() (string, error) {
	dir := "/run/cgroup"
	if err := os.Mkdir(dir, 0o755); err != nil {
		return "", err
	}
	switch err := unix.Mount("cgroup2", dir, "cgroup2", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); {
	case err == nil:
		return dir, nil
	case errors.Is(err, unix.EPERM), errors.Is(err, unix.ENODEV), errors.Is(err, unix.EBUSY):
		return "", nil
	default:
		return "", fmt.Errorf("mount cgroup v2: %w", err)
	}
}

// components returns the node's processes in the order in which PID 1 starts them.
func (t *initProcess) components() []*component {
	n, state := t.cfg.Node, filepath.Join(t.cfg.Dir, stateDir)
	herds := nodecfg.CgroupHerds
	if t.cgroup != "" {
		herds = filepath.Join(t.cgroup, herdsName)
	}
	inStateDir := func(path string) string { return state + strings.TrimPrefix(path, nodecfg.StateDir) }
	return []*component{
		{name: "keeper", argv: []string{t.cfg.Binary, "keeper", "--unenforced", "--watchdog=false", "--cgroup-root", herds}},
		{name: "server", restarts: true, argv: []string{
			t.cfg.Binary, "server", "--cluster", n.Cluster, "--node", n.Node, "--role", string(n.Role), "--ca", n.CA,
			"--operator", n.Operator, "--state-dir", state, "--advertise", "127.0.0.1", "--one-node",
		}},
		{name: "agent", restarts: true, argv: []string{
			t.cfg.Binary, "agent", "--unenforced", "--node-dir", inStateDir(nodecfg.NodeDir), "--dir", inStateDir(nodecfg.AgentDir), "--engine", t.cfg.Engine,
			"--jobs", "--host-system", "--own-user", fmt.Sprint(t.cfg.OwnUser), "--settings", state,
		}, relay: os.NewFile(relayFD, "relay")},
	}
}

// statusInterval is how often the components' status files are polled.
const statusInterval = 20 * time.Millisecond

// watchStatus polls the components' status files. It emits a Fingerprint event when the server is waiting to be
// bootstrapped, and a Ready event when the agent is ready.
func (t *initProcess) watchStatus(ctx context.Context) {
	tick := time.NewTicker(statusInterval)
	defer tick.Stop()
	waiting, ready := false, false
	for !ready {
		if s, err := nodecfg.ReadStatus(nodecfg.StatusDir, "server"); err == nil && !waiting {
			switch {
			case s.State == nodecfg.StateWaiting:
				waiting = true
				t.emit(event{Fingerprint: s.Detail[nodecfg.DetailFingerprint]})
			case s.Detail[nodecfg.DetailCluster] == nodecfg.ClusterDamaged:
				waiting = true
				t.emit(event{Damage: s.Message})
			}
		}
		if s, err := nodecfg.ReadStatus(nodecfg.StatusDir, "agent"); err == nil && s.State == nodecfg.StateReady {
			ready = true
			t.emit(event{Ready: true})
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}
