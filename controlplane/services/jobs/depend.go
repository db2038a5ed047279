package jobs

import (
	"cmp"
	"context"
	"errors"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/admission"
	"github.com/runink/runink/controlplane/runs/depend"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job"
)

const neverSatisfied = "its dependency can never be satisfied"

func (r *record) party() depend.Party { return depend.Party{Job: r.ID} }

func (r *record) progress() depend.Progress {
	return depend.Progress{Started: r.Started, Ended: r.finished(), Failed: r.Failed}
}

// Progress returns the progress of the job or array element that d refers to. herd is the herd of the pipeline that
// has the dependency.
//
// Errors: NotFound, including for a job of another herd; Invalid.
func Progress(state barn.Reader, herd string, d *v1.JobDependency) (started, ended, failed bool, err error) {
	former, _, formerErr := formerJobs.Get(state, herd)
	target, err := findAny(state, d.Job)
	if err = cmp.Or(formerErr, err); err == nil && (target.Spec.Herd != herd || target.ID <= former) {
		err = errJobNotFound(d.Job)
	}
	if err == nil {
		err = target.checkReference(d)
	}
	if err == nil && d.Index != nil {
		target, err = elementAsJob(state, target, int(*d.Index), target.Submitted)
	}
	if err != nil {
		return false, false, false, err
	}
	return target.Started, target.finished(), target.Failed, nil
}

// checkReference rejects a dependency on r in two cases: d refers to an array element by the element's job ID, or d
// refers to an index that r does not have.
func (r *record) checkReference(d *v1.JobDependency) error {
	indexes, _ := job.ParseIndexes(r.Spec.Array) // empty if r is not an array
	switch {
	case r.ID != d.Job:
		return errs.E(errs.Invalid, "", "job %d is an element of array %d", d.Job, r.ID).WithHint("refer to the element by its index, as in %d_1", r.ID)
	case d.Index != nil && !indexes.Has(int(*d.Index)):
		return errElementNotFound(d.Job, int(*d.Index))
	}
	return nil
}

// checkCycles rejects an update after which the job id, or one of its elements, would wait for itself.
func (u *update) checkCycles(v barn.View, id uint64) (err error) {
	if u.NewConditions {
		return checkCycle(v, id, nil, u.Spec)
	}
	for i := 0; err == nil && u.NewElementConditions && i < len(u.Variants); i++ {
		err = checkCycle(v, id, u.Variants[i].Indexes, u.Variants[i].Sized.Spec)
	}
	return err
}

// checkCycle fails if the dependencies in spec lead back to the given elements of job id, or to any part of the job if
// indexes is nil. It does not follow a list of alternatives, because another alternative may end the wait.
func checkCycle(v barn.View, id uint64, indexes job.Indexes, spec *v1.JobSpec) error {
	const wholeJob = -1
	type target struct {
		job   uint64
		index int
	}
	var open []target
	seen := map[target]bool{}
	follow := func(s *v1.JobSpec, index int, undecided func(int, *v1.JobDependency) bool) {
		for i, d := range s.Dependencies {
			next := target{d.Job, wholeJob}
			if d.Index != nil {
				next.index = int(*d.Index)
			} else if isAfterCorresponding(d) {
				next.index = index
			}
			if d.Run == "" && (!s.AnyDependency || len(s.Dependencies) == 1) && !seen[next] && undecided(i, d) {
				open, seen[next] = append(open, next), true
			}
		}
	}
	follow(spec, wholeJob, func(int, *v1.JobDependency) bool { return true })
	for ; len(open) > 0; open = open[1:] {
		t := open[0]
		if t.job == id && (indexes == nil || t.index == wholeJob || indexes.Has(t.index)) {
			return errs.E(errs.Invalid, "Circular job dependency", "job %d would wait for a job that waits for it", id).WithHint("run `squeue -o '%%i %%E'` to list the dependencies")
		}
		r, err := find(v, t.job)
		if errors.Is(err, errs.NotFound) {
			continue
		} else if err != nil {
			return err
		}
		for _, g := range append(r.Gates, gate{Indexes: r.Remaining, Conditions: r.Spec}) {
			if t.index == wholeJob || g.Indexes.Has(t.index) {
				follow(g.Conditions, t.index, func(i int, d *v1.JobDependency) bool {
					return g.party(r).WaitsFor(v, i, d) || isAfterCorresponding(d) && r.FollowedArray != 0 && !r.finished() && !r.Ready.Has(t.index)
				})
			}
		}
	}
	return nil
}

// startWaiting records the dependencies of a job.
func (r *record) startWaiting(tx *barn.Tx, now time.Time) error {
	r.BlockedReason = reasonDependency
	t, err := r.addDependencies(tx, now, r.party(), r.Spec)
	if err != nil {
		return err
	}
	if len(r.Spec.Dependencies) > 0 || r.Spec.Singleton {
		if err := r.party().PutTally(tx, t); err != nil {
			return err
		}
	}
	return jobsByName.Put(tx, r.nameKey()+key(r.ID), r.ID)
}

