package apiserver

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/retention"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/controlplane/schedules"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/services"
	"github.com/runink/runink/controlplane/services/jobs"
	"github.com/runink/runink/controlplane/services/llm"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/errs"
)

// PipelineOptions change what Pipelines does; the zero value is what a node uses.
type PipelineOptions struct {
	Timing runs.Timing   // of leases; optional, runs.DefaultTiming of the node's time scale
	Clock  runs.Clock    // of leases; optional, for tests
	Grace  time.Duration // before unreferenced blobs are collected; optional
	// OneNode: the cluster is this node alone, for development (runs.Config.OneNode).
	OneNode bool
}

// Pipelines returns the extension that runs pipelines: runs, agents, artifacts, lineage and
// the state of nodes. One value serves one server.
func Pipelines(o PipelineOptions) Extension {
	p := &pipelines{o: o, added: serviceSet{defs: services.All()}}
	return Extension{
		Commands: p.commands,
		HerdInUse: func(tx *barn.Tx, herd string) []string {
			return slices.Concat(lifecycle.HerdInUse(tx, herd), schedules.HerdInUse(tx, herd), p.added.herdInUse(tx, herd))
		},
		HerdRuns: p.hooks().HerdRuns,
		HerdDeleted: func(tx *barn.Tx, m barn.Meta, herd string) error {
			if tx.StateVersion() >= 3 {
				lifecycle.HerdDeleted(tx, herd)
				if err := artifacts.Disown(tx, herd); err != nil {
					return err
				}
			}
			return cmp.Or(governance.ForgetHerd(tx, herd), p.added.herdDeleted(tx, m, herd))
		},
		NodeRemoved: lifecycle.NodeRemoved,
		NodeGone:    p.hooks().NodeGone,
		KeepNodes:   func(backup *barn.Tx, now barn.View) error { return lifecycle.KeepNodes(backup, now) },
		HerdUsed: func(v barn.View, herd string) (*v1.Resources, error) {
			u, err := model.HerdUsed(v, herd)
			return u.API(), err
		},
		Services: p.services,
		Nodes:    func(h *Host) NodeState { return &nodeStateService{h: h, p: p} },
		Lead: func(ctx context.Context, h *Host, _ barn.Leadership) error {
			if err := p.start(h); err != nil {
				return err
			}
			g, ctx := errgroup.WithContext(ctx)
			g.Go(func() error { return p.runs.Lead(ctx) })
			g.Go(func() error { return p.schedules.Lead(ctx) })
			g.Go(func() error { p.added.lead(ctx, h); return nil })
			g.Go(func() error { return p.runs.Retain(ctx, oldestLineage) })
			g.Go(func() error { return p.blobs.Collect(ctx) })
			return g.Wait()
		},
		Run: func(ctx context.Context, h *Host) error {
			if err := p.start(h); err != nil {
				return err
			}
			g, ctx := errgroup.WithContext(ctx)
			g.Go(func() error { return p.runs.Run(ctx) })
			g.Go(func() error { return p.blobs.Run(ctx) })
			return g.Wait()
		},
	}
}

// pipelines is what the services of this extension share on one replica.
type pipelines struct {
	o PipelineOptions

	mu        sync.Mutex
	runs      *runs.Manager
	schedules *schedules.Manager
	added     serviceSet
	blobs     *artifacts.Store
}

// start makes the stores the first time it is called.
func (p *pipelines) start(h *Host) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.runs != nil {
		return nil
	}
	blobs, err := artifacts.New(artifacts.Config{
		Dir: h.BlobDir, Node: h.Node, Barn: h.Barn, Members: h.ControlNodes, Peer: h.Peer,
		Grace: p.o.Grace, TimeScale: h.TimeScale, Log: h.Log,
	})
	if err != nil {
		return err
	}
	p.blobs, h.Blobs = blobs, blobs
	p.runs = runs.New(runs.Config{
		Barn: h.Barn, Blobs: blobs, Directory: directory(), Lineage: lineageOf, HerdKey: h.Secrets.HerdKey,
		Timing: p.o.Timing, TimeScale: h.TimeScale, OneNode: p.o.OneNode, Clock: p.o.Clock, Log: h.Log,
		Node: h.Node, ClockConfirmed: h.ClockConfirmed, ClusterTime: h.ClusterTime,
		Authorities: h.issuer.generation,
	})
	p.schedules = schedules.New(schedules.Config{Barn: h.Barn, Runs: p.runs, May: mayStillRun, Log: h.Log})
	p.added.start(h, p.runs)
	return nil
}

