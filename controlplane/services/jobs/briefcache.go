package jobs

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"
	"unique"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/sorted"
)

// briefJob holds the unfinished rows of a live job.
type briefJob struct {
	rows    []briefRow
	owner   unique.Handle[owner]
	isArray bool
	dropped bool // the job also has elements that were cancelled before they got a task
}

// owner identifies the user and the account of a job.
type owner struct {
	name, herd string
	uid        uint32
}

// allows reports whether a user may change the job. u is nil for an operator.
func (o owner) allows(u *v1.User) bool { return u == nil || u.Name == o.name && u.Uid == o.uid }

// briefCache holds the rows of the live (unfinished) jobs on the leader, so that a listing decodes only the jobs that
// have just changed. A job that ends within refreshInterval is never decoded, unless a client lists it.
type briefCache struct {
	buffers sync.Pool // of *briefBuffers

	mu      sync.Mutex
	watcher *barn.Watcher // nil if the cache is empty
	jobs    sorted.Map[uint64, briefJob]
	changed map[uint64]uint64 // by job ID: the log index of a change that has not been loaded into jobs
	index   uint64            // the log index of the latest state that jobs were loaded from
}

const (
	refreshInterval = time.Second
	// refreshBatch is how many jobs the background loads at a time, and thus limits how long it delays a client.
	refreshBatch = 1000
	// refillPause is how many times as long as a refill the background waits before the next one. It bounds the cost
	// if changes keep overflowing Barn's event buffer.
	refillPause = 30
)

// maintain keeps the cache current until ctx is done, and then clears it.
func (c *briefCache) maintain(ctx context.Context, b *barn.Barn) error {
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.reset()
	}()
	var nextRefill time.Time
	for retry.Sleep(ctx, refreshInterval) == nil {
		c.mu.Lock()
		c.pollChanges()
		ids, isEmpty := slices.Sorted(maps.Keys(c.changed)), c.watcher == nil
		c.mu.Unlock()
		start := time.Now()
		if isEmpty && start.Before(nextRefill) {
			continue
		}
		// A failure leaves the jobs marked as changed, so the next listing loads them and reports the error.
		if err := c.refresh(ctx, b, ids, isEmpty); err != nil || isEmpty {
			nextRefill = time.Now().Add(refillPause * time.Since(start))
		}
	}
	return nil
}

// refresh loads the given jobs, or all live jobs, in batches.
func (c *briefCache) refresh(ctx context.Context, b *barn.Barn, ids []uint64, all bool) error {
	v, err := b.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	if all {
		ids = append(liveIDs(v), 0) // No job has this ID. It makes the cache start watching an empty queue.
	}
	for batch := range slices.Chunk(ids, refreshBatch) {
		if _, v, err = c.read(ctx, b, v, batch...); err != nil || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
	}
	return nil
}

func liveIDs(v barn.View) (ids []uint64) {
	for k := range barn.Scan(v, string(liveJobs)) {
		id, _ := jobInKey(k, string(liveJobs))
		ids = append(ids, id)
	}
	return ids
}

func (c *briefCache) reset() { c.watcher, c.jobs, c.changed, c.index = nil, nil, nil, 0 }

// pollChanges records which jobs have changed. It clears the cache if Barn no longer has all the changes.
func (c *briefCache) pollChanges() {
	for c.watcher != nil {
		events, _, err := c.watcher.Poll()
		if err != nil {
			c.reset()
		} else if len(events) == 0 {
			return
		}
		for _, e := range events {
			for _, table := range []string{string(records), string(activeTasks)} {
				if id, ok := jobInKey(e.Key, table); ok {
					c.changed[id] = e.Cursor.Index
				}
			}
		}
	}
}

// read returns the live jobs together with the view that they were read from, which is v or a later one. If there are
// IDs, only those jobs are current.
func (c *briefCache) read(ctx context.Context, b *barn.Barn, v barn.View, ids ...uint64) (_ sorted.Map[uint64, briefJob], _ barn.View, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pollChanges()
	if v.Index() < c.index || c.watcher == nil {
		if v, err = b.View(ctx, barn.Stale); err != nil {
			return nil, v, err
		}
		c.pollChanges()
	}
	if c.watcher == nil {
		if c.watcher, err = b.Watch(ctx, "/job/", v.Cursor()); err != nil {
			return nil, v, err
		}
		c.jobs, c.changed = sorted.NewMap[uint64, briefJob](), map[uint64]uint64{}
		for _, id := range liveIDs(v) {
			c.changed[id] = 0
		}
	}
	if len(ids) == 0 {
		ids = slices.Sorted(maps.Keys(c.changed)) // load in ID order, so that a listing later reads memory sequentially
	}
	c.index = v.Index()
	for _, id := range ids {
		index, changed := c.changed[id]
		if !changed {
			continue
		}
		if err := c.load(v, id); err != nil {
			return nil, v, err
		}
		if index <= v.Index() {
			delete(c.changed, id)
		}
	}
	if len(c.changed) == 0 {
		c.changed = map[uint64]uint64{} // Iterating over a map takes as long as when it was largest.
	}
	return c.jobs.Copy(), v, nil
}

func (c *briefCache) load(v barn.View, id uint64) error {
	if _, live := v.Get(string(liveJobs) + key(id)); !live {
		c.jobs.Delete(id)
		return nil
	}
	r, ok, err := records.Get(v, key(id))
	if err != nil {
		return err
	} else if !ok {
		return errs.E(errs.Corrupt, "list jobs", "job %d is live, but has no record", id)
	}
	j := briefJob{owner: unique.Make(owner{r.User, r.Spec.Herd, r.UID}), isArray: r.isArray(), dropped: len(r.Dropped) > 0}
	l := &listing{v: v, emit: func(row *v1.Job) error {
		brief, err := briefOf(row, true)
		j.rows = append(j.rows, brief)
		return err
	}}
	err = l.addRecord(r, id)
	c.jobs.Set(id, j)
	return err
}
