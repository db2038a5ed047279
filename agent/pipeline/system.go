package pipeline

import (
	"context"
	"slices"
	"strings"

	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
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

// assignSystem gives the slice the directories of a system, unless v is nil. Call it after assignGPUs.
func (t pipelineSlice) assignSystem(ctx context.Context, v *apiv1.SystemVersion, ls *keeper.LaunchSpec) (err error) {
	if v == nil {
		return nil
	}
	if ls.System, err = t.runner.Systems.UseSystem(ctx, t.Attempt, v); err != nil {
		return errs.E(errs.Unavailable, "node "+t.node.Name(), "%w", err)
	}
	ls.Kind = ls.Kind.WithSystem()
	ls.Limits.Pids, ls.Limits.TmpBytes = systemPids, ls.Limits.Memory
	ls.Env = slices.DeleteFunc(ls.Env, func(entry string) bool { return strings.HasPrefix(entry, "PATH=") })
	ls.Env = append(ls.Env, "PATH=/bundle/bin:/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin", "LANG=C.UTF-8", "USER=runink")
	return nil
}

// Release implements workload.Workload.
func (t pipelineSlice) Release() { t.runner.Systems.ReleaseSystem(t.Attempt) }
