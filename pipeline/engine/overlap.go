package engine

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/parallel"
)

// Independent stages overlap. A stage starts as soon as the previous one has handed out its last chunk, if it shares no
// block with a stage that is still running. The small tables of a star join are thus read at the same time, and no more
// chunks are in memory than the workers could take anyway.

// maxLanes is the number of stages that may run at a time.
const maxLanes = 8

// lane holds the workers of one running stage.
type lane struct {
	workers []*worker
	// exhausted is called when the stage has no more chunks. It may be nil.
	exhausted func()
}

// runningStage is a stage that runs in the background.
type runningStage struct {
	*stage
	lane        *lane
	done        *parallel.Future
	exhausted   chan struct{}
	traced      parallel.Counter
	cancelLater context.CancelCauseFunc
}

// overlap starts the stages of a run in their order.
type overlap struct {
	r       *Run
	running []*runningStage // oldest first
	// ctx ends when a running stage fails. A failure cancels only the later stages, so the run reports the same error as
	// if they had run one at a time.
	ctx context.Context
}

// mayOverlap reports whether a stage has no effect but on the built-in steps that it feeds.
func (r *Run) mayOverlap(t *stage) bool {
	if r.job.Workers == 1 || r.job.Stream != nil || len(r.g.loops) > 0 || t.in != nil && !t.in.spooled {
		return false
	}
	for x := range t.reach.exits {
		if e := r.g.exits[x].edge; e == nil || !e.spooled {
			return false
		}
	}
	return !slices.ContainsFunc(t.reach.blocks, func(b *block) bool {
		return b.Connector != nil || b.Kind == plan.KindStep && (b.RunsUserCode() || b.UsesLLM() || b.Annotates != nil)
	})
}

// run calls do for a stage, in the background if the stage may overlap. It returns the error of any earlier stage that it
// had to wait for.
func (o *overlap) run(ctx context.Context, t *stage, do func(context.Context, *lane) error) error {
	if !o.r.mayOverlap(t) {
		if err := o.wait(len(o.running)); err != nil {
			return err
		}
		return do(ctx, o.r.lane(0))
	}
	needed := max(len(o.running)-min(o.r.job.Workers, maxLanes)+1, 0)
	for i, s := range o.running {
		if slices.ContainsFunc(s.reach.blocks, func(b *block) bool { return slices.Contains(t.reach.blocks, b) }) {
			needed = max(needed, i+1)
		}
	}
	if err := o.wait(needed); err != nil {
		return err
	}
	if len(o.running) > 0 {
		last := o.running[len(o.running)-1]
		<-last.exhausted
		last.traced.Await(1)
		ctx = o.ctx
	}
	o.start(ctx, t, do)
	return nil
}

func (o *overlap) start(ctx context.Context, t *stage, do func(context.Context, *lane) error) {
	s := &runningStage{stage: t, exhausted: make(chan struct{})}
	for i := 0; s.lane == nil; i++ {
		if l := o.r.lane(i); !slices.ContainsFunc(o.running, func(other *runningStage) bool { return other.lane == l }) {
			s.lane = l
		}
	}
	exhausted := sync.OnceFunc(func() {
		s.traced.Advance()
		close(s.exhausted)
	})
	o.ctx, s.cancelLater = context.WithCancelCause(ctx)
	s.done = parallel.Go(func() error {
		defer exhausted()
		err := do(ctx, &lane{s.lane.workers, exhausted})
		if err != nil {
			s.cancelLater(err)
		}
		return err
	})
	o.running = append(o.running, s)
}

// wait waits for the n oldest stages. If one has failed, it waits for all.
func (o *overlap) wait(n int) (err error) {
	for ; len(o.running) > 0 && (n > 0 || err != nil); n-- {
		err = cmp.Or(err, o.running[0].done.Wait())
		o.running = o.running[1:]
	}
	return err
}

// lane returns lane i. Only the goroutine that starts the stages calls it.
func (r *Run) lane(i int) *lane {
	if l := r.lanes[i].Load(); l != nil {
		return l
	}
	l := &lane{}
	for n := range r.job.Workers {
		l.workers = append(l.workers, newWorker(r, n))
	}
	r.lanes[i].Store(l)
	return l
}
