package agent

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/runink/runink/agent/ports"
	"github.com/runink/runink/agent/systems"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/nodeclock"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/internal/system"
	"github.com/runink/runink/netpol"
	"github.com/runink/runink/slice/keeper"
	"github.com/runink/runink/slice/volume"
)

// Network is what the agent needs of the node's network: package netpol on a node.
type Network interface {
	// Adopt makes these slices, which an earlier agent left, the only ones with an opening.
	Adopt([]netpol.Slice) error
	AddSlice(netpol.Slice) error
	RemoveSlice(netip.Addr) error
	// SetPeers makes the WireGuard device know exactly these peers.
	SetPeers([]*apiv1.Peer) error
	// PublicKey is the device's key, which the control plane tells the peers.
	PublicKey() []byte
	// NotEnforced lists, one sentence each, the promises of the network this node does not keep.
	NotEnforced() []string
}

// Config is what an agent is told at start.
type Config struct {
	Node      string
	Dir       string // nodecfg.AgentDir
	Engine    string // stock engine binary, for bundles without one of their own
	Prefix    netip.Prefix
	TimeScale float64
	Version   string
	Image     string          // image digest
	Addresses func() []string // the node's own, without port

	Keeper  *keeper.Client
	Network Network
	// API reaches the leader: an apiclient.Client with the node's certificate.
	API grpc.ClientConnInterface
	// DialServer connects to the server on this node, for its metrics; nil on a worker.
	DialServer func() (*grpc.ClientConn, error)
	// Certificates says when the certificates that the node depends on expire, by a name for metrics; optional.
	Certificates func() (map[string]time.Time, error)
	// NotEnforced adds to what keeper and network say of themselves, one sentence each, what
	// this machine does not keep; optional. What it says may change.
	NotEnforced func() []string
	// Failing says what of what this node was told to do beside its work it does not, one sentence
	// each; optional. What it says may change.
	Failing func() []string
	// Programs replaces the node's own programs, or the image on its disk; nil where nothing can.
	Programs Programs
	// Relay makes connections to the outside, where this node's network has none; optional.
	Relay *egress.Relay
	// Jobs says that the node is an ordinary host, which can run batch jobs on its own folders.
	Jobs bool
	// OwnUser, on a developer's machine, is the recorded uid that stands for the user who runs the node; 0: none.
	OwnUser uint32
	// Systems is the folder below which the node mounts systems for batch jobs, where everybody may enter; empty: it has none.
	Systems string
	// Signer is the fingerprint of the key that must have signed systems and extensions; empty: none.
	Signer string
	// Kernel takes extensions; nil on a host.
	Kernel *systems.Kernel
	// Hooks says that the node runs the programs of systems as root. Whoever writes one controls the node.
	Hooks bool
	// HookGroup is the cgroup in which the hooks of systems run; empty: the agent's.
	HookGroup string
	// OpenPorts opens or closes the ports of users in the node's firewall; it is needed where the node runs jobs.
	OpenPorts func(open bool) error
	// Peers is for connections to other nodes: it fetches systems from them, and carries the connections of users.
	Peers *tls.Config
	// Settings is the folder with a host's list of GPUs and its hooks.
	Settings string
	// ClockConfirmed says whether this node's clock is known to be right; optional.
	ClockConfirmed func() bool
	// OnClusterTime hears the leader's time of day with each acknowledged heartbeat, where the
	// leader tells it; optional.
	OnClusterTime func(nodeclock.Reading)
	// OnAuthorities hears with each acknowledged heartbeat a number that grows when the cluster's authorities change,
	// where the leader tells it; optional.
	OnAuthorities func(generation uint64)
	// OnRefused hears that the leader does not accept this node's certificate; optional.
	OnRefused func()
	// Health adds checks of the node to the agent's own; nil error is healthy.
	Health func() error
	// OnHealth hears the result of the checks before each heartbeat; optional.
	OnHealth func(nodecfg.Status)
	// OnState hears one-line changes for the console: "ready", "no leader: …".
	OnState func(state, message string)
	// Stuck ends a process that can do nothing any more but be started again; optional. It is
	// for tests: the default says what every goroutine was doing, and exits.
	Stuck func(what string)
	Log   *slog.Logger
}

