package lifecycle

import (
	"cmp"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/admission"
	"github.com/runink/runink/controlplane/runs/depend"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job"
)

// blockOnDependencies keeps a newly recorded pipeline from being scheduled until its dependencies are satisfied.
func (h Hooks) blockOnDependencies(tx *barn.Tx, s *model.Spec) error {
	party, tally := depend.Party{Run: s.ID}, depend.NewTally(len(s.Dependencies), s.AnyDependency)
	for n, d := range s.Dependencies {
		progress, err := admission.DependencyProgress(h.Directory, tx, s.Herd, d)
		if err == nil {
			err = party.Add(tx, &tally, n, d, progress)
		}
		if err != nil {
			return err
		}
	}
	if err := party.PutTally(tx, tally); err != nil {
		return err
	}
	return applyTally(tx, s.Submitted, s.ID)
}

// applyTally updates a pipeline's state to match the tally of its dependencies. If they can never be satisfied,
// applyTally marks the pipeline as stranded but does not cancel it. The leader cancels it in a separate entry, so
// that no single entry has to cancel a whole dependency chain.
func applyTally(tx *barn.Tx, now time.Time, run string) error {
	party := depend.Party{Run: run}
	tally, _, tallyErr := party.Tally(tx)
	spec, st, err := model.ReadRun(tx, "decide dependencies", run)
	if err := cmp.Or(tallyErr, err); err != nil {
		return err
	}
	st.Blocked, st.Stranded = !tally.Satisfied(), !tally.Satisfied() && !tally.Undecided()
	var missingTable error
	if !st.Blocked {
		if missingTable = metastore.Pin(tx, &spec); errs.IsAny(missingTable, errs.NotFound, errs.Invalid) {
			st.Blocked, st.Stranded = true, true
		} else if missingTable != nil {
			return missingTable
		}
	}
	for i := range st.Regions {
		st.Regions[i].Phase, st.Regions[i].Queued = model.RegionPending, st.Stamp(now)
		if st.Blocked || slices.ContainsFunc(spec.Slices, func(sl model.SliceSpec) bool { return sl.Region == i && len(sl.Listed) > 0 }) {
			st.Regions[i].Phase = model.RegionWaiting
		}
	}
	switch list := job.DependenciesText(spec.Dependencies, spec.AnyDependency); {
	case missingTable != nil:
		st.Reason = "its dependencies are satisfied, but: " + missingTable.Error()
	case st.Stranded:
		st.Reason = "its dependency can never be satisfied: " + list
	case st.Blocked:
		st.Reason = "waiting for " + list
	default:
		party.Clear(tx, spec.Dependencies)
		st.Reason, spec.Eligible = "", now
		err = barn.Put(tx, model.SpecPrefix+run, spec)
	}
	return cmp.Or(err, barn.Put(tx, model.StatePrefix+run, st))
}

// DecideDependencies is called when a target has started or ended, and updates the dependencies on that target. It
// unblocks the pipelines whose dependencies are now satisfied, and marks a pipeline as stranded if its dependencies
// can never be satisfied. It does not change jobs, but returns those whose dependencies are now decided either way.
// DecideDependencies calls no hooks.
func DecideDependencies(tx *barn.Tx, now time.Time, target depend.Target, progress depend.Progress) (jobs []uint64, err error) {
	decided, err := depend.Decide(tx, target, progress)
	for i := 0; err == nil && i < len(decided); i++ {
		if run := decided[i].Run; run != "" {
			err = applyTally(tx, now, run)
		} else {
			jobs = append(jobs, decided[i].Job)
		}
	}
	return jobs, err
}

// notifyDependents updates the jobs and pipelines that depend on a pipeline run.
func (h *Hooks) notifyDependents(tx *barn.Tx, now time.Time, run string, st *model.State) error {
	if st.Program != nil || st.Phase == model.RunPending {
		return nil
	}
	jobs, err := DecideDependencies(tx, now, depend.Party{Run: run}.Target(), depend.ProgressOf(st))
	if err != nil || len(jobs) == 0 {
		return err
	}
	return h.JobsDecided(tx, now, jobs)
}

// clearDependencies deletes the dependencies of a pipeline that ends before they are satisfied.
func (a *runAttempts) clearDependencies() error {
	if !a.st.Blocked {
		return nil
	}
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return err
	}
	depend.Party{Run: a.run}.Clear(a.tx, spec.Dependencies)
	a.st.Blocked = false
	return nil
}
