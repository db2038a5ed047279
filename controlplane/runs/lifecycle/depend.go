package lifecycle

import (
	"cmp"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/admission"
	"github.com/runink/runink/controlplane/runs/depend"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/job"
)

// block keeps a pipeline that was just recorded from the scheduler until its dependencies hold.
func (h Hooks) block(tx *barn.Tx, s *model.Spec) error {
	party, tally := depend.Party{Run: s.ID}, depend.NewTally(len(s.Dependencies), s.AnyDependency)
	for n, d := range s.Dependencies {
		on, err := admission.ProgressOf(h.Directory, tx, s.Herd, d)
		if err == nil {
			err = party.Add(tx, &tally, n, d, on)
		}
		if err != nil {
			return err
		}
	}
	if err := party.PutTally(tx, tally); err != nil {
		return err
	}
	return followTally(tx, s.Submitted, s.ID)
}

// followTally brings a pipeline's state in line with the tally of its dependencies. It only marks a pipeline that can never
// start. The leader cancels that in an entry of its own, so one entry never ends a whole chain.
func followTally(tx *barn.Tx, now time.Time, run string) error {
	party := depend.Party{Run: run}
	tally, _, tallyErr := party.Tally(tx)
	spec, st, err := model.ReadRun(tx, "decide dependencies", run)
	if err := cmp.Or(tallyErr, err); err != nil {
		return err
	}
	st.Blocked, st.Stranded = !tally.Holds(), !tally.Holds() && !tally.Undecided()
	for i := range st.Regions {
		st.Regions[i].Phase, st.Regions[i].Queued = model.RegionPending, st.Stamp(now)
		if st.Blocked || slices.ContainsFunc(spec.Slices, func(sl model.SliceSpec) bool { return sl.Region == i && len(sl.Listed) > 0 }) {
			st.Regions[i].Phase = model.RegionWaiting
		}
	}
	switch list := job.DependenciesText(spec.Dependencies, spec.AnyDependency); {
	case st.Stranded:
		st.Reason = "its dependency can never be satisfied: " + list
	case st.Blocked:
		st.Reason = "it waits for " + list
	default:
		party.Stop(tx, spec.Dependencies)
		st.Reason, spec.Eligible = "", now
		err = model.Put(tx, model.SpecPrefix+run, spec)
	}
	return cmp.Or(err, model.Put(tx, model.StatePrefix+run, st))
}

// DecideDependencies counts the dependencies on a target that has started or ended, and lets the pipelines go on that this
// decides. It returns the jobs that it decides, and calls no hook.
func DecideDependencies(tx *barn.Tx, now time.Time, target depend.Target, on depend.Progress) (jobs []uint64, err error) {
	decided, err := depend.Decide(tx, target, on)
	for i := 0; err == nil && i < len(decided); i++ {
		if run := decided[i].Run; run != "" {
			err = followTally(tx, now, run)
		} else {
			jobs = append(jobs, decided[i].Job)
		}
	}
	return jobs, err
}

// tellDependents decides the dependencies on a pipeline.
func (h *Hooks) tellDependents(tx *barn.Tx, now time.Time, run string, st *model.State) error {
	if st.Program != nil || st.Phase == model.RunPending {
		return nil
	}
	jobs, err := DecideDependencies(tx, now, depend.Party{Run: run}.Target(), depend.ProgressOf(st))
	if err != nil || len(jobs) == 0 {
		return err
	}
	return h.JobsDecided(tx, now, jobs)
}

// stopWaiting forgets the dependencies of a pipeline that ends before they hold.
func (a *attempts) stopWaiting() error {
	if !a.st.Blocked {
		return nil
	}
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return err
	}
	depend.Party{Run: a.run}.Stop(a.tx, spec.Dependencies)
	a.st.Blocked = false
	return nil
}