// RunsJobs reports whether the node runs batch jobs of any kind.
func (c *Config) RunsJobs() bool { return c.Jobs || c.Systems != "" }

// Agent runs slices for the control plane. Make one with New, then call Run once.
type Agent struct {
	jobTools jobTools
	roots    jobRoots
	hardware hardware
	nfs      volume.NFS
	exports  exportChecks
	health   healthProgram
	claims   claims
	ports    *ports.Router

	foundGPUs     atomic.Pointer[nodeGPUs]
	searchingGPUs sync.Mutex

	systems      *systems.Cache // nil without Config.Systems
	inUse        sync.Map       // *batchJob to the *apiv1.SystemVersion of its job
	systemHealth sync.Map       // the keys are the *healthProgram of systems
	mounted      sync.Map       // the folders of systems, to when they were mounted

	cfg       Config
	processID string
	reporter  *reporter
	cache     *cache
	shelf     shelf
	held      heldBlobs
	objects   objectStore
	upgrade   upgrade
	unstored  unstored
	forwarder forwarder
	series    seriesStore

	attendance attendance

	// life is Run's context. Attempts live in it, not in the session that brought them:
	// sessions come and go while slices run.
	life context.Context

	mu       sync.Mutex
	attempts map[string]*attempt
	peers    []*apiv1.Peer
	wg       sync.WaitGroup
}

// New prepares an agent and finds what an earlier one left: attempts, cache, logs.
func New(cfg Config) (*Agent, error) {
	if cfg.TimeScale <= 0 {
		cfg.TimeScale = 1
	}
	if cfg.OnState == nil {
		cfg.OnState = func(string, string) {}
	}
	if cfg.Stuck == nil {
		cfg.Stuck = stuck
	}
	if cfg.Failing == nil {
		cfg.Failing = func() []string { return nil }
	}
	if cfg.NotEnforced == nil {
		cfg.NotEnforced = func() []string { return nil }
	}
	if cfg.ClockConfirmed == nil {
		cfg.ClockConfirmed = func() bool { return false }
	}
	if cfg.OnClusterTime == nil {
		cfg.OnClusterTime = func(nodeclock.Reading) {}
	}
	if cfg.OnAuthorities == nil {
		cfg.OnAuthorities = func(uint64) {}
	}
	if cfg.OnRefused == nil {
		cfg.OnRefused = func() {}
	}
	if cfg.Health == nil {
		cfg.Health = func() error { return nil }
	}
	for _, d := range []string{"attempts", "cache"} {
		if err := os.MkdirAll(filepath.Join(cfg.Dir, d), 0o711); err != nil {
			return nil, err
		}
	}
	a := &Agent{
		cfg: cfg, processID: slicechan.NewAgentID(), reporter: newReporter(),
		attempts: map[string]*attempt{}, unstored: unstored{wake: make(chan struct{}, 1)},
		forwarder: forwarder{logs: map[string]*unsent{}, wake: make(chan struct{}, 1)},
		nfs:       volume.NFS{Avoid42: !cfg.Jobs}, // An ordinary host chooses as its mount.nfs does.
	}
	if a.ports = a.newRouter(); cfg.RunsJobs() {
		if err := a.claims.init(); err != nil {
			return nil, err
		}
		a.roots.agentDir, a.roots.unpacking = cfg.Dir, map[string]chan struct{}{}
		a.hardware.machine = os.DirFS("/")
		a.searchGPUs(a.hardware.machine)
		a.health.init(a.hook("", system.Health), a.scaled(healthEvery), a.scaled(healthTimeout))
	}
	if err := forgetFormerBoot(cfg.Dir); err != nil {
		return nil, err
	}
	var err error
	if cfg.Systems != "" {
		if a.systems, err = a.newSystems(); err != nil {
			return nil, err
		}
	}
	if a.cache, err = openCache(filepath.Join(cfg.Dir, "cache"), cfg.Engine, a.bundlesInUse, cfg.Log); err != nil {
		return nil, err
	}
	return a, nil
}

