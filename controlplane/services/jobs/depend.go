package jobs

import (
	"context"
	"errors"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/service"
)

// startWaiting enters a new job into the indexes by which dependencies and begin times wake it.
func (r *record) startWaiting(tx *barn.Tx) error {
	r.Blocked = reasonDependency
	for _, d := range r.Spec.Dependencies {
		if err := dependents.Put(tx, key(d.Job, r.ID), r.ID); err != nil {
			return err
		}
	}
	return nil
}

func (r *record) stopWaiting(tx *barn.Tx) {
	timedJobs.Delete(tx, r.timedKey())
	for _, d := range r.Spec.Dependencies {
		dependents.Delete(tx, key(d.Job, r.ID))
	}
}

// unblock updates r.Blocked: first the dependencies must hold, then the begin time must have come.
func (r *record) unblock(tx *barn.Tx, now time.Time) (err error) {
	if r.Blocked, err = r.dependencyState(tx); err != nil || r.Blocked == reasonDependency {
		return err
	}
	r.stopWaiting(tx)
	switch {
	case r.Blocked == reasonNever && r.Spec.KillOnInvalidDependency:
		r.drop(now, "its dependency can never be satisfied", func(int) bool { return true })
	case r.Blocked == "" && now.Unix() < r.Spec.Begin:
		r.Blocked = reasonBegin
		return timedJobs.Put(tx, r.timedKey(), r.ID)
	}
	return nil
}

// dependencyState returns "" if the dependencies hold, else reasonDependency or reasonNever.
func (r *record) dependencyState(state service.Reader) (string, error) {
	needed, met, open := len(r.Spec.Dependencies), 0, 0
	if r.Spec.AnyDependency {
		needed = min(needed, 1)
	}
	for _, d := range r.Spec.Dependencies {
		other, err := find(state, d.Job)
		switch {
		case err != nil:
			return "", err
		case d.Kind == "after" && other.Started:
			met++
		case !other.over():
			open++
		case d.Kind == "afterok" && other.Failed, d.Kind == "afternotok" && !other.Failed:
		default:
			met++
		}
	}
	switch {
	case met >= needed:
		return "", nil
	case met+open >= needed:
		return reasonDependency, nil
	}
	return reasonNever, nil
}

func wakeDependents(tx *barn.Tx, now time.Time, id uint64) error {
	ids, err := dependents.List(tx, key(id))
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

// wakeAtOnce bounds the jobs of one entry.
const wakeAtOnce = 1000

// due returns jobs whose begin time has come.
func due(state service.Reader, now time.Time) (ids []uint64, err error) {
	eachErr := timedJobs.Each(state, "", func(id uint64) bool {
		var r *record
		if r, err = find(state, id); err != nil || r.Spec.Begin > now.Unix() {
			return false
		}
		ids = append(ids, id)
		return len(ids) < wakeAtOnce
	})
	return ids, errors.Join(err, eachErr)
}

// Lead implements service.Leader. It starts jobs at their begin time.
func (s *server) Lead(ctx context.Context) error {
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
		ids, err := due(v, time.Now())
		if err == nil && len(ids) > 0 {
			err = s.h.ProposeAs(ctx, "system:jobs", cmdBegin, ids, "", nil)
		}
		if err != nil {
			return err
		}
	}
}
