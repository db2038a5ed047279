package agent

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/runink/runink/agent/systems"
	"github.com/runink/runink/internal/nodecfg"
)

func (a *Agent) mounts() systems.Mounted {
	if a.systems == nil {
		return systems.Mounted{}
	}
	return a.systems.Mounted()
}

func (a *Agent) extensionRoots() []string { return a.mounts().Roots }

// failing is what the node was told to do beside its work, and does not do.
func (a *Agent) failing() []string { return slices.Concat(a.cfg.Failing(), a.mounts().Failing) }

// showHealth tells the console why the node takes no work, and what it has mounted.
func (a *Agent) showHealth(trouble error) {
	if a.cfg.OnHealth == nil {
		return
	}
	m := a.mounts()
	s := nodecfg.Status{State: nodecfg.StateReady, Message: strings.Join(m.Failing, "; "), Detail: map[string]string{
		nodecfg.DetailSystems: strings.Join(m.Systems, ","), nodecfg.DetailExtensions: strings.Join(slices.Sorted(maps.Keys(m.Extensions)), ","),
	}}
	maps.DeleteFunc(s.Detail, func(_, names string) bool { return names == "" })
	if errors.Is(trouble, systems.ErrLoading) {
		s.State, s.Message = nodecfg.StateWaiting, trouble.Error()
	} else if trouble != nil {
		s.State, s.Message = nodecfg.StateFailed, trouble.Error()
	}
	a.cfg.OnHealth(s)
}