// forgetFormerBoot removes the attempts of an earlier boot. They ended with it, and the
// leader, which learns the new boot id before anything else, has given them up: to go on
// with one would be a second live attempt.
func forgetFormerBoot(dir string) error {
	boot, err := bootID()
	if err != nil {
		return err
	}
	file := filepath.Join(dir, "boot")
	last, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if string(last) == boot {
		return nil
	}
	attempts := filepath.Join(dir, "attempts")
	if err := os.RemoveAll(attempts); err != nil {
		return err
	}
	if err := os.Mkdir(attempts, 0o711); err != nil {
		return err
	}
	return fsx.WriteFileAtomic(file, []byte(boot), 0o600)
}

// Run serves until ctx ends, which leaves slices running for the next agent.
func (a *Agent) Run(ctx context.Context) error {
	defer a.wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	a.life = ctx
	if err := a.waitKeeper(ctx); err != nil {
		return err
	}
	if err := a.recover(ctx); err != nil {
		return err
	}
	a.wg.Go(func() { a.cache.sweep(ctx) }) // not before: the leases of what was recovered run
	a.wg.Go(func() { a.storeLogs(ctx) })
	a.wg.Go(func() { a.forward(ctx, a.dialReceiver) })
	a.wg.Go(func() { a.watchDisk(ctx, spaceOf) })
	if a.systems != nil {
		a.wg.Go(func() { a.systems.Run(ctx) })
		a.wg.Go(func() {
			a.exports.watch(ctx, a.scaled(exportsEvery), a.scaled(exportTimeout), a.systems.Exports, a.nfs.Check)
		})
	}
	if a.cfg.RunsJobs() {
		a.wg.Go(func() { a.health.watch(ctx) })
		a.wg.Go(func() { a.hardware.watch(ctx, a.scaled(healthEvery)) })
		a.wg.Go(func() { a.watchGPUs(ctx, a.hardware.machine) })
		a.wg.Go(func() { a.tendRoots(ctx) })
		a.wg.Go(func() {
			a.ports.ServeHost(ctx, func(err error) {
				if err != nil {
					a.cfg.Log.Warn("the users of this host do not reach the ports of their jobs", "err", err)
				}
			})
		})
	}
	return a.sessions(ctx)
}

// scaled multiplies a timeout by the machine's time scale.
func (a *Agent) scaled(d time.Duration) time.Duration {
	return time.Duration(float64(d) * a.cfg.TimeScale)
}

func (a *Agent) waitKeeper(ctx context.Context) error {
	for first := true; ; first = false {
		_, err := a.cfg.Keeper.Capabilities(ctx)
		if err == nil {
			return nil
		}
		if first {
			a.cfg.OnState("waiting", "for the keeper: "+err.Error())
		}
		if err := sleep(ctx, a.scaled(100*time.Millisecond)); err != nil {
			return err
		}
	}
}

