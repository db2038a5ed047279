package agent

import (
	"sync/atomic"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicechan"
)

// attemptTimes are what the agent measures for a run's trace. They are not saved with the attempt's record, because
// the leader keeps the times that were reported.
type attemptTimes struct {
	fetching, fetched, launched, stored moment
}

// moment is a time in nanoseconds since the Unix epoch, or 0 until it is marked.
type moment struct{ atomic.Int64 }

func (m *moment) mark() { m.Store(time.Now().UnixNano()) }

// message returns the agent's times together with those that the slice has sent.
func (t *attemptTimes) message(r *record) *apiv1.SliceTimes {
	out := &apiv1.SliceTimes{Fetching: t.fetching.Load(), Fetched: t.fetched.Load(), Launched: t.launched.Load(), Stored: t.stored.Load()}
	var own *slicechan.Times
	if r.Done != nil {
		own = r.Done.Times
	} else if r.Progress != nil {
		own = r.Progress.Times
	}
	if own == nil {
		return out
	}
	out.FirstRow, out.Blocks = own.FirstRow, map[string]*apiv1.BlockTime{}
	for _, b := range own.Blocks[:min(len(own.Blocks), slicechan.MaxTimedBlocks)] {
		out.Blocks[b.Block] = &apiv1.BlockTime{Began: b.Began, Ended: b.Ended}
	}
	return out
}
