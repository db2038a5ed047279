package keeper

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/slice/cgroup"
	"github.com/runink/runink/slice/sandbox"
)

// Config configures a keeper.
type Config struct {
	Socket     string // path of the listening socket, created with mode 0600
	StateDir   string // tmpfs directory for slice records; created if missing
	CgroupRoot string // cgroup v2 directory for the herds, below the mount point

	// Unenforced lets the keeper run on a node that cannot enforce all isolation guarantees. If it is false, New
	// fails on such a node and lists the missing guarantees.
	Unenforced bool

	// Watchdog indicates that a supervisor kills all slices if the keeper dies, and reboots the machine if the
	// keeper exits with ExitFenced. The supervisor is the appliance's PID 1 or a similar parent.
	Watchdog bool
	// WatchdogLock is the lock file of a watchdog that runs as a separate systemd unit on this host (see package
	// fence). The unit can stop and start at any time, so New does not require it to be running. Capabilities
	// reports an isolation gap while the lock is not held. If WatchdogLock is empty, there is no watchdog unit and
	// only Watchdog applies.
	WatchdogLock string
	// DeadlineFile is the file from which the watchdog reads the deadline. If it is empty, no file is written.
	DeadlineFile string

	// SharedDisk is a directory on the disk that slices share with the node's own processes. Slices get a lower I/O
	// priority on that disk. Set SharedDisk only if Runink owns the whole machine. If it is empty, I/O priorities
	// are not changed.
	SharedDisk string

	// FenceGrace is how long the deadman waits for killed slices to exit (K in the fencing protocol).
	FenceGrace time.Duration
	// SetupTimeout limits how long the setup of one sandbox may take.
	SetupTimeout time.Duration

	// ParkFor is how long a parked (prebuilt) sandbox waits for a launch. 0 disables parking.
	ParkFor time.Duration

	Log *slog.Logger
}

// ErrFenced is returned by Run if a process is still alive FenceGrace after the deadman killed it. The keeper
// process must then exit with ExitFenced.
var ErrFenced = errors.New("a slice is still alive after the deadline and cannot be killed")

// Keeper is the keeper server. Create one with New, then call Run.
type Keeper struct {
	cfg         Config
	log         *slog.Logger
	instanceID  string
	notEnforced []string

	tree         *cgroup.Tree // nil if cgroup v2 is unavailable
	perSliceUIDs bool         // each slice gets its own uid
	launcher     *sandbox.Launcher
	deadman      *deadman
	records      recordStore

	// mu guards the fields below. The deadman needs this lock, so never block while holding it.
	mu         sync.Mutex
	slices     map[string]*slice
	minEpochs  map[sliceKey]uint64 // for each slice, the lowest epoch that may still be launched
	ids        *idPool
	edges      map[edgeKey]*heldEdge
	parked     map[sandboxShape]*parkedSandbox
	lastLaunch map[sandboxShape]time.Time // when each shape was last launched

	watchers sync.WaitGroup // one goroutine per process
}

type sliceKey struct{ run, slice string }

// New prepares a keeper. It detects what the node can enforce, removes the cgroups of a previous keeper, and marks
// that keeper's running slices as lost.
func New(ctx context.Context, cfg Config) (*Keeper, error) {
	const op = "start keeper"
	support, err := detectSupport(cfg)
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	tree := support.tree
	if len(support.missing) > 0 && !cfg.Unenforced {
		return nil, errs.E(errs.Unavailable, op, "this node cannot enforce: %s", joinMessages(gapMessages(support.missing))).
			WithHint("fix what is missing, or start the keeper with --unenforced to run without it")
	}
	if err := os.MkdirAll(cfg.StateDir, 0o700); err != nil {
		return nil, errs.E(errs.Unavailable, op, "%w", err)
	}
	k := &Keeper{
		cfg: cfg, log: cfg.Log, instanceID: rand.Text(), notEnforced: gapMessages(support.missing), tree: tree, perSliceUIDs: support.perSliceUIDs,
		records: recordStore{dir: cfg.StateDir},
		slices:  map[string]*slice{}, minEpochs: map[sliceKey]uint64{},
		ids: newIDPool(firstID, maxSlices), edges: map[edgeKey]*heldEdge{},
		parked: map[sandboxShape]*parkedSandbox{}, lastLaunch: map[sandboxShape]time.Time{},
	}
	if tree != nil {
		sweep, cancel := context.WithTimeout(ctx, cfg.FenceGrace)
		err := tree.Sweep(sweep)
		cancel()
		if err != nil {
			return nil, errs.E(errs.Internal, op, "%w", err).
				WithHint("reboot the machine; a process left by a previous keeper cannot be killed")
		}
	}
	if tree != nil && cfg.SharedDisk != "" {
		if err := tree.LowerDiskPriority(cfg.SharedDisk); err != nil {
			// The call also fails on a node without a state disk, where the failure is harmless.
			cfg.Log.Warn("cannot lower the disk priority of slices, so they have an equal share of the disk", "err", err)
		}
	}
	if err := k.recoverRecords(); err != nil {
		return nil, errs.Wrap(op, err)
	}
	if k.deadman, err = newDeadman(cfg.DeadlineFile); err != nil {
		return nil, errs.E(errs.Internal, op, "%w", err)
	}
	if k.launcher, err = sandbox.NewLauncher(); err != nil {
		return nil, errs.E(errs.Internal, op, "%w", err)
	}
	return k, nil
}

