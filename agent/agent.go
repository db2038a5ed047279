package agent

import (
	"context"
	"errors"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/runink/runink/agent/cache"
	"github.com/runink/runink/agent/direct"
	"github.com/runink/runink/agent/hardware"
	"github.com/runink/runink/agent/job"
	"github.com/runink/runink/agent/pipeline"
	"github.com/runink/runink/agent/statedisk"
	"github.com/runink/runink/agent/telemetry"
	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/node/nodeclock"
	"github.com/runink/runink/internal/node/restart"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slicechan"
)

// Agent runs slices on behalf of the control plane. Create it with New, then call Run once.
type Agent struct {
	cfg        Config
	node       workload.Node
	processID  string
	reporter   *reporter
	blobs      blobClient
	knownBlobs knownBlobs
	restarts   restart.Orders
	peers      peerTable
	diskFault  atomic.Pointer[diskFault] // the latest; see refuse
	savedPeers []byte                    // the contents of peersFile
	connected  atomic.Pointer[time.Time] // when the open session first renewed the lease; nil without one

	purgeWanted atomic.Uint64 // the latest DesiredState.purge
	purgeDue    chan struct{} // capacity 1

	cache     *cache.Cache
	hardware  *hardware.Checks
	gpus      *hardware.GPUs
	logs      *telemetry.Logs
	metrics   *telemetry.Metrics
	jobs      *job.Runner
	pipelines *pipeline.Runner
	direct    *direct.Router

	gpuMonitor *hardware.GPUMonitor

	// runCtx is Run's context. Attempts use runCtx rather than a session's context, because slices outlive the
	// session that assigned them.
	runCtx context.Context

	mu       sync.Mutex
	attempts map[string]*attempt
	wg       sync.WaitGroup
}

// New creates an agent and opens the state directory, which may hold a previous agent's attempts, cache and logs.
func New(cfg Config) (*Agent, error) {
	if cfg.TimeScale <= 0 {
		cfg.TimeScale = 1
	}
	if cfg.Machine == nil {
		cfg.Machine = RealMachine{cfg.Dir}
	}
	if cfg.OnState == nil {
		cfg.OnState = func(string, string) {}
	}
	if cfg.Stuck == nil {
		cfg.Stuck = dumpAndExit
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
	if err := discardPreviousBoot(cfg.Dir, cfg.Machine); err != nil {
		return nil, err
	}
	a := &Agent{cfg: cfg, processID: slicechan.NewAgentID(), reporter: newReporter(), attempts: map[string]*attempt{}, purgeDue: make(chan struct{}, 1)}
	if err := a.openComponents(); err != nil {
		return nil, err
	}
	return a, nil
}

// openComponents creates the parts of the agent that live in other packages.
func (a *Agent) openComponents() (err error) {
	cfg, machine := &a.cfg, a.cfg.Machine.Files()
	a.node = node{a}
	a.blobs.node = a.node
	a.restarts = restart.Orders{Programs: cfg.Programs, Fetch: a.fetchRelease, TimeScale: cfg.TimeScale, Log: cfg.Log}
	a.hardware = hardware.NewChecks(machine)
	a.openGPUs(machine)
	a.jobs, err = job.New(cfg.Jobs, a.node, job.Deps{
		Blobs: &a.blobs, GPUs: a.gpus, Dir: cfg.Dir, ScratchDir: cfg.ScratchDir, Engine: cfg.Engine, Settings: cfg.Settings, Relay: cfg.Relay,
		TimeScale: cfg.TimeScale, Log: cfg.Log, Jobs: a.batchJobs, ListSlices: cfg.Keeper.List, GPUUsage: a.gpuMonitor.Usage,
		Address: func() string { return firstAddress(cfg.Addresses()) },
	})
	if err != nil {
		return err
	}
	if cfg.runsJobs() {
		a.gpus.Scan()
	}
	if a.cache, err = cache.New(filepath.Join(cfg.Dir, "cache"), cfg.Engine, a.bundlesInUse, cfg.Log); err != nil {
		return err
	}
	a.logs = telemetry.NewLogs(telemetry.LogsConfig{Node: a.node, Dir: cfg.Dir, Attempts: liveLogs{a}, Relay: cfg.Relay, Log: cfg.Log})
	a.metrics = &telemetry.Metrics{
		Node: a.node, Dir: cfg.Dir, Keeper: cfg.Keeper, Logs: a.logs, Log: cfg.Log,
		Status: a.reporter.status, DialServer: cfg.DialServer, Certificates: cfg.Certificates, GPUs: a.gpuMonitor.Gauges,
	}
	a.direct = direct.New(direct.Config{TLS: cfg.Jobs.Peers, NodeOf: a.peers.nodeOf, TimeScale: cfg.TimeScale, Log: cfg.Log})
	a.pipelines = &pipeline.Runner{
		Node: a.node, Blobs: &a.blobs, Cache: a.cache, GPUs: a.gpus, Systems: a.jobs, Metrics: a.metrics, Relay: cfg.Relay,
		ScratchDir: cfg.ScratchDir, HostSystem: cfg.HostSystem, TimeScale: cfg.TimeScale, Log: cfg.Log,
	}
	return nil
}

// Jobs returns the node's batch job runner. If jobs are enabled, the caller runs its Serve and ReportUsage methods
// alongside Run.
func (a *Agent) Jobs() *job.Runner { return a.jobs }

// Run runs the agent until ctx is done. Slices keep running after it returns, and the next agent adopts them.
func (a *Agent) Run(ctx context.Context) error {
	defer a.wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	a.runCtx = ctx
	if err := a.waitKeeper(ctx); err != nil {
		return err
	}
	if err := a.restorePeers(); err != nil {
		a.cfg.Log.Warn("cannot restore the list of peers", "err", err)
	}
	if err := a.recover(ctx); err != nil {
		return err
	}
	a.wg.Go(func() { a.cache.RemoveLeftovers(ctx) }) // after recovery, which is urgent because the running slices' lease is expiring
	a.wg.Go(func() { a.logs.Store(ctx) })
	a.wg.Go(func() { a.logs.Forward(ctx) })
	a.wg.Go(func() { a.purgeLoop(ctx) })
	a.wg.Go(func() { a.watchDisk(ctx, statedisk.Stat) })
	a.jobs.Start(ctx)
	if a.cfg.runsJobs() {
		a.wg.Go(func() { a.hardware.Watch(ctx, a.cfg.TimeScale.Apply(job.HealthInterval)) })
		a.wg.Go(func() { a.gpuMonitor.Run(ctx) })
	}
	return a.maintainSession(ctx)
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
		if err := retry.Sleep(ctx, a.cfg.TimeScale.Apply(100*time.Millisecond)); err != nil {
			return err
		}
	}
}

