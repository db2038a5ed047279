package runtime

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/runink/runink/internal/data/quality"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/exchange"
	"github.com/runink/runink/pipeline/engine/files"
)

// runMembers runs the slices that share this process. Each has its own workers, memory budget, sources, outputs and
// checkpoint reports, as it would in a process of its own. They share what shared holds: the steps' environment and
// the scratch space.
func (s *slice) runMembers(ctx context.Context, shared engine.Job, connectors *connect.Connectors) (_ *slicechan.Done, err error) {
	jobs := make([]engine.Job, len(s.spec.Members))
	for i, m := range s.spec.Members {
		job := &jobs[i]
		if *job, err = s.memberJob(shared, m); err != nil {
			return nil, err
		}
		if err := s.openConnectorSources(job, connectors); err != nil {
			return nil, err
		}
		if s.spec.Stream {
			if job.Stream, err = s.openStream(ctx, i, connectors, job.Env); err != nil {
				return nil, err
			}
			defer func() { err = errors.Join(err, closeDirect(job.Stream)) }()
		}
	}
	return s.runWhole(ctx, jobs...)
}

func (s *slice) memberJob(job engine.Job, m slicechan.Member) (_ engine.Job, err error) {
	job.Slice, job.Memory, job.Workers = m.Slice, m.Memory/2, int(max(m.MilliCPU+999, 1000)/1000)
	job.Inputs, job.Outputs = map[string]files.Source{}, map[string]io.Writer{}
	job.Send, job.Receive = map[int]exchange.Sender{}, map[int]exchange.Receiver{}
	for block, in := range s.inputs {
		if !slices.Contains(s.plan.SlicesOf(block), m.Slice) {
			continue
		}
		if job.Inputs[block], err = files.InputSource(in.file, in.size); err != nil {
			return job, err
		}
	}
	for name, f := range s.outputs {
		if slice, block, _ := slicechan.SplitOutput(name); slice == m.Slice {
			job.Outputs[block] = f
		}
	}
	return job, nil
}

// memberRuns holds the prepared slices of a process, and implements counted for all of them together.
type memberRuns struct {
	plan *plan.Plan
	runs []*engine.Run
}

// run runs the slices concurrently, and returns the parts that each has written. The first error cancels ctx
// through fail, and is returned with the parts that hold dead letters.
func (m memberRuns) run(ctx context.Context, fail context.CancelCauseFunc) ([][]files.Part, error) {
	var (
		wg       sync.WaitGroup
		once     sync.Once
		firstErr error
	)
	parts := make([][]files.Part, len(m.runs))
	for i, r := range m.runs {
		wg.Go(func() {
			outcome, err := r.Run(ctx)
			if err != nil {
				once.Do(func() { firstErr = err })
				fail(err)
				return
			}
			parts[i] = outcome.Parts
		})
	}
	wg.Wait()
	for i := 0; i < len(parts) && firstErr != nil; i++ {
		parts[i] = m.runs[i].DeadLetters()
	}
	return parts, firstErr
}

// Counts implements counted.
func (m memberRuns) Counts() map[string]engine.Count {
	sums := m.runs[0].Counts()
	for _, r := range m.runs[1:] {
		for block, c := range r.Counts() {
			sum := sums[block].Merge(c)
			sum.Measures = slices.Clone(c.Measures)
			for i, earlier := range sums[block].Measures {
				sum.Measures[i] = quality.Add(&m.plan.Find(block).Quality[i], earlier, c.Measures[i])
			}
			if sum.FirstRows = sums[block].FirstRows; sum.FirstRows == nil {
				sum.FirstRows = c.FirstRows
			}
			sums[block] = sum
		}
	}
	return sums
}

// Usage implements counted.
func (m memberRuns) Usage() map[string]engine.Usage {
	sums := m.runs[0].Usage()
	for _, r := range m.runs[1:] {
		for block, u := range r.Usage() {
			sums[block] = sums[block].Merge(u)
		}
	}
	return sums
}

// Times implements counted. A block is active from the start of its first copy to the end of its last.
func (m memberRuns) Times() (firstRow time.Time, blocks []engine.BlockTime) {
	at := map[string]int{}
	for _, r := range m.runs {
		first, times := r.Times()
		if firstRow.IsZero() || !first.IsZero() && first.Before(firstRow) {
			firstRow = first
		}
		for _, t := range times {
			i, seen := at[t.Block]
			if !seen {
				at[t.Block], blocks = len(blocks), append(blocks, t)
				continue
			}
			if t.Began.Before(blocks[i].Began) {
				blocks[i].Began = t.Began
			}
			if t.Ended.After(blocks[i].Ended) {
				blocks[i].Ended = t.Ended
			}
		}
	}
	return firstRow, blocks
}