// Run serves requests until ctx is done, then kills all slices and returns nil. It returns ErrFenced if a slice
// cannot be killed. Call it at most once.
func (k *Keeper) Run(ctx context.Context) error {
	ln, err := listen(k.cfg.Socket)
	if err != nil {
		return errs.E(errs.Unavailable, "start keeper", "%w", err)
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := k.runDeadman(ctx); err != nil {
			stop(err)
		}
	})
	wg.Go(func() { k.serve(ctx, ln) })
	k.log.Info("keeper ready", "socket", k.cfg.Socket, "not_enforced", k.notEnforced)

	<-ctx.Done()
	_ = ln.Close()
	if cause := context.Cause(ctx); errors.Is(cause, ErrFenced) {
		// Skip the shutdown, which would wait forever for the unkillable process.
		return cause
	}
	wg.Wait()
	return k.shutdown()
}

// shutdown kills all slices. Their records stay, so that the next keeper reports them.
func (k *Keeper) shutdown() error {
	k.dropParked()
	for _, s := range k.allSlices() {
		k.kill(s, ReasonLost, "the keeper was stopped")
	}
	done := make(chan struct{})
	go func() { k.watchers.Wait(); close(done) }()
	select {
	case <-done:
	case <-time.After(k.cfg.FenceGrace):
		if slices.ContainsFunc(k.allSlices(), func(s *slice) bool { return s.spec.Fence.Exclusive() && !k.hasStopped(s) }) {
			return ErrFenced
		}
		return errs.E(errs.Timeout, "stop keeper", "a slice has not exited yet")
	}
	for _, s := range k.allSlices() {
		s.closeStreams()
	}
	k.launcher.Close()
	k.deadman.close()
	return nil
}

// currentGaps returns the isolation gaps found at startup. It adds a gap if the watchdog unit is not currently
// running.
func (k *Keeper) currentGaps() []string {
	if k.cfg.WatchdogLock == "" {
		return k.notEnforced
	}
	gap := checkWatchdogUnit(k.cfg.WatchdogLock)
	if gap == nil {
		return k.notEnforced
	}
	return append(slices.Clip(k.notEnforced), gap.Message)
}

// allSlices returns a snapshot of all slices, including those that are being launched.
func (k *Keeper) allSlices() []*slice {
	k.mu.Lock()
	defer k.mu.Unlock()
	out := make([]*slice, 0, len(k.slices))
	for _, s := range k.slices {
		out = append(out, s)
	}
	return out
}

// lookup returns the slice with the given ID, even if it is still being launched, or nil.
func (k *Keeper) lookup(id string) *slice {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.slices[id]
}

// findLaunched returns the slice with the given ID. If the slice is being launched, findLaunched waits for the
// outcome. Without the wait, an agent that restarted during the launch would get "not found", conclude that the
// slice was never launched, and launch it again.
func (k *Keeper) findLaunched(ctx context.Context, id string) (*slice, error) {
	s := k.lookup(id)
	if s != nil {
		select {
		case <-s.built:
		case <-ctx.Done():
			return nil, errs.E(errs.Timeout, "", "slice %s is still being launched", id)
		}
	}
	if s == nil || k.lookup(id) != s {
		return nil, sliceNotFound(id)
	}
	return s, nil
}

func sliceNotFound(id string) error {
	return errs.E(errs.NotFound, "", "slice %s not found", id).WithField("id")
}

// listen creates the socket under a temporary name and then renames it, so that the final path is only ever
// accessible to the keeper's own user.
func listen(path string) (*net.UnixListener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	tmpPath := path + ".new"
	if err := os.Remove(tmpPath); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	ln, err := net.ListenUnix("unixpacket", &net.UnixAddr{Name: tmpPath, Net: "unixpacket"})
	if err != nil {
		return nil, err
	}
	ln.SetUnlinkOnClose(false) // the socket is renamed below, and the next keeper removes a stale socket
	err = os.Chmod(tmpPath, 0o600)
	if err == nil {
		err = os.Rename(tmpPath, path)
	}
	if err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	return ln, nil
}

// peerAllowed returns an error unless the peer is root or the keeper's own user. The socket's mode already keeps
// other users out; this check also covers a leaked descriptor.
func peerAllowed(c *net.UnixConn) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	var cred *unix.Ucred
	var cerr error
	if err := raw.Control(func(fd uintptr) {
		cred, cerr = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	}); err != nil {
		return err
	}
	if cerr != nil {
		return cerr
	}
	if cred.Uid != 0 && int(cred.Uid) != os.Geteuid() {
		return fmt.Errorf("uid %d is not allowed to connect to the keeper", cred.Uid)
	}
	return nil
}