// recover goes on with the attempts an earlier agent left; those that it had not launched
// wait for the leader to want them still. A record that cannot be read is kept aside and its
// slice killed: it cannot be followed any more.
func (a *Agent) recover(ctx context.Context) error {
	root := filepath.Join(a.cfg.Dir, "attempts")
	entries, err := os.ReadDir(root)
	if err != nil {
		return err
	}
	held, err := a.heldSlices(ctx)
	if err != nil {
		return err
	}
	var open []netpol.Slice
	var recovered []recoveredAttempt
	for _, e := range entries {
		id, err := url.PathUnescape(e.Name())
		if err != nil {
			return fmt.Errorf("attempts folder: %w", err)
		}
		if _, _, _, err := parseKey(id); err != nil {
			return fmt.Errorf("attempts folder: %w", err)
		}
		dir := filepath.Join(root, e.Name())
		t := a.newAttempt(id, dir)
		err = t.load()
		if errors.Is(err, os.ErrNotExist) {
			// Made before its record: nothing was launched.
			if err := os.RemoveAll(dir); err != nil {
				return err
			}
			continue
		}
		if errors.Is(err, errs.Corrupt) {
			a.cfg.Log.Error("attempt record is damaged; its slice is killed", "slice", id, "err", err)
			if kerr := a.cfg.Keeper.Kill(ctx, id, "record damaged"); kerr != nil && !errors.Is(kerr, errs.NotFound) {
				return kerr
			}
			t.saved, t.savedTo = record{}, 0 // it is written anew
			t.rec = record{Exit: &keeper.Exit{Reason: keeper.ReasonFailed, Code: -1, Detail: "record damaged: " + err.Error(), Ended: time.Now()}}
		} else if err != nil {
			return err
		}
		as := &apiv1.SliceAssignment{}
		if t.rec.Assignment != nil {
			if as, err = t.assignment(); err != nil {
				return err
			}
		}
		if p, ok, err := t.network(as); err != nil {
			return err
		} else if ok {
			open = append(open, t.policy(as, p))
		}
		recovered = append(recovered, recoveredAttempt{t, as})
	}
	if err := a.cfg.Network.Adopt(open); err != nil {
		return err
	}
	for _, r := range recovered {
		phase := "preparing"
		if held[r.t.id] || r.t.rec.Exit != nil {
			phase = "running"
		}
		if err := a.start(r.t, r.as, phase); err != nil {
			return err
		}
	}
	return nil
}

type recoveredAttempt struct {
	t  *attempt
	as *apiv1.SliceAssignment
}

func (a *Agent) newAttempt(id, dir string) *attempt {
	t := &attempt{a: a, id: id, dir: dir, log: a.cfg.Log.With("slice", id), done: make(chan struct{}), wanted: make(chan struct{})}
	t.work = pipelineSlice{t}
	return t
}

// start opens the attempt's logs and runs its goroutine. It is known to the next Hello when
// this returns: what a Hello leaves out, the leader takes for dead, and replaces.
func (a *Agent) start(t *attempt, as *apiv1.SliceAssignment, phase string) error {
	if err := t.openLogs(as.Herd); err != nil {
		return err
	}
	t.bundle, t.leaves, t.address = as.BundleDigest, leavesNode(as, a.cfg.Node), as.Address
	t.hasGPUs = len(as.Gpus) > 0
	if as.Job {
		t.work = newBatchJob(t, as)
	} else if as.Stream {
		t.work = newStreamSlice(t, as)
	}
	t.work.change(as)
	if as.IdleMilliCpu > 0 {
		t.idleCPU = make(chan int64, 1)
	}
	t.wantIdleCPU(as)
	ctx, cancel := context.WithCancel(a.life)
	t.cancel = cancel
	a.mu.Lock()
	a.attempts[t.id] = t
	a.mu.Unlock()
	t.report(phase, "")
	a.wg.Go(func() { t.run(ctx, as) })
	return nil
}

// reconcile makes the node run what the leader wants.
func (a *Agent) reconcile(ctx context.Context, d *apiv1.DesiredState) error {
	if err := a.cfg.Network.SetPeers(d.Peers); err != nil {
		return err
	}
	if a.cfg.RunsJobs() {
		a.ports.SetNodes(append(slices.Clip(d.Peers), &apiv1.Peer{Node: a.cfg.Node, Addresses: a.cfg.Addresses(), Prefix: a.cfg.Prefix.String(), SubmitHost: d.SubmitHost}))
	}
	want := map[string]*apiv1.SliceAssignment{}
	for _, as := range d.Slices {
		want[keeper.Key(as.Key.Run, as.Key.Slice, as.Key.Epoch)] = as
	}
	a.mu.Lock()
	a.peers = d.Peers
	var unwanted []*attempt
	for id, t := range a.attempts {
		if want[id] == nil && !t.ended() {
			unwanted = append(unwanted, t)
		}
	}
	a.mu.Unlock()
	for _, t := range unwanted {
		t.drop(ctx, "no longer assigned to this node")
	}
	for id, as := range want {
		a.mu.Lock()
		t := a.attempts[id]
		a.mu.Unlock()
		if t != nil {
			t.work.change(as)
			t.want()
			t.wantIdleCPU(as)
			continue
		}
		if err := a.adopt(id, as); err != nil {
			return err
		}
	}
	return nil
}

