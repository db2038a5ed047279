// Package streaming is the checkpoint coordinator for streaming runs. It runs on the leader, where it orders
// checkpoints, commits them and hands the committed rows to publishers. Package checkpoint defines the protocol's
// rules.
//
// A checkpoint goes through four steps:
//   - A slice requests a checkpoint, and the coordinator orders the slices to cut it. This needs no Raft entry.
//   - At the barrier, each slice closes a segment of its state and a part of each output. Its agent stores them as
//     blobs and sends the slice's report.
//   - When every slice of the region has reported, the coordinator proposes lifecycle.CmdCheckpoint. That entry is
//     the commit point.
//   - The coordinator orders each publisher to write the next committed parts, and records the publisher's receipt
//     in a later entry.
//
// The invariants, and the failures that they guard against, are:
//   - A checkpoint contains the reports of all slices, from one epoch and with the next checkpoint number. A slice
//     of an ended attempt can keep reporting until it is killed. The coordinator drops such reports, but its view of
//     Barn may be stale, so the CmdCheckpoint handler checks the epochs again. That check is the fence.
//   - A committed checkpoint references only blobs that exist. Uncommitted blobs are temporary, so a report or
//     receipt whose blobs are older than maxAge is not committed.
//   - A slice cannot gain access to another herd's data by reporting its digest. checkBlobs accepts only blobs that
//     the slice's node has stored or that the stream already references.
//   - A leader change loses nothing. Apart from Barn, the coordinator relies only on what the slices have reported.
//     Agents keep their reports until the commit and resend them to the next leader, so no slice has to restart.
//
// The package also merges small output parts (parts.go) and autoscales parallel steps (scale.go).
package streaming

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/wake"
)

// Blobs is the part of the artifact store that a Coordinator uses.
type Blobs interface {
	Open(ctx context.Context, digest string) (io.ReadCloser, error)
	UploadTemporary(ctx context.Context, herd, digest string, size int64, next artifacts.Source) (int, error)
}

// Config configures a Coordinator.
type Config struct {
	Barn    *barn.Barn
	Tables  *model.Cache
	Blobs   Blobs
	Plan    func(ctx context.Context, bundle string) (*plan.Plan, error)
	Propose func(ctx context.Context, kind string, essential bool, payload, out any) error
	// Lineage builds the lineage record of a run with the given counts.
	Lineage func(*model.Spec, *plan.Plan, map[string]model.Count) (json.RawMessage, error)
	// Rescale replaces a run with one that has the given slice counts, in the form that plan.Plan.Scaled accepts.
	Rescale func(ctx context.Context, old *model.Spec, copies map[string]int32) error
	// Changed is called when a run's user-visible status changes.
	Changed   func(run string)
	TimeScale retry.Scale
	Log       *slog.Logger
}

// Coordinator coordinates checkpoints during one term as leader. It is safe for concurrent use.
type Coordinator struct {
	cfg  Config
	wake chan struct{}

	mu    sync.Mutex
	runs  map[string]*run
	dirty map[string]*run
}

// New returns a Coordinator. It does nothing until Run is called.
func New(cfg Config) *Coordinator {
	return &Coordinator{cfg: cfg, wake: make(chan struct{}, 1), runs: map[string]*run{}, dirty: map[string]*run{}}
}

// Run runs the coordinator until ctx is done. ctx must be cancelled when this replica stops being the leader.
func (c *Coordinator) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return c.mergeLoop(ctx) })
	g.Go(func() error { return c.autoscale(ctx) })
	g.Go(func() error {
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for {
			select {
			case <-c.wake:
			case <-tick.C:
				c.markAllDirty()
			case <-ctx.Done():
				return nil
			}
			if err := c.commitPass(ctx); err != nil && ctx.Err() == nil {
				c.cfg.Log.Warn("cannot commit checkpoints; retrying", "err", err)
			}
		}
	})
	return g.Wait()
}

// MarkDirty schedules a run for the next commit pass.
func (c *Coordinator) MarkDirty(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r := c.runs[id]; r != nil {
		c.markDirty(r)
	}
}

func (c *Coordinator) markDirty(r *run) {
	c.dirty[r.spec.ID] = r
	wake.Up(c.wake)
}

func (c *Coordinator) markAllDirty() {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.Copy(c.dirty, c.runs)
}

// batchBytes is the size at which no more runs are added to an entry.
const batchBytes = barn.MaxEntry / 4

// commitPass advances the dirty runs and commits all ready checkpoints in one Raft entry. Reports that arrive during
// a pass are batched into the next pass. As the number of runs grows, the entries therefore become larger instead of
// more frequent.
func (c *Coordinator) commitPass(ctx context.Context) error {
	v, err := c.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	batch, runs, failures := c.collectReady(v)
	for _, f := range failures {
		if err := c.cfg.Propose(ctx, lifecycle.CmdFail, true, f, nil); err != nil {
			return err
		}
	}
	if len(runs) == 0 {
		return nil
	}
	var res lifecycle.CheckpointResult
	if err = fault.Hit("runs.checkpoint.before"); err == nil {
		err = c.cfg.Propose(ctx, lifecycle.CmdCheckpoint, false, map[string]any{"runs": batch}, &res)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, r := range runs {
		if err != nil {
			r.commitError = err.Error()
		} else {
			r.commitError = res.Refused[i]
			if r.commitError == "" {
				c.markDirty(r)
			}
		}
		c.cfg.Changed(r.spec.ID)
	}
	return err
}

// collectReady finds the dirty runs that have something to commit. It returns an encoded lifecycle.Checkpoint for
// each of them, and the runs themselves in the same order. It also returns a Failure for each run that cannot
// continue.
func (c *Coordinator) collectReady(v barn.View) (batch []json.RawMessage, runs []*run, failures []lifecycle.Failure) {
	c.mu.Lock()
	defer c.mu.Unlock()
	size := 0
	for id, r := range c.dirty {
		if size >= batchBytes {
			wake.Up(c.wake)
			break
		}
		delete(c.dirty, id)
		ready, err := c.advanceRun(v, r)
		var data []byte
		if err == nil && ready != nil {
			data, err = json.Marshal(ready)
		}
		if err == nil && len(data) > barn.MaxEntry-2*batchBytes {
			err = errs.E(errs.Invalid, "", "the checkpoint record is too large (%d bytes)", len(data)).WithHint("use fewer slices or fewer blocks")
		}
		switch {
		case errs.KindOf(err) == errs.Invalid:
			failures = append(failures, lifecycle.Failure{Run: id, Reason: err.Error(), Hint: errs.HintOf(err), Quality: r.quality})
		case err != nil:
			r.commitError = err.Error()
		case ready != nil:
			batch, runs, size = append(batch, data), append(runs, r), size+len(data)
		}
	}
	return batch, runs, failures
}
