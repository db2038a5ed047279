package jobs

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/scheduler"
)

// Two jobs have the same shape if the scheduler cannot distinguish them: they have the same herd, scheduling
// options, size and node constraints. Jobs of one shape start in order of age, so only the oldest scheduler.Window
// jobs of each shape need a run. (Arrays limit the runs of their elements in the same way.) These oldest jobs form
// the shape's window. The remaining jobs wait in the shape's backlog, where each job costs only its record and one
// index key. This makes a burst of submissions cheap.
const (
	windowJobs  barn.Table[uint64] = "/job/front/"   // waiting jobs that have a run, by shape and job ID
	backlogJobs barn.Table[uint64] = "/job/backlog/" // waiting jobs that have no run yet, by shape, age and job ID
)

// shapeKey returns the key prefix of r's shape.
func (r *record) shapeKey() (string, error) {
	parts := []any{r.Spec.Herd, r.schedulerTerms(), r.Shares, r.Labels, r.Spec.NodeNames}
	if r.Division != nil { // the keys of other jobs must be the same as in earlier releases
		parts = append(parts, r.Division)
	}
	text, err := json.Marshal(parts)
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:12]) + "/", err
}

func (r *record) backlogKey() string { return r.Shape + key(uint64(r.Eligible.UnixNano()), r.ID) }

// joinShapeQueue adds an eligible job to the window of its shape, or to the backlog if the window is full or other
// jobs are already in the backlog.
func (r *record) joinShapeQueue(tx *barn.Tx, now time.Time) (err error) {
	if r.Shape, err = r.shapeKey(); err != nil {
		return err
	}
	if r.Eligible.IsZero() {
		r.Eligible = now
	}
	r.InBacklog = barn.Any(tx, string(backlogJobs)+r.Shape) || barn.CountUpTo(tx, string(windowJobs)+r.Shape, scheduler.Window) == scheduler.Window
	if r.InBacklog {
		return backlogJobs.Put(tx, r.backlogKey(), r.ID)
	}
	return windowJobs.Put(tx, r.Shape+key(r.ID), r.ID)
}

// leaveShapeQueue removes a job from the queue of its shape. If the job was in the window, the oldest job of the
// backlog takes its place.
func (r *record) leaveShapeQueue(tx *barn.Tx, now time.Time) (err error) {
	shape, inBacklog := r.Shape, r.InBacklog
	if shape == "" {
		return nil
	}
	if inBacklog {
		backlogJobs.Delete(tx, r.backlogKey())
		r.Shape, r.InBacklog = "", false
		return nil
	}
	windowJobs.Delete(tx, shape+key(r.ID))
	r.Shape = ""
	var next *record
	eachErr := backlogJobs.Each(tx, shape, func(id uint64) bool {
		next, err = find(tx, id)
		return false
	})
	if err := errors.Join(err, eachErr); err != nil || next == nil {
		return err
	}
	backlogJobs.Delete(tx, next.backlogKey())
	next.InBacklog = false
	return errors.Join(windowJobs.Put(tx, shape+key(next.ID), next.ID), advance(tx, now, next))
}

// lastRunInWindow returns the ID of the last run in the window of a shape, or "" if the window is empty. The shape's
// backlog waits behind this run.
func lastRunInWindow(state barn.Reader, shape string) (string, error) {
	ids, err := windowJobs.List(state, shape)
	if err != nil || len(ids) == 0 {
		return "", err
	}
	t, _, err := activeTasks.Get(state, key(ids[len(ids)-1], ids[len(ids)-1]))
	return t.Run, err
}

// backlogFollowers returns each backlog, keyed by the run that it waits behind.
func backlogFollowers(v barn.View) (map[string]scheduler.Followers, error) {
	shapes := map[string]bool{}
	for k := range barn.Scan(v, string(backlogJobs)) {
		shape, _, _ := strings.Cut(strings.TrimPrefix(k, string(backlogJobs)), "/")
		shapes[shape] = true
	}
	byRun := map[string]scheduler.Followers{}
	for shape := range shapes {
		last, lastErr := lastRunInWindow(v, shape+"/")
		ids, err := backlogJobs.List(v, shape+"/")
		if err := errors.Join(lastErr, err); err != nil {
			return nil, err
		}
		backlog := scheduler.Followers{Count: len(ids)}
		for _, id := range ids {
			backlog.Names = append(backlog.Names, forecastName(id))
		}
		byRun[last] = backlog
	}
	return byRun, nil
}

// eachOutsideShapeQueues calls fn for the live jobs that are in no window or backlog, and returns the number of the
// others. Those are single waiting jobs. They make up most of a long queue, and decoding them would take seconds.
func eachOutsideShapeQueues(v barn.View, fn func(*record) error) (skipped int, err error) {
	queued := map[uint64]bool{}
	add := func(id uint64) bool {
		queued[id] = true
		return true
	}
	if err := errors.Join(windowJobs.Each(v, "", add), backlogJobs.Each(v, "", add)); err != nil {
		return 0, err
	}
	return len(queued), eachLive(v, func(id uint64) bool { return queued[id] }, fn)
}
