package runtime

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/engine"
)

// resize lists the slice's sources. It returns the request for another attempt if they are large, or if the plan asks
// for workers that the cluster can provide.
func (s *slice) resize(ctx context.Context, job *engine.Job) (*slicechan.Resize, error) {
	taskBytes := cmp.Or(s.spec.Scaling.TaskBytes, slicechan.DefaultTaskBytes)
	size, err := job.MeasureSources(ctx)
	if err != nil {
		return nil, err
	}
	if size.Tasks(taskBytes) >= slicechan.MinTasks { // A filter may exclude most of the files.
		d, err := engine.Divide(ctx, *job)
		if err != nil {
			return nil, err
		}
		size = d.Input
		if err := d.Close(); err != nil {
			return nil, err
		}
	}
	s.inputBytes = size.Bytes
	if size.Tasks(taskBytes) >= slicechan.MinTasks {
		unsplittable, err := engine.WhyUnsplittable(s.plan, job.Program.Formats)
		return &slicechan.Resize{InputBytes: size.Bytes, Unsplittable: unsplittable}, err
	}
	parallel := slices.IndexFunc(s.plan.Blocks, func(b plan.Block) bool { return b.Workers > 1 })
	if parallel < 0 || !s.spec.Scaling.CanGrow {
		return nil, nil
	}
	return s.resizeFor(job, s.plan.Blocks[parallel].Name)
}

// resizeFor returns the request for workers for a costly step, or nil if the plan cannot have any.
func (s *slice) resizeFor(job *engine.Job, step string) (*slicechan.Resize, error) {
	unsplittable, err := engine.WhyUnsplittable(s.plan, job.Program.Formats)
	if err != nil || unsplittable != "" {
		return nil, errs.Wrap("divide the plan", err)
	}
	return &slicechan.Resize{InputBytes: s.inputBytes, CostlyStep: step}, nil
}

// A first attempt gives up once its user code has run for costlyAfter, plus twice the time that opening its steps took.
// It cannot know how much work remains, so this limits the loss in either case: if it starts again too early, or too
// late. The slice looks at its steps every costSampleInterval. Workers do not help a step that waits at one row, so
// the step must also have advanced in minAdvances samples, including the last.
const (
	costlyAfter        = 5 * time.Second
	costSampleInterval = 50 * time.Millisecond
	minAdvances        = 3
)

// mayRestartForWorkers reports whether the attempt may be given up if its user code proves to be slow. That would
// repeat a step's effects outside the run.
func (s *slice) mayRestartForWorkers() bool {
	scaling := s.spec.Scaling
	if scaling == nil || scaling.Role != slicechan.RoleFirst || !scaling.CanGrow {
		return false
	}
	return !slices.ContainsFunc(s.plan.Blocks, func(b plan.Block) bool { return b.UsesLLM() || b.Connects() })
}

// watchCost measures how long the user code of r runs, until ctx is done. If it is costly, watchCost passes a request
// for workers to runUnlessCostly.
func (s *slice) watchCost(ctx context.Context, job *engine.Job, r *engine.Run, opening time.Duration) {
	tick := time.NewTicker(costSampleInterval)
	defer tick.Stop()
	limit := max(s.spec.TimeScale.Apply(costlyAfter), costlyAfter) + 2*opening
	var (
		step     string
		manyRows bool
		busy     time.Duration
	)
	for advances := 0; busy < limit || !manyRows || advances < minAdvances; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		step, manyRows = r.SampleUserCode()
		if step != "" {
			busy += costSampleInterval
		}
		if manyRows {
			advances++
		}
	}
	resize, err := s.resizeFor(job, step)
	if err != nil {
		s.log.Warn("cannot ask for workers", "error", err)
	}
	if resize != nil {
		s.costly <- resize
	}
}

// runUnlessCostly is like run, but returns as soon as the slice asks for workers. It does not wait for the steps then,
// because a call of user code cannot be interrupted. They end with the process.
func (s *slice) runUnlessCostly(ctx context.Context) (*slicechan.Done, error) {
	if s.spec.Scaling == nil || !s.spec.Scaling.CanGrow {
		return s.run(ctx)
	}
	type result struct {
		done *slicechan.Done
		err  error
	}
	s.costly = make(chan *slicechan.Resize, 1)
	ended := make(chan result, 1)
	go func() {
		done, err := s.run(ctx)
		ended <- result{done, err}
	}()
	select {
	case r := <-ended:
		return r.done, r.err
	case resize := <-s.costly:
		return &slicechan.Done{Resize: resize}, nil
	}
}