func (a *Agent) newAttempt(id, dir string) *attempt {
	return &attempt{a: a, id: id, dir: dir, log: a.cfg.Log.With("slice", id), done: make(chan struct{}), confirmed: make(chan struct{})}
}

// start opens the attempt's logs and starts its goroutine. The attempt must be registered with the reporter before
// start returns, because the leader treats any attempt missing from the next Hello as dead and replaces it.
func (a *Agent) start(t *attempt, assignment *apiv1.SliceAssignment, phase string) error {
	t.bundle, t.hasRemoteEdge, t.address = assignment.BundleDigest, workload.HasRemotePeers(assignment, a.cfg.Node), assignment.Address
	t.planSlices = workload.PlanSlices(assignment)
	if err := t.openLogs(assignment.Herd); err != nil {
		return err
	}
	t.herd, t.gpus = assignment.Herd, assignment.Gpus
	t.hasSecrets = len(assignment.Secrets) > 0
	if workload.SharesTasks(assignment) && assignment.HoldsParts {
		t.streamable = assignment.Outputs
	}
	t.fence = fencePolicy(assignment)
	if assignment.Job {
		t.reserveRecord()
	}
	t.work = a.newWorkload(t, assignment)
	t.work.UpdateAssignment(assignment)
	if assignment.IdleMilliCpu > 0 {
		t.idleCPU = make(chan int64, 1)
	}
	t.setIdleCPU(assignment)
	ctx, cancel := context.WithCancel(a.runCtx)
	t.cancel = cancel
	a.mu.Lock()
	a.attempts[t.id] = t
	a.mu.Unlock()
	t.Report(phase, "")
	a.wg.Go(func() { t.run(ctx, assignment) })
	return nil
}

