package apiserver

import (
	"time"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/cluster"
	"github.com/runink/runink/controlplane/services/jobs"
	"github.com/runink/runink/controlplane/services/lineage"
	"github.com/runink/runink/controlplane/services/llm"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/trust/seal"
)

// commands returns a registry of all the commands that Barn applies.
func commands(serviceSet service.Set) *barn.Registry {
	reg := &barn.Registry{}
	reg.GuardAuditRecords("identity.", "secrets.", "tokens.", "site.", "jobs.enter", "forgetting.record", "retention.", "barn.", "configuration.")
	hooks := runHooks(serviceSet)
	serviceSet.Commands(reg, lifecycle.Register(reg, hooks))
	cluster.RegisterRecovery(reg, serviceSet, hooks.RemoveLostNode)
	identity.Register(reg, identity.Options{
		HerdInUse:   []func(*barn.Tx, string) []string{serviceSet.HerdInUse},
		HerdRuns:    hooks.HerdRuns,
		HerdDeleted: []func(*barn.Tx, barn.Meta, string) error{serviceSet.HerdDeleted},
		NodeRemoved: []func(*barn.Tx, string) error{lifecycle.NodeRemoved},
		Sealed:      []identity.SealedFunc{secretsSealed},
	})
	secrets.Register(reg, secrets.Options{
		HerdExists: func(tx *barn.Tx, herd string) bool { return herd == secrets.Cluster || identity.HerdExists(tx, herd) },
		MaySeal:    func(tx *barn.Tx, box seal.Box) error { return identity.CheckSealingKey(tx, box) },
	})
	return reg
}

func runHooks(serviceSet service.Set) lifecycle.Hooks {
	return lifecycle.Hooks{
		Directory:   directory(),
		Committed:   lineage.Store,
		Stored:      serviceSet.RunCommitted,
		Failed:      serviceSet.RunFailed,
		Measured:    serviceSet.RunMeasured,
		Program:     serviceSet.ProgramChanged,
		SliceEnded:  serviceSet.SliceEnded,
		JobsDecided: serviceSet.JobsDecided,
		Forget:      governance.Forget,
	}
}

// openStores creates this replica's blob store and run manager, on which the services depend.
func (s *server) openStores() (err error) {
	h := s.host
	blobs := artifacts.Config{
		Dir: s.o.BlobDir, Node: h.Node, Barn: h.Barn, Members: h.Peers.Members, Voters: h.Peers.Voters, Peer: h.Peers.Conn, Leader: h.Peers.LeaderConn,
		TimeScale: h.TimeScale, Log: h.Log,
		Keys: func(v barn.View) ([]byte, error) {
			keys, _, err := h.Secrets.ClusterSecret(v, artifacts.KeysPath)
			return keys, err
		},
	}
	if s.o.TuneBlobs != nil {
		s.o.TuneBlobs(&blobs)
	}
	if h.Blobs, err = artifacts.New(blobs); err != nil {
		return err
	}
	s.runs = runs.New(runs.Config{
		Barn: h.Barn, Blobs: h.Blobs, Directory: directory(), Lineage: lineage.Record, HerdKey: h.Secrets.HerdKey,
		Timing: s.o.Leases, TimeScale: h.TimeScale, OneNode: s.o.OneNode, Log: h.Log,
		Node: h.Node, ClockConfirmed: s.o.ClockConfirmed, ClusterTime: s.o.ClusterTime,
		CAGeneration: h.Issuer.Generation, ControlNodes: h.Peers.ControlAddresses,
	})
	return nil
}

func secretsSealed(r barn.Reader, kek string) string { return secrets.Sealed(r, kek) }

func oldestLineage(r barn.Reader, before time.Time, limit int) ([]string, error) {
	return governance.Oldest(r, before, limit)
}

// directory gives package runs read access to the tables of other packages, which runs must not import.
func directory() model.Directory {
	member := func(n identity.Node) model.Member {
		return model.Member{
			Name: n.Name, Role: n.Role, Worker: n.Worker(), Prefix: n.Prefix, WireGuard: n.WireGuard,
			Addresses: n.Addresses, Fingerprint: n.Key, Joined: n.Joined,
		}
	}
	return model.Directory{
		Node: func(r barn.Reader, name string) (model.Member, bool, error) {
			n, ok, err := identity.ReadNode(r, name)
			return member(n), ok, err
		},
		Nodes: func(r barn.Reader) ([]model.Member, error) {
			all, err := identity.Nodes(r)
			return slicesx.Map(all, member), err
		},
		Herd: func(r barn.Reader, name string) (scheduler.Resources, bool, error) {
			h, ok, err := identity.ReadHerd(r, name)
			return scheduler.ResourcesOf(h.Quota()), ok, err
		},
		Masks:  func(r barn.Reader, herd string) bool { return identity.RequiresMasking(r, herd) },
		Egress: func(r barn.Reader, herd string) (egress.Rules, error) { return identity.Egress(r, herd) },
		Secret: func(r barn.Reader, s *model.Spec, path string) (int, bool, error) {
			return secrets.Size(r, s.Herd, path, secrets.Use{Pipeline: s.Name, Owner: s.Owner})
		},

		Providers: llm.Admit, System: site.SystemForPipelines,

		User: site.AccountingName, QOS: site.QOSOfHerd, Job: jobs.Progress, HalfLife: site.HalfLife, Allowance: site.Allowance, Outage: site.Outage, Policy: site.Policy, PolicyKeys: site.Prefix,
	}
}
