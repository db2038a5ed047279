// Package endless is the leader's part in runs that never end. It orders their checkpoints, commits them, and hands the
// committed rows to publishers. Package checkpoint has the rules.
//
// All that it knows beside Barn is what the slices have said, and they say it again to the next leader.
package endless

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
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
)

// Blobs is what a Coordinator needs of the artifact store.
type Blobs interface {
	Open(ctx context.Context, digest string) (io.ReadCloser, error)
	Pass(ctx context.Context, herd, digest string, size int64, next artifacts.Source) (int, error)
}

// Config is what a Coordinator needs.
type Config struct {
	Barn    *barn.Barn
	Tables  *model.Cache
	Blobs   Blobs
	Plan    func(ctx context.Context, bundle string) (*plan.Plan, error)
	Propose func(ctx context.Context, kind string, essential bool, payload, out any) error
	// Lineage makes the record of a run with such counts.
	Lineage func(*model.Spec, *plan.Plan, map[string]model.Count) (json.RawMessage, error)
	// Rescale has a run taken over by one with such copies, as plan.Plan.Scaled takes them.
	Rescale func(ctx context.Context, old *model.Spec, copies map[string]int32) error
	// Changed is told when there is something new to see of a run.
	Changed   func(run string)
	TimeScale float64
	Log       *slog.Logger
}

// Coordinator serves one leadership. Safe for concurrent use.
type Coordinator struct {
	cfg  Config
	wake chan struct{}

	mu    sync.Mutex
	runs  map[string]*run
	dirty map[string]*run
}

// New returns a Coordinator. It does nothing before Run.
func New(cfg Config) *Coordinator {
	return &Coordinator{cfg: cfg, wake: make(chan struct{}, 1), runs: map[string]*run{}, dirty: map[string]*run{}}
}

func (c *Coordinator) scaled(d time.Duration) time.Duration {
	return time.Duration(float64(d) * c.cfg.TimeScale)
}

// Run returns when ctx, the leadership's, ends.
func (c *Coordinator) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return c.tidy(ctx) })
	g.Go(func() error { return c.scale(ctx) })
	g.Go(func() error {
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for {
			select {
			case <-c.wake:
			case <-tick.C:
				c.touchAll()
			case <-ctx.Done():
				return nil
			}
			if err := c.pass(ctx); err != nil && ctx.Err() == nil {
				c.cfg.Log.Warn("checkpoints are not committed yet", "err", err)
			}
		}
	})
	return g.Wait()
}

// Touch has a run looked at again.
func (c *Coordinator) Touch(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r := c.runs[id]; r != nil {
		c.touch(r)
	}
}

func (c *Coordinator) touch(r *run) {
	c.dirty[r.spec.ID] = r
	signal(c.wake)
}

func (c *Coordinator) touchAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, r := range c.runs {
		c.dirty[id] = r
	}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// batchBytes is the size at which an entry takes no further run.
const batchBytes = barn.MaxEntry / 4

// pass looks at the runs that have news, and commits what is ready in one entry. What comes meanwhile waits for the next
// pass, so entries get larger and not more as runs do.
func (c *Coordinator) pass(ctx context.Context) error {
	v, err := c.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	batch, runs, failures := c.gather(v)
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
		if r.problem = ""; err != nil {
			r.problem = err.Error()
		} else if r.problem = res.Refused[i]; r.problem == "" {
			c.touch(r)
		}
		c.cfg.Changed(r.spec.ID)
	}
	return err
}

// gather returns encoded values of lifecycle.Checkpoint with their runs, and the runs that cannot go on.
func (c *Coordinator) gather(v barn.View) (batch []json.RawMessage, runs []*run, failures []lifecycle.Failure) {
	c.mu.Lock()
	defer c.mu.Unlock()
	size := 0
	for id, r := range c.dirty {
		if size >= batchBytes {
			signal(c.wake)
			break
		}
		delete(c.dirty, id)
		ready, err := c.step(v, r)
		var data []byte
		if err == nil && ready != nil {
			data, err = json.Marshal(ready)
		}
		if err == nil && len(data) > barn.MaxEntry-2*batchBytes {
			err = errs.E(errs.Invalid, "", "a checkpoint needs a record of %d bytes, which is too large", len(data)).WithHint("use fewer slices, or fewer blocks")
		}
		switch {
		case errs.KindOf(err) == errs.Invalid:
			failures = append(failures, lifecycle.Failure{Run: id, Reason: err.Error(), Hint: errs.HintOf(err), Quality: r.quality})
		case err != nil:
			r.problem = err.Error()
		case ready != nil:
			batch, runs, size = append(batch, data), append(runs, r), size+len(data)
		}
	}
	return batch, runs, failures
}
