package agent

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/runink/runink/agent/daemons"
	"github.com/runink/runink/agent/systems"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/slice/keeper"
)

// failingTasks lists the node's auxiliary tasks that are currently failing.
func (a *Agent) failingTasks() []string {
	return slices.Concat(a.cfg.Failing(), a.jobs.Mounts().Failing, a.gpuMonitor.Failing())
}

// showHealth reports to the console which systems (job root file systems) and extensions are mounted. If the node is
// unhealthy, it also reports why.
func (a *Agent) showHealth(healthErr error) {
	if a.cfg.OnHealth == nil {
		return
	}
	m := a.jobs.Mounts()
	s := nodecfg.Status{State: nodecfg.StateReady, Message: strings.Join(m.Failing, "; "), Detail: map[string]string{
		nodecfg.DetailSystems: strings.Join(m.Systems, ","), nodecfg.DetailExtensions: strings.Join(slices.Sorted(maps.Keys(m.Extensions)), ","),
	}}
	maps.DeleteFunc(s.Detail, func(_, names string) bool { return names == "" })
	if errors.Is(healthErr, systems.ErrLoading) || errors.Is(healthErr, daemons.ErrStarting) {
		s.State, s.Message = nodecfg.StateWaiting, healthErr.Error()
	} else if healthErr != nil {
		s.State, s.Message = nodecfg.StateFailed, healthErr.Error()
	}
	a.cfg.OnHealth(s)
}

// verityNotEnforced is the NotEnforced entry of a node that has systems but no dm-verity.
const verityNotEnforced = "systems: the kernel has no device mapper, so a system is verified when it is fetched but not when it is read"

// cpusetNotEnforced is the NotEnforced entry of a node that cannot confine jobs to their cores.
const cpusetNotEnforced = "cores of jobs: the keeper's cgroup has no cpuset controller, so a job starts on its own cores but can leave them"

// checkHealth queries the keeper and runs the other health checks. It returns the keeper's capabilities if the
// keeper responded.
func (a *Agent) checkHealth(ctx context.Context) (*keeper.Capabilities, error) {
	caps, err := a.cfg.Keeper.Capabilities(ctx)
	if err != nil {
		return nil, err
	}
	return caps, cmp.Or(a.cfg.Health(), a.checkSuperseded(), a.checkDisk(), a.hardware.Err(), a.jobs.Health(), a.gpus.Err(), a.gpuMonitor.Err())
}

// notEnforced asks each component which guarantees it does not enforce on this node, and combines the lists.
func (a *Agent) notEnforced(caps *keeper.Capabilities) []string {
	all := slices.Concat(caps.NotEnforced, a.cfg.Network.NotEnforced(), a.cfg.NotEnforced())
	if a.jobs.UnverifiedSystems() {
		all = append(all, verityNotEnforced)
	}
	if a.hardware.NoErrorCounters() {
		all = append(all, nodecfg.NoEDACPrefix+"the kernel has no EDAC driver for this machine's memory controller")
	}
	if caps.Unconfined && a.cfg.Jobs.Enabled() {
		all = append(all, cpusetNotEnforced)
	}
	return all
}
