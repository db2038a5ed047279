package lifecycle

import (
	"cmp"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/slicechan"
)

// countUse adds a region's CPUs to the current usage of the run's user, or subtracts them if sign is -1. A region
// counts from its placement until its last slice has exited. The usage record stores the number of CPUs in use, so
// usage accumulates even for a streaming run that has not ended.
func (a *runAttempts) countUse(region int, sign int64) error {
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil || spec.Terms == nil || a.hooks.Directory.HalfLife == nil {
		return err
	}
	key := model.UsePrefix + spec.Herd + "/" + spec.Terms.User
	halfLife, halfLifeErr := a.hooks.Directory.HalfLife(a.tx)
	u, _, err := barn.Get[scheduler.Usage](a.tx, key)
	if err := cmp.Or(halfLifeErr, err); err != nil {
		return err
	}
	u = u.AdvancedTo(a.now.Unix(), halfLife)
	if spec.Terms.Pipeline {
		u.MilliCPU += sign * spec.Needs(region).MilliCPU
	} else {
		u.CPUs += sign * spec.Terms.CPUs
		ended, err := a.accountedEnd(&model.SliceState{})
		if err != nil {
			return err
		}
		if sign < 0 && ended.Before(a.now) {
			excess := scheduler.Usage{At: ended.Unix(), CPUs: spec.Terms.CPUs}.AdvancedTo(a.now.Unix(), halfLife)
			u.Seconds = max(0, u.Seconds-excess.Seconds)
		}
	}
	return barn.Put(a.tx, key, u)
}

// stopCharging stops charging a slice to its budgets, as of the time at which it ended.
func (a *runAttempts) stopCharging(slice string, p *model.Placed, ended time.Time) error {
	if p.Started == 0 { // The slice had no placement of its own, or its run has no Terms.
		return nil
	}
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return err
	}
	if err := model.Charge(a.tx, a.now, spec, slice, p, -1); err != nil || ended.Equal(a.now) {
		return err
	}
	return model.Refund(a.tx, ended, a.now, spec, slice, p)
}

// EndedSlice is an attempt of a pipeline's slice that has released its resources.
type EndedSlice struct {
	Spec       *model.Spec
	Name, Node string
	Placed     model.Placed
	Exit       *model.Exit
	Preempted  bool
	Now        time.Time
}

// reportSliceEnded passes a finished attempt to Hooks.SliceEnded.
func (a *runAttempts) reportSliceEnded(name string, s model.SliceState, p model.Placed) error {
	if p.Since == 0 || a.hooks.SliceEnded == nil {
		return nil
	}
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return err
	}
	preempted := s.Stop == model.StopReclaimed || s.Role != slicechan.RoleWorker && a.st.Regions[s.Region].Preempted
	return a.hooks.SliceEnded(a.tx, &EndedSlice{spec, name, s.Node, p, s.Exit, preempted, a.now})
}
