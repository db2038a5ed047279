package jobs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/retention"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/services/jobs/ledger"
	"github.com/runink/runink/internal/errs"
)

const (
	cmdPack       = "jobs.pack"
	cmdPackSlices = "jobs.pack_slices"
	cmdExpire     = "jobs.expire"

	packInterval = 5 * time.Second
	// packAfter is the minimum delay before a finished task is packed, that is, moved from the queue into a ledger
	// block. Packing deletes the task's run, and clients may still be watching that run.
	packAfter = 10 * time.Second
	// maxPackDelay is how long a finished task waits for its block to fill up. After this delay, a partial block is
	// stored.
	maxPackDelay = time.Hour

	// A block is full when it reaches blockRows rows or blockBytes bytes. The log entry that stores the block also
	// deletes one run per row, so the row limit bounds that work too.
	blockRows  = 500
	blockBytes = 192 << 10

	maxExpiredPerEntry = 10 // blocks deleted per log entry
)

func registerLedger(reg *barn.Registry, control lifecycle.Control) {
	reg.Handle(cmdPack, 1, barn.JSONHandler(func(tx *barn.Tx, m barn.Meta, p packRequest) (any, error) {
		return nil, p.apply(tx, m, control)
	}), barn.Unaudited())
	reg.Handle(cmdPackSlices, 1, barn.JSONHandler(packSlices), barn.Unaudited())
	reg.Handle(cmdExpire, 1, barn.JSONHandler(expire))
	reg.Handle(cmdStep, 1, barn.JSONHandler(putStep), barn.Unaudited())
}

// packRequest is the payload of cmdPack and cmdPackSlices. The leader compresses the block before proposing it, so
// that all replicas store the same bytes. Replicas that run different builds might compress the same rows
// differently.
type packRequest struct {
	Block  []byte   `json:"block"`
	Closed []uint64 `json:"closed,omitempty"` // jobs that leave the queue entirely
}

// apply moves rows from the queue to the ledger in one log entry, so each row is always in exactly one of the two.
func (p packRequest) apply(tx *barn.Tx, m barn.Meta, control lifecycle.Control) error {
	rows, err := ledger.Decode(p.Block)
	if err != nil {
		return err
	}
	errStale := errs.E(errs.Conflict, "pack ended jobs", "the jobs are already in the accounting")
	var endedRuns []string
	for _, row := range rows {
		if row.Run == "" {
			continue
		}
		taskKey := key(ledger.RecordID(row), row.Id)
		if _, ok := tx.Get(string(endedTasks) + taskKey); !ok {
			return errStale
		}
		endedTasks.Delete(tx, taskKey)
		arrayOf.Delete(tx, key(row.Id))
		if len(row.Steps)+len(row.EarlierAttempts) > 0 {
			deleteDetails(tx, row)
		}
		endedRuns = append(endedRuns, row.Run)
	}
	var failed []uint64
	for _, id := range p.Closed {
		r, ok, err := records.Get(tx, key(id))
		if err != nil {
			return err
		} else if !ok || !r.finished() {
			return errStale
		}
		if r.Failed {
			failed = append(failed, id)
			secrets.Detach(tx, r.Script)
		}
		endedJobs.Delete(tx, r.endedKey())
		records.Delete(tx, key(id))
	}
	return errors.Join(ledger.Put(tx, p.Block, rows, failed), control.DeleteEnded(tx, m, endedRuns))
}

func expire(tx *barn.Tx, _ barn.Meta, names []string) (any, error) {
	tx.Audit(map[string]string{"blocks": fmt.Sprint(len(names))})
	for _, name := range names {
		rows, err := ledger.Delete(tx, name)
		if err != nil {
			return nil, err
		}
		for _, row := range rows {
			deleteDetails(tx, row)
		}
	}
	return nil, nil
}

// blockBuilder collects the rows that ended before a given time into a block.
type blockBuilder struct {
	v           barn.View
	endedBefore time.Time

	rows   []*v1.Job
	closed []uint64
	bytes  int
	oldest time.Time
}

func (d *blockBuilder) full() bool { return len(d.rows) >= blockRows || d.bytes >= blockBytes }

func (d *blockBuilder) add(row *v1.Job) {
	d.rows, d.bytes = append(d.rows, row), d.bytes+proto.Size(row)
	if end := row.Ended.AsTime(); d.oldest.IsZero() || end.Before(d.oldest) {
		d.oldest = end
	}
}

