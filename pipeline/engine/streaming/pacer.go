package streaming

import (
	"slices"
	"time"

	"github.com/runink/runink/internal/plan"
)

// pacer decides when a slice requests a checkpoint, and how much its sources may read until then. A barrier queues
// behind all data that was read before it, so reading too far ahead would delay the checkpoint. The sources
// therefore get a read budget: the amount that can be processed in one interval, as measured at the last checkpoint.
// If no checkpoint can be committed, the sources use up the budget and pause.
type pacer struct {
	interval     time.Duration
	lastSnapshot time.Time
	awaited      bool // a source's sender is waiting for the next checkpoint
	// budget is the number of bytes that sources may read between two snapshots. read counts the bytes since the
	// last snapshot, and previousRead counts the bytes in the preceding interval.
	budget, read, previousRead int64
}

const (
	minReadBudget = 16 << 10
	maxReadBudget = 256 << 20
)

func newPacer(p *plan.Plan) pacer {
	initialBudget := int64(4 << 20)
	if slices.ContainsFunc(p.Blocks, func(b plan.Block) bool { return b.UsesLLM() || b.RunsUserCode() }) { // Start with a small budget, because model calls and Go steps may be very slow.
		initialBudget = minReadBudget
	}
	return pacer{interval: p.Stream.CheckpointInterval, lastSnapshot: time.Now(), budget: initialBudget}
}

// awaitedInterval replaces a longer interval while a sender is waiting. It limits the load that senders can put on the
// coordinator and the sinks.
const awaitedInterval = 50 * time.Millisecond

func (p *pacer) timeLeft(now time.Time) time.Duration {
	interval := p.interval
	if p.awaited {
		interval = min(interval, awaitedInterval)
	}
	return interval - now.Sub(p.lastSnapshot)
}

func (p *pacer) budgetSpent() bool { return p.read >= p.budget }

func (p *pacer) hasRoom(bytes int64) bool { return p.read+bytes <= p.budget }

func (p *pacer) startInterval() {
	p.lastSnapshot, p.previousRead, p.read, p.awaited = time.Now(), p.read, 0, false
}

// committed adjusts the budget according to how long the last barrier took. The time spent storing blobs is
// excluded, because reading less would not make a slow store faster.
func (p *pacer) committed(storeTime time.Duration) {
	switch ratio := float64(max(p.interval, time.Second)) / float64(max(time.Since(p.lastSnapshot)-storeTime, 1)); {
	case ratio < 1:
		p.budget = max(min(p.budget, int64(float64(p.previousRead)*min(ratio, 0.5))), minReadBudget)
	case p.previousRead >= p.budget:
		p.budget = min(int64(float64(p.budget)*min(ratio, 4)), maxReadBudget)
	}
}
