package pipeline

import (
	"context"
	"slices"
	"strings"

	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/slice/keeper"
)

// Systems provides the node's systems (root file systems).
type Systems interface {
	// UseSystem waits until a version is mounted, and returns its directory.
	UseSystem(ctx context.Context, user workload.Attempt, v *apiv1.SystemVersion) (root string, err error)
	// ReleaseSystem ends an attempt's use of its system, if it has one.
	ReleaseSystem(user workload.Attempt)
}

// systemPids is the limit on the processes and threads of a slice with a system. Libraries start many threads.
const systemPids = 2048

// assignSystem gives the slice of an external step its system and its Python packages. v is nil if the run has pinned no
// system for the slice. Call it after assignGPUs.
func (t pipelineSlice) assignSystem(ctx context.Context, v *apiv1.SystemVersion, ls *keeper.LaunchSpec) error {
	if v == nil && !t.runner.HostSystem {
		return nil
	}
	p, err := t.runner.Cache.ReadPlan(t.bundle, t.planSlice)
	if err != nil || p.External == nil || !p.External.NeedsSystem() {
		return err
	}
	if err := t.addPackages(ctx, p.External.Packages, ls.Bundle); err != nil {
		return err
	}
	if v == nil {
		err = useHostSystem(ctx, p.External, ls)
	} else if ls.System, err = t.runner.Systems.UseSystem(ctx, t.Attempt, v); err != nil {
		err = errs.E(errs.Unavailable, "node "+t.node.Name(), "%w", err)
	}
	if err != nil {
		return err
	}
	ls.Kind = ls.Kind.WithSystem()
	ls.Limits.Pids, ls.Limits.TmpBytes = systemPids, ls.Limits.Memory
	ls.Env = slices.DeleteFunc(ls.Env, func(entry string) bool { return strings.HasPrefix(entry, "PATH=") })
	ls.Env = append(ls.Env, "PATH=/bundle/bin:/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin", "LANG=C.UTF-8", "USER=runink")
	return nil
}

func (t pipelineSlice) addPackages(ctx context.Context, p *plan.Packages, bundle string) error {
	if p == nil {
		return nil
	}
	t.Report("preparing", "fetching the packages of "+p.Dir)
	if err := t.roomFor(p.Dir, 2*p.Size); err != nil { // The cache has both the archive and its files.
		return err
	}
	return t.runner.Cache.AddPackages(ctx, bundle, p.Digest, t.fetch)
}

// Release implements workload.Workload.
func (t pipelineSlice) Release() { t.runner.Systems.ReleaseSystem(t.Attempt) }