// addDependencies records the dependencies in spec for party, which is the job or one of its gates.
func (r *record) addDependencies(tx *barn.Tx, now time.Time, party depend.Party, spec *v1.JobSpec) (depend.Tally, error) {
	t := depend.NewTally(len(spec.Dependencies), spec.AnyDependency)
	for i, d := range spec.Dependencies {
		if d.Run != "" {
			target, err := admission.RunDependencyProgress(tx, r.Spec.Herd, d)
			if err == nil {
				err = party.Add(tx, &t, i, d, target)
			}
			if err != nil {
				return t, errs.Wrap("dependency", err)
			}
			continue
		}
		target, err := findAny(tx, d.Job)
		if err == nil && d.Index != nil {
			target, err = elementAsJob(tx, target, int(*d.Index), now)
		}
		switch {
		case err != nil:
		case d.Kind == afterCorresponding:
			t.Needed, t.Open = t.Needed-1, t.Open-1
			if party.Part == 0 { // gates share the aftercorr dependency of their array
				err = r.follow(tx, target)
			}
		default:
			err = party.Add(tx, &t, i, d, target.progress())
		}
		if err != nil {
			return t, err
		}
	}
	return t, nil
}

func (r *record) stopWaiting(tx *barn.Tx) {
	for _, g := range r.Gates {
		g.stopWaiting(tx, r)
	}
	r.setGates(nil)
	if r.Spec.Begin != 0 {
		timedJobs.Delete(tx, r.timedKey())
	}
	r.party().Clear(tx, r.Spec.Dependencies)
}

// unblock updates r.BlockedReason. The dependencies must be satisfied first, and then the begin time must be
// reached.
func (r *record) unblock(tx *barn.Tx, now time.Time) error {
	t, _, err := r.party().Tally(tx)
	switch {
	case err != nil || t.Undecided():
		r.BlockedReason = reasonDependency
		return err
	case t.Satisfied():
		r.BlockedReason = ""
	default:
		r.BlockedReason = reasonNever
	}
	if r.BlockedReason == "" && r.Spec.Singleton {
		if first, err := r.oldestWithSameName(tx); err != nil || first != r.ID {
			r.BlockedReason = reasonDependency
			return err
		}
	}
	r.stopWaiting(tx)
	if r.BlockedReason == reasonNever {
		if err := r.mailInvalidDependency(tx, now); err != nil {
			return err
		}
	}
	switch {
	case r.BlockedReason == reasonNever && r.Spec.KillOnInvalidDependency:
		r.drop(now, neverSatisfied, func(int) bool { return true })
	case r.BlockedReason == "" && now.Unix() < r.Spec.Begin:
		r.BlockedReason = reasonBegin
		return timedJobs.Put(tx, r.timedKey(), r.ID)
	}
	return nil
}

// wakeDependents evaluates the dependencies on a job that has just started or ended.
func wakeDependents(tx *barn.Tx, now time.Time, upstream *record) error {
	if upstream.finished() {
		if err := eachFollower(tx, now, upstream, func(r *record) { r.stopFollowing(upstream); followers.Delete(tx, key(upstream.ID, r.ID)) }); err != nil {
			return err
		}
	}
	return resolveDependents(tx, now, upstream.party().Target(), upstream)
}

// resolveDependents updates the dependencies on one job or element, and wakes the jobs that were waiting for it.
func resolveDependents(tx *barn.Tx, now time.Time, target depend.Target, upstream *record) error {
	ids, err := lifecycle.DecideDependencies(tx, now, target, upstream.progress())
	if err != nil {
		return err
	}
	return wake(tx, now, ids)
}

func wake(tx *barn.Tx, now time.Time, ids []uint64) error {
	for _, id := range ids {
		r, err := find(tx, id)
		if err != nil {
			return err
		}
		if err := advance(tx, now, r); err != nil {
			return err
		}
	}
	return nil
}

// maxWakesPerEntry limits how many jobs one log entry wakes.
const maxWakesPerEntry = 1000

// dueJobs returns up to maxWakesPerEntry jobs whose begin time has been reached.
func dueJobs(state barn.Reader, now time.Time) ([]uint64, error) {
	return leadingJobs(state, timedJobs, (*record).isDue, now)
}

// leadingJobs returns the first jobs of an index that is ordered by time, for as long as reached is true.
func leadingJobs(state barn.Reader, index barn.Table[uint64], reached func(*record, time.Time) bool, now time.Time) (ids []uint64, err error) {
	eachErr := index.Each(state, "", func(id uint64) bool {
		var r *record
		if r, err = find(state, id); err != nil || !reached(r, now) {
			return false
		}
		ids = append(ids, id)
		return len(ids) < maxWakesPerEntry
	})
	return ids, errors.Join(err, eachErr)
}

// runBeginTimeLoop wakes jobs at their begin time until ctx is done.
func (s *server) runBeginTimeLoop(ctx context.Context) error {
	for tick := time.Tick(time.Second); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-tick:
		}
		v, err := s.h.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		ids, err := dueJobs(v, time.Now())
		if err == nil && len(ids) > 0 {
			err = s.h.ProposeAs(ctx, "system:jobs", cmdBegin, ids, "", nil)
		}
		if err == nil {
			err = s.expireOverdue(ctx, v)
		}
		if err != nil {
			return err
		}
	}
}