// reconcile starts and stops attempts so that the node matches the leader's desired state.
func (a *Agent) reconcile(ctx context.Context, d *apiv1.DesiredState) error {
	if err := a.applyPeers(d); err != nil {
		return err
	}
	want := map[string]*apiv1.SliceAssignment{}
	for _, assignment := range d.Slices {
		want[idOf(assignment.Key)] = assignment
	}
	for _, t := range a.unfinishedAttempts(func(t *attempt) bool { return want[t.id] == nil }) {
		t.drop(ctx, "no longer assigned to this node")
	}
	for id, assignment := range want {
		a.mu.Lock()
		t := a.attempts[id]
		a.mu.Unlock()
		if t != nil {
			if err := t.setPeers(assignment); err != nil {
				return err
			}
			t.work.UpdateAssignment(assignment)
			t.confirm()
			t.setIdleCPU(assignment)
			continue
		}
		if a.reporter.status(id) != nil { // It was refused, and its exit may be on its way to the leader.
			continue
		}
		if err := a.startAssignment(id, assignment); err != nil {
			a.refuse(assignment.Key, err)
		}
	}
	return nil
}

// unfinishedAttempts returns the selected attempts whose exit has not been reported.
func (a *Agent) unfinishedAttempts(selected func(*attempt) bool) (all []*attempt) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, t := range a.attempts {
		if selected(t) && !t.finished() {
			all = append(all, t)
		}
	}
	return all
}

func (a *Agent) attemptDir(id string) string {
	return filepath.Join(a.cfg.Dir, "attempts", url.PathEscape(id))
}

// startAssignment saves a new assignment to disk and starts its attempt.
func (a *Agent) startAssignment(id string, assignment *apiv1.SliceAssignment) error {
	b, err := protojson.Marshal(assignment)
	if err != nil {
		return err
	}
	t := a.newAttempt(id, a.attemptDir(id))
	switch err := os.Mkdir(t.dir, 0o700); {
	case err == nil:
		t.createdHere = true
	case !errors.Is(err, os.ErrExist):
		return err
	}
	t.rec.Assignment, t.rec.Peers = b, workload.PeersOf(assignment)
	if err := t.save(); err != nil {
		return err
	}
	t.log.Info("slice assigned", "herd", assignment.Herd)
	t.confirm()
	return a.start(t, assignment, "preparing")
}

// forgetAll removes the finished attempts whose exits the leader has recorded. It returns n such that the attempts
// of keys[:n] have all been removed. The leader does not need to send those keys again.
func (a *Agent) forgetAll(ctx context.Context, keys []*apiv1.SliceKey) (removed int) {
	allRemoved := true
	for i, k := range keys {
		id := idOf(k)
		attemptRemoved, err := a.forget(ctx, id)
		if err != nil && ctx.Err() == nil {
			a.cfg.Log.Error("failed to clean up finished slice; will retry", "slice", id, "err", err)
		}
		allRemoved = allRemoved && attemptRemoved
		if allRemoved {
			removed = i + 1
		}
	}
	return removed
}

// forget removes a finished attempt whose exit the leader has recorded, and reports whether the attempt is gone. The
// attempt's logs are kept, subject to the node's size limit for logs.
func (a *Agent) forget(ctx context.Context, id string) (gone bool, err error) {
	a.mu.Lock()
	t := a.attempts[id]
	a.mu.Unlock()
	if t == nil { // a refused slice, or a duplicate acknowledgement
		a.reporter.forget(id)
		return true, os.RemoveAll(a.attemptDir(id))
	}
	if !t.finished() {
		return false, nil // acknowledged before we reported the exit: the leader has given up on the attempt
	}
	if err := a.cfg.Keeper.Ack(ctx, id); err != nil {
		return false, err
	}
	if t.hasRemoteEdge {
		addr, err := netip.ParseAddr(t.address)
		if err != nil {
			return false, err
		}
		if err := a.cfg.Network.RemoveSlice(addr); err != nil {
			return false, err
		}
	}
	if err := a.logs.StartForwarding(t.logs); err != nil {
		return false, err
	}
	t.mu.Lock()
	t.dropping = true // prevents drop from writing to the directory
	t.mu.Unlock()
	if err := os.RemoveAll(t.dir); err != nil {
		return false, err
	}
	// The attempt is still registered, so a failure here causes all of forget to be retried.
	if err := a.logs.Retain(t.logs); err != nil {
		return false, err
	}
	a.mu.Lock()
	delete(a.attempts, id)
	a.mu.Unlock()
	a.reporter.forget(id)
	a.cache.EvictIfOverLimit()
	return true, nil
}

// bundlesInUse returns the hex digests of the bundles that attempts are using.
func (a *Agent) bundlesInUse() map[string]bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	out := map[string]bool{}
	for _, t := range a.attempts {
		if name, err := cache.DigestHex(t.bundle); err == nil {
			out[name] = true
		}
	}
	return out
}
