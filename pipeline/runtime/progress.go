package runtime

import (
	"sync"
	"time"

	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/sdk"
)

// progressInterval is the minimum time between two progress reports.
const progressInterval = 250 * time.Millisecond

// counted is a slice that runs as a whole or as tasks.
type counted interface {
	Counts() map[string]engine.Count
	Usage() map[string]engine.Usage
	Times() (time.Time, []engine.BlockTime)
}

func progressOf(r counted, tasks func() *slicechan.Tasks) *slicechan.Progress {
	p := &slicechan.Progress{Counts: wireCounts(r.Counts(), r.Usage()), Times: wireTimes(r)}
	if tasks != nil {
		p.Tasks = tasks()
	}
	return p
}

// reportProgress periodically sends the counts and metrics if they have changed, until the returned function is
// called. tasks is nil unless the slice is a coordinator, which reports at once and then regardless of the counts.
func (s *slice) reportProgress(r counted, steps *sdk.Context, tasks func() *slicechan.Tasks) (stop func()) {
	reportMetrics := s.metricsReporter(steps)
	end := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		tick := time.NewTicker(progressInterval)
		defer tick.Stop()
		var last int64
		for wait := tasks == nil; ; wait = true {
			if wait {
				select {
				case <-end:
					return
				case <-tick.C:
				}
			}
			reportMetrics()
			if s.spec.Stream { // A streaming run reports its counts in checkpoints.
				continue
			}
			progress := progressOf(r, tasks)
			var sum int64
			for _, c := range progress.Counts {
				sum += c.In + c.Out + c.Bytes
			}
			if sum == last && tasks == nil {
				continue
			}
			last = sum
			if _, err := s.out.send(slicechan.Up{Progress: progress}); err != nil {
				s.log.Warn("cannot send progress", "error", err)
				return
			}
		}
	})
	return func() {
		close(end)
		wg.Wait()
		reportMetrics()
	}
}

// maxUsageBlocks is the largest number of blocks for which a slice reports resource usage. In a larger slice, the
// counts alone may fill the packet.
const maxUsageBlocks = 256

func wireCounts(counts map[string]engine.Count, usage map[string]engine.Usage) map[string]slicechan.Count {
	if len(counts) > maxUsageBlocks {
		usage = nil
	}
	m := make(map[string]slicechan.Count, len(counts))
	for name, c := range counts {
		u := usage[name]
		m[name] = slicechan.Count{
			In: c.In, Out: c.Out, Rejected: c.Rejected, Bytes: c.Bytes, TopReason: c.Why, TopReasonRows: c.WhyRows, Measures: c.Measures, FirstRows: c.FirstRows,
			BusyMicros: u.Busy.Microseconds(), Memory: u.Memory, Spilled: u.Spilled,
		}
	}
	return m
}

// wireTimes returns the timings that a run has measured so far, or nil before its first row.
func wireTimes(r counted) *slicechan.Times {
	firstRow, blocks := r.Times()
	if firstRow.IsZero() {
		return nil
	}
	out := &slicechan.Times{FirstRow: firstRow.UnixNano()}
	for _, b := range blocks[:min(len(blocks), slicechan.MaxTimedBlocks)] {
		out.Blocks = append(out.Blocks, slicechan.BlockTime{Block: b.Block, Began: b.Began.UnixNano(), Ended: b.Ended.UnixNano()})
	}
	return out
}
