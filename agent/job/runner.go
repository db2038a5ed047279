package job

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"
	"net/http"
	"sync"

	"github.com/runink/runink/agent/hardware"
	"github.com/runink/runink/agent/ports"
	"github.com/runink/runink/agent/systems"
	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/node/system"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/slice/keeper"
	"github.com/runink/runink/slice/volume"
)

// Config holds the settings for batch jobs on a node.
type Config struct {
	// Host indicates that the node is an ordinary host, which can run batch jobs on its own file system.
	Host bool
	// OwnUser is set only on a developer's machine, where it is the registered uid of the user who runs the node. It
	// is 0 elsewhere.
	OwnUser uint32
	// Systems is the directory under which the node mounts systems (root file systems) for batch jobs. All users
	// must be able to traverse the directory. If Systems is empty, the node does not support systems.
	Systems string
	// Signer is the fingerprint of the key that must have signed systems and extensions. If it is empty, no
	// signature is required.
	Signer string
	// Kernel is the kernel that extensions are loaded into. It is nil on an ordinary host.
	Kernel *systems.Kernel
	// Hooks allows the node to run the hooks of systems as root. Anyone who can write such a hook controls the node.
	Hooks bool
	// HookGroup is the cgroup in which the hooks of systems run. If it is empty, they run in the agent's cgroup.
	HookGroup string
	// OpenPorts opens or closes the user ports in the node's firewall. It is required if the node runs jobs.
	OpenPorts func(open bool) error
	// OpenDaemonPorts opens the ports of extensions' daemons. It is required if the node loads extensions.
	OpenDaemonPorts func([]uint16) error
	// Peers is the TLS configuration for connections to other nodes, which are used to fetch systems and to proxy
	// users' connections.
	Peers *tls.Config
	// Simulated is set if the keeper runs jobs as goroutines. The agent then installs no commands for them, and
	// leaves the host's routes and firewall alone.
	Simulated bool
}

// Enabled reports whether the node runs batch jobs, either on the host's file system or on systems.
func (c *Config) Enabled() bool { return c.Host || c.Systems != "" }

// Deps holds a Runner's dependencies on the agent.
type Deps struct {
	Blobs      workload.Blobs
	GPUs       *hardware.GPUs
	Dir        string        // the agent's state directory
	ScratchDir string        // directory on the scratch drives; if empty, scratch disks are in Dir
	Engine     string        // built-in engine binary; the binaries for jobs are next to it
	Settings   string        // directory that holds the host's hooks
	Relay      *egress.Relay // makes outbound connections if the node has no route to the outside; optional
	TimeScale  retry.Scale
	Log        *slog.Logger

	// Address returns the address at which peers reach the node, or "".
	Address func() string
	// Jobs returns the jobs of the agent's current attempts.
	Jobs func() []*Job
	// GPUUsage returns the use of an attempt's GPUs so far, or nil.
	GPUUsage func(id string) *apiv1.GPUUsage
	// ListSlices returns the slices that the keeper has.
	ListSlices func(context.Context) ([]keeper.Slice, error)
}

// Runner holds the state that all batch jobs on a node share. Its methods are safe for concurrent use.
type Runner struct {
	cfg  Config
	node workload.Node
	deps Deps

	jobTools jobTools
	roots    jobRoots
	mounter  volume.Mounter
	scratch  hardware.LatestCheck
	exports  exportChecks
	hostDirs hostDirs
	health   healthProgram
	claims   claims
	ports    *ports.Router

	systems      *systems.Cache // nil if Config.Systems is empty
	jobSystems   sync.Map       // maps each attempt to the *apiv1.SystemVersion that it uses
	systemHealth sync.Map       // set of the *healthProgram values of mounted systems
	mountTimes   sync.Map       // maps each system's mount point to its mount time
}

// New creates a Runner and removes the mounts that a previous agent left behind. It starts no goroutines. If jobs are
// not enabled, the Runner is idle and always healthy.
func New(cfg Config, node workload.Node, deps Deps) (*Runner, error) {
	rn := &Runner{
		cfg: cfg, node: node, deps: deps,
		mounter: volume.Mounter{Avoid42: !cfg.Host}, // On an ordinary host, prefer the same NFS version as the host's mount.nfs.
	}
	rn.ports = rn.newRouter()
	rn.jobTools.ready = cfg.Simulated
	if !cfg.Enabled() {
		return rn, nil
	}
	if err := rn.claims.init(); err != nil {
		return nil, err
	}
	rn.roots.agentDir, rn.roots.unpacking = deps.Dir, map[string]chan struct{}{}
	rn.health.init(rn.hook("", system.Health), node.Scaled(HealthInterval), node.Scaled(healthTimeout))
	if cfg.Systems != "" {
		var err error
		if rn.systems, err = rn.newSystems(); err != nil {
			return nil, err
		}
	}
	return rn, nil
}

// Start starts the background work for jobs, which runs until ctx is done. The node owns the goroutines.
func (rn *Runner) Start(ctx context.Context) {
	if !rn.cfg.Enabled() {
		return
	}
	if rn.systems != nil {
		rn.node.Go(func() { rn.systems.Run(ctx) })
		rn.node.Go(func() {
			rn.exports.watch(ctx, rn.node.Scaled(exportCheckInterval), rn.node.Scaled(exportTimeout), rn.systems.Exports, rn.checkExport)
		})
	}
	if rn.deps.ScratchDir != "" {
		rn.node.Go(func() { rn.watchScratchDrives(ctx) })
	}
	rn.node.Go(func() { rn.health.watch(ctx) })
	rn.node.Go(func() { rn.sweepRootsLoop(ctx) })
	if rn.cfg.Simulated {
		return
	}
	rn.node.Go(func() {
		rn.ports.ServeHost(ctx, func(err error) {
			if err != nil {
				rn.deps.Log.Warn("users on this host cannot reach their jobs' ports", "err", err)
			}
		})
	})
}

// SetNodes replaces the list of the cluster's nodes, which must include this node.
func (rn *Runner) SetNodes(nodes []*apiv1.Peer) { rn.ports.SetNodes(nodes) }

// AddRoutes adds the routes through which other nodes fetch systems and reach the ports of jobs.
func (rn *Runner) AddRoutes(mux *http.ServeMux) {
	if rn.systems != nil {
		mux.Handle(systems.Route, rn.systems)
	}
	if rn.cfg.Enabled() {
		mux.Handle(ports.Route, rn.ports)
	}
}

// RefreshSystems asks the leader which systems the node needs. It does nothing if the node does not support systems.
func (rn *Runner) RefreshSystems(ctx context.Context) error {
	if rn.systems == nil {
		return nil
	}
	return rn.systems.Refresh(ctx)
}

// Health returns an error if the node should accept no new work because of the health program, a system, a file
// server or the scratch drives.
func (rn *Runner) Health() error {
	return cmp.Or(rn.health.err(), rn.checkSystems(), rn.exports.Err(), rn.hostDirs.check(rn.node.Scaled(exportTimeout)), rn.scratch.Err())
}

// UnverifiedSystems reports whether the node has systems but cannot verify their blocks as they are read, because
// the kernel has no dm-verity.
func (rn *Runner) UnverifiedSystems() bool {
	return rn.systems != nil && rn.systems.RequiredBytes() > 0 && !volume.CanVerify()
}