// gather adds finished jobs, and the finished elements of arrays that are still running.
func (d *blockBuilder) gather() (err error) {
	seen, waiting := map[uint64]bool{}, map[uint64]bool{}
	visit := func(id uint64) bool {
		if !seen[id] {
			seen[id], err = true, d.addJob(id)
		}
		return err == nil && !d.full()
	}
	// A failed task stays for minutes, so decode the much larger record only once one of its tasks is due.
	var readErr error
	d.v.Range(string(endedTasks), func(k string, value barn.Value) bool {
		id, _ := jobInKey(k, string(endedTasks))
		var t task
		if t, readErr = barn.Decode[task](k, value); readErr != nil {
			return false
		}
		if !d.isDue(t) {
			waiting[id] = true
			return true
		}
		return visit(id)
	})
	if err := errors.Join(readErr, err); err != nil || d.full() {
		return err
	}
	readErr = endedJobs.Each(d.v, "", func(id uint64) bool { return waiting[id] || visit(id) }) // this finds the jobs that never had a task
	return errors.Join(readErr, err)
}

// isDue reports whether a finished task may move to the ledger.
func (d *blockBuilder) isDue(t task) bool {
	if t.failed() {
		return t.Ended.Before(d.endedBefore.Add(-requeueWithin))
	}
	return t.Ended.Before(d.endedBefore)
}

// addJob adds the finished tasks of a job. If the job has finished and all its tasks were added, addJob also marks
// the job for removal from the queue.
func (d *blockBuilder) addJob(id uint64) error {
	r, err := find(d.v, id)
	if err != nil {
		return err
	}
	allAdded := true
	readErr := endedTasks.Each(d.v, key(id), func(t task) bool {
		if d.full() || !d.isDue(t) {
			allAdded = false
			return !d.full()
		}
		row := r.taskRow(t)
		if err = addInlineDetails(d.v, row); err == nil {
			d.add(row)
		}
		return err == nil
	})
	if err := errors.Join(readErr, err); err != nil || !allAdded || !r.finished() || !r.Ended.Before(d.endedBefore) {
		return err
	}
	for _, row := range r.droppedRows() {
		d.add(row)
	}
	d.closed = append(d.closed, id)
	return nil
}

// nextPackRequest returns the next block to store, or nil if too few rows are ready.
func nextPackRequest(v barn.View, now time.Time, minAge time.Duration, gather func(*blockBuilder) error) (*packRequest, error) {
	d := &blockBuilder{v: v, endedBefore: now.Add(-minAge)}
	if err := gather(d); err != nil || len(d.rows) == 0 || !d.full() && now.Sub(d.oldest) < maxPackDelay {
		return nil, err
	}
	block, err := ledger.Encode(d.rows)
	return &packRequest{block, d.closed}, err
}

// runLedgerLoop packs finished jobs and enforces the retention period until ctx is done.
func (s *server) runLedgerLoop(ctx context.Context) error {
	var cutoff retention.Cutoff
	for tick := time.Tick(s.h.TimeScale.Apply(packInterval)); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-tick:
		}
		if err := errors.Join(s.pack(ctx, cmdPack, (*blockBuilder).gather), s.pack(ctx, cmdPackSlices, (*blockBuilder).gatherSlices), s.expire(ctx, &cutoff)); err != nil && ctx.Err() == nil {
			s.h.Log.Warn("cannot update the job accounting", "err", err)
		}
	}
}

func (s *server) pack(ctx context.Context, command string, gather func(*blockBuilder) error) error {
	for {
		v, err := s.h.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		p, err := nextPackRequest(v, time.Now(), s.h.TimeScale.Apply(packAfter), gather)
		if err != nil || p == nil {
			return err
		}
		if err := s.h.ProposeAs(ctx, "system:jobs", command, p, "", nil); err != nil {
			return err
		}
	}
}

func (s *server) expire(ctx context.Context, cutoff *retention.Cutoff) error {
	v, err := s.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	periods, err := retention.Read(v)
	if err != nil {
		return err
	}
	before, confirmed := cutoff.At(time.Now(), periods.JobAge())
	for confirmed && err == nil {
		names := ledger.BlocksBefore(v, before, maxExpiredPerEntry)
		if len(names) == 0 {
			break
		}
		if err = s.h.ProposeAs(ctx, "system:jobs", cmdExpire, names, "", nil); err == nil {
			v, err = s.h.Barn.View(ctx, barn.Stale)
		}
	}
	return err
}