// adopt records a new assignment and starts it.
func (a *Agent) adopt(id string, as *apiv1.SliceAssignment) error {
	b, err := protojson.Marshal(as)
	if err != nil {
		return err
	}
	t := a.newAttempt(id, filepath.Join(a.cfg.Dir, "attempts", url.PathEscape(id)))
	switch err := os.Mkdir(t.dir, 0o700); {
	case err == nil:
		t.fresh = true
	case !errors.Is(err, os.ErrExist):
		return err
	}
	t.rec.Assignment = b
	if err := t.save(); err != nil {
		return err
	}
	t.log.Info("slice assigned", "herd", as.Herd)
	t.want()
	return a.start(t, as, "preparing")
}

// forgetAll removes the ended attempts that the leader has recorded, and says of how many of
// the first nothing is left: the leader need not name those again.
func (a *Agent) forgetAll(ctx context.Context, keys []*apiv1.SliceKey) (first int) {
	all := true
	for i, k := range keys {
		id := keeper.Key(k.Run, k.Slice, k.Epoch)
		gone, err := a.forget(ctx, id)
		if err != nil && ctx.Err() == nil {
			a.cfg.Log.Error("something of an ended slice is left; will try again", "slice", id, "err", err)
		}
		if all = all && gone; all {
			first = i + 1
		}
	}
	return first
}

// forget removes an ended attempt whose exit the leader has recorded, and reports whether it
// did. Its logs stay, within their bound.
func (a *Agent) forget(ctx context.Context, id string) (gone bool, err error) {
	a.mu.Lock()
	t := a.attempts[id]
	a.mu.Unlock()
	if t == nil {
		return true, nil // a repeated acknowledgement
	}
	if !t.ended() {
		return false, nil // acknowledged before we reported it: the leader has given it up
	}
	if err := a.cfg.Keeper.Ack(ctx, id); err != nil {
		return false, err
	}
	if t.leaves {
		addr, err := netip.ParseAddr(t.address)
		if err != nil {
			return false, err
		}
		if err := a.cfg.Network.RemoveSlice(addr); err != nil {
			return false, err
		}
	}
	if err := a.forwards(t); err != nil {
		return false, err
	}
	t.mu.Lock()
	t.dropping = true // no drop writes into the folder any more
	t.mu.Unlock()
	if err := os.RemoveAll(t.dir); err != nil {
		return false, err
	}
	// While the attempt is known all of this is tried again.
	if err := a.shelf.put(a, a.logDir(id)); err != nil {
		return false, err
	}
	if !t.silent() {
		a.unstored.add(id)
	}
	a.mu.Lock()
	delete(a.attempts, id)
	a.mu.Unlock()
	a.reporter.forget(id)
	a.cache.unused()
	return true, nil
}

// ended reports whether the attempt's exit is reported: nothing of it goes on.
func (t *attempt) ended() bool {
	select {
	case <-t.done:
		return true
	default:
		return false
	}
}

// bundlesInUse names the bundles of the attempts, by hex digest.
func (a *Agent) bundlesInUse() map[string]bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	out := map[string]bool{}
	for _, t := range a.attempts {
		if name, err := hexOf(t.bundle); err == nil {
			out[name] = true
		}
	}
	return out
}

func (a *Agent) logDir(id string) string {
	return filepath.Join(a.cfg.Dir, "logs", url.PathEscape(id))
}

// parseKey is the inverse of keeper.Key.
func parseKey(id string) (run, slice string, epoch uint64, err error) {
	run, rest, ok1 := strings.Cut(id, "/")
	slice, num, ok2 := strings.Cut(rest, "@")
	epoch, perr := strconv.ParseUint(num, 10, 64)
	if !ok1 || !ok2 || perr != nil || run == "" || slice == "" {
		return "", "", 0, fmt.Errorf("%q is not run/slice@epoch", id)
	}
	return run, slice, epoch, nil
}

// sleep waits d or until ctx ends.
func sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