func oldestLineage(r model.Reader, before time.Time, limit int) ([]string, error) {
	return governance.Oldest(r, before, limit)
}

func (p *pipelines) commands(reg *barn.Registry) {
	artifacts.Register(reg)
	retention.Register(reg)
	control := lifecycle.Register(reg, p.hooks())
	schedules.Register(reg, schedules.Hooks{HerdExists: identity.HerdExists})
	p.added.commands(reg, control)
}

func (p *pipelines) hooks() lifecycle.Hooks {
	return lifecycle.Hooks{
		Directory: directory(),
		Committed: func(tx *barn.Tx, _ barn.Meta, record json.RawMessage) error {
			var r governance.Record
			if err := json.Unmarshal(record, &r); err != nil {
				return errs.E(errs.Corrupt, "decode lineage", "%w", err)
			}
			return governance.Store(tx, r)
		},
		Stored:   p.added.runCommitted,
		Failed:   p.added.runFailed,
		Measured: p.added.runMeasured,
		Program:  p.added.programChanged,
		Forget:   governance.Forget,
	}
}

func (p *pipelines) services(h *Host, r grpc.ServiceRegistrar) error {
	if err := p.start(h); err != nil {
		return err
	}
	v1.RegisterRunServiceServer(r, &runService{h: h, p: p})
	v1.RegisterScheduleServiceServer(r, &scheduleService{h: h, m: p.schedules, p: p})
	p.added.register(r)
	v1.RegisterAgentServiceServer(r, &agentService{h: h, p: p})
	v1.RegisterArtifactServiceServer(r, &artifactService{h: h, p: p, copies: newMaskedCopies()})
	v1.RegisterGovernanceServiceServer(r, &governanceService{h: h, p: p})
	v1.RegisterSchedulerServiceServer(r, &schedulerService{p: p})
	return nil
}

// directory lets package runs read the tables of packages that it may not know.
func directory() model.Directory {
	member := func(n identity.Node) model.Member {
		return model.Member{
			Name: n.Name, Role: n.Role, Worker: n.Worker(), Prefix: n.Prefix, WireGuard: n.WireGuard,
			Addresses: n.Addresses, Fingerprint: n.Key, Joined: n.Joined,
		}
	}
	return model.Directory{
		Node: func(r model.Reader, name string) (model.Member, bool, error) {
			n, ok, err := identity.ReadNode(r, name)
			return member(n), ok, err
		},
		Nodes: func(r model.Reader) ([]model.Member, error) {
			all, err := identity.Nodes(r)
			out := make([]model.Member, len(all))
			for i, n := range all {
				out[i] = member(n)
			}
			return out, err
		},
		Herd: func(r model.Reader, name string) (scheduler.Resources, bool, error) {
			h, ok, err := identity.ReadHerd(r, name)
			return scheduler.ResourcesOf(h.Quota()), ok, err
		},
		Masks:  func(r model.Reader, herd string) bool { return identity.Masks(r, herd) },
		Egress: func(r model.Reader, herd string) (egress.Rules, error) { return identity.Egress(r, herd) },
		Secret: func(r model.Reader, herd, path string) (int, bool, error) { return secrets.Size(r, herd, path) },

		Providers: llm.Admit,

		Allowance: site.Allowance, Policy: jobs.Policy, PolicyKeys: site.Prefix,
	}
}
