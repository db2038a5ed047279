package lifecycle

import (
	"cmp"
	"time"

	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
)

// countUse adds the CPUs of a region to what the run's user holds, or subtracts them if sign is -1. A
// region counts from its placement until its last slice has ended. The record holds a rate, so work that never ends
// counts too.
func (a *attempts) countUse(region int, sign int64) error {
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil || spec.Terms == nil || a.hooks.Directory.HalfLife == nil {
		return err
	}
	key := model.UsePrefix + spec.Herd + "/" + spec.Terms.User
	halfLife, halfLifeErr := a.hooks.Directory.HalfLife(a.tx)
	u, _, err := model.Get[scheduler.Usage](a.tx, key)
	if err := cmp.Or(halfLifeErr, err); err != nil {
		return err
	}
	if u = u.Advanced(a.now.Unix(), halfLife); spec.Terms.Pipeline {
		u.MilliCPU += sign * spec.Needs(region).MilliCPU
	} else {
		u.CPUs += sign * spec.Terms.CPUs
	}
	return model.Put(a.tx, key, u)
}

// EndedSlice is an attempt of a pipeline's slice that has given its place back.
type EndedSlice struct {
	Spec       *model.Spec
	Name, Node string
	Placed     model.Placed
	Exit       *model.Exit
	Preempted  bool
	Now        time.Time
}

// account tells Hooks.SliceEnded of an attempt that has ended.
func (a *attempts) account(name string, s model.SliceState, p model.Placed) error {
	if p.Since == 0 || a.hooks.SliceEnded == nil {
		return nil
	}
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return err
	}
	return a.hooks.SliceEnded(a.tx, &EndedSlice{spec, name, s.Node, p, s.Exit, a.st.Regions[s.Region].Preempted, a.now})
}
