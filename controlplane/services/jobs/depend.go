package jobs

import (
	"context"
	"errors"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/service"
)

const neverSatisfied = "its dependency can never be satisfied"

// dependent is one dependency that is not decided yet.
type dependent struct {
	Job    uint64 `json:"job"`
	Number uint64 `json:"number"` // among the job's dependencies
	Kind   string `json:"kind"`
	Index  int    `json:"index,omitempty"` // of a dependency on one element
}

// tally counts the dependencies of a job. It is apart from the record, so that deciding one dependency costs the same
// however many the job has.
type tally struct {
	Needed int `json:"needed"` // how many more must be met
	Open   int `json:"open"`
}

// count takes a dependency on a job into the tally, and reports whether it is decided.
func (t *tally) count(kind string, on *record) bool {
	if !on.over() && (kind != "after" || !on.Started) {
		return false
	}
	t.Open--
	if broken := kind == "afterok" && on.Failed || kind == "afternotok" && !on.Failed; !broken {
		t.Needed--
	}
	return true
}

// blocks returns "" if the dependencies hold, else reasonDependency or reasonNever.
func (t *tally) blocks() string {
	switch {
	case t.Needed <= 0:
		return ""
	case t.Open >= t.Needed:
		return reasonDependency
	}
	return reasonNever
}

// startWaiting records the dependencies of a job.
func (r *record) startWaiting(tx *barn.Tx, now time.Time) error {
	r.Blocked = reasonDependency
	t := tally{Needed: len(r.Spec.Dependencies), Open: len(r.Spec.Dependencies)}
	if r.Spec.AnyDependency {
		t.Needed = min(t.Needed, 1)
	}
	for i, d := range r.Spec.Dependencies {
		on, err := findAny(tx, d.Job)
		if err == nil && d.Index != nil {
			on, err = elementAsJob(tx, on, int(*d.Index), now)
		}
		switch table, at := dependencyKey(r, i, d); {
		case err != nil:
		case d.Kind == afterCorresponding:
			t.Needed, t.Open, err = t.Needed-1, t.Open-1, r.follow(tx, on)
		case !t.count(d.Kind, on):
			err = table.Put(tx, at, dependent{r.ID, uint64(i), d.Kind, int(d.GetIndex())})
		}
		if err != nil {
			return err
		}
	}
	if len(r.Spec.Dependencies) > 0 || r.Spec.Singleton {
		if err := tallies.Put(tx, key(r.ID), t); err != nil {
			return err
		}
	}
	return namesakes.Put(tx, r.nameKey()+key(r.ID), r.ID)
}

func (r *record) stopWaiting(tx *barn.Tx) {
	timedJobs.Delete(tx, r.timedKey())
	tallies.Delete(tx, key(r.ID))
	for i, d := range r.Spec.Dependencies {
		table, at := dependencyKey(r, i, d)
		table.Delete(tx, at)
	}
}

// unblock updates r.Blocked: first the dependencies must hold, then the begin time must have come.
func (r *record) unblock(tx *barn.Tx, now time.Time) error {
	t, _, err := tallies.Get(tx, key(r.ID))
	if r.Blocked = t.blocks(); err != nil || r.Blocked == reasonDependency {
		return err
	}
	if r.Blocked == "" && r.Spec.Singleton {
		if first, err := r.firstOfName(tx); err != nil || first != r.ID {
			r.Blocked = reasonDependency
			return err
		}
	}
	r.stopWaiting(tx)
	if r.Blocked == reasonNever {
		if err := r.mailInvalid(tx, now); err != nil {
			return err
		}
	}
	switch {
	case r.Blocked == reasonNever && r.Spec.KillOnInvalidDependency:
		r.drop(now, neverSatisfied, func(int) bool { return true })
	case r.Blocked == "" && now.Unix() < r.Spec.Begin:
		r.Blocked = reasonBegin
		return timedJobs.Put(tx, r.timedKey(), r.ID)
	}
	return nil
}

// wakeDependents decides the dependencies on a job that has started or ended.
func wakeDependents(tx *barn.Tx, now time.Time, on *record) error {
	if on.over() {
		if err := eachFollower(tx, now, on, func(r *record) { r.stopFollowing(on); followers.Delete(tx, key(on.ID, r.ID)) }); err != nil {
			return err
		}
	}
	return decide(tx, now, dependents, key(on.ID), on)
}

// decide counts the dependencies below a prefix of a table, all of which are on one job or element.
func decide(tx *barn.Tx, now time.Time, table service.Table[dependent], prefix string, on *record) error {
	all, err := table.List(tx, prefix)
	if err != nil {
		return err
	}
	var decided []uint64
	for _, d := range all {
		t, _, err := tallies.Get(tx, key(d.Job))
		if err != nil {
			return err
		}
		if t.blocks() != reasonDependency || !t.count(d.Kind, on) {
			continue
		}
		table.Delete(tx, prefix+key(d.Job, d.Number))
		if err := tallies.Put(tx, key(d.Job), t); err != nil {
			return err
		}
		if t.blocks() != reasonDependency {
			decided = append(decided, d.Job)
		}
	}
	return wake(tx, now, decided)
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

// startTimed starts jobs at their begin time, until ctx ends.
func (s *server) startTimed(ctx context.Context) error {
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
