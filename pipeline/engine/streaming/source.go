package streaming

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/operator"
)

// streamSource is an unbounded source, together with the position and watermark of each of its splits.
type streamSource struct {
	s      *Runner
	b      *block
	input  *files.Input
	reader follower
	rows   *storedRows // nil unless the connector sends changes by key
	// feedName identifies the shared feed that the positions belong to. It is empty if the source has a feed of its
	// own.
	feedName string

	splits          map[string]*Split // includes the splits of other copies
	assigned        []*Split
	assignmentKnown bool // assigned lists all splits of this copy
	ended           bool
	loaded          bool // like Split.loaded, for all splits
	refillsSink     bool // its rows replace those of a sink
	moved           bool // a position has changed since the last snapshot

	failure error // fails the slice once checkpoint failAt is committed
	failAt  uint64

	pausing  bool // read only as far as needed to reach a resumable position
	deadline time.Time
	problem  atomic.Pointer[string]
	queued   atomic.Int64 // lines received from a feed but not yet read
}

// follower reads one kind of unbounded source.
type follower interface {
	// next returns io.EOF when no more data is available right now. current returns the split of its last chunk.
	next(ctx context.Context) (files.Chunk, error)
	current() *Split
	// listen fetches more data from the external system. It runs in its own goroutine.
	listen(ctx context.Context) error
	// hasData reports whether next has work to do. resumable reports whether reading could resume from the current
	// position after a restart.
	hasData() bool
	resumable() bool
	// afterRound is called after each round, snapshot at each snapshot, and committed when that snapshot's
	// checkpoint is committed.
	afterRound() error
	snapshot()
	committed()
	release() error
}

// Split is one split of an unbounded source. Its exported fields are stored in checkpoints.
type Split struct {
	Position string `json:"position,omitempty"`
	watermark
	// N is the number of the last checkpoint in which the split changed. If the source's number of copies has
	// changed, several copies may have stored an entry for the same split. The entry with the highest N is then
	// used.
	N uint64 `json:"n"`
	// Consistent is true if the row store need not withhold rows for this split; see connector.Piece.
	Consistent bool `json:"consistent,omitempty"`

	name  string
	lag   int64
	ready bool
	// loaded is true once the rows that existed at the start have been read. Unlike ready, it needs no pause in the rows.
	loaded bool
	// idleFor is how long the split has been caught up, according to the connector's reports. lastAtEnd is the time
	// of the last report, or zero if a row has arrived since.
	idleFor   time.Duration
	lastAtEnd time.Time
	caughtUp  bool // there has been such a report since the last beginCatchUp

	// pendingWatermark becomes the watermark after the split's last unordered row. unordered means that more
	// unordered rows may arrive.
	pendingWatermark *watermark
	unordered        bool
	leading          leadingRow
	warnedAt         time.Time // time of the last warning about a leading row
}

func newStreamSource(s *Runner, in *files.Input) *streamSource {
	f := &streamSource{s: s, b: s.blocks[in.Block.Number], input: in, splits: map[string]*Split{}}
	f.ended = s.Start.ReleaseOnly && f.b.Flow.Polled
	if dir, ok := in.Source.(*files.FileSource); ok && f.b.Flow.Polled {
		f.reader = newDirFollower(f, dir)
	} else if f.b.Flow.Polled {
		f.reader = newPollFollower(f)
	} else {
		f.reader = newFeedFollower(f)
	}
	return f
}

func (f *streamSource) nextChunk(ctx context.Context) (Chunk, error) {
	c, err := f.reader.next(ctx)
	if err != nil {
		return Chunk{}, err
	}
	x := f.reader.current()
	return Chunk{Chunk: c, Split: x, Unordered: x.unordered}, nil
}

func (f *streamSource) split(name string) *Split {
	if f.splits[name] == nil {
		f.splits[name] = &Split{Time: operator.NoTime}
	}
	f.splits[name].name = name
	return f.splits[name]
}

func (f *streamSource) assign(names ...string) {
	f.assigned, f.assignmentKnown = f.assigned[:0], true
	for _, name := range names {
		f.assigned = append(f.assigned, f.split(name))
	}
}

// recordProgress records that a split has produced data or reached a new position.
func (f *streamSource) recordProgress(x *Split, bytes int64) {
	x.N, f.moved = f.s.n+1, true
	if bytes > 0 {
		x.idleFor, x.lastAtEnd = 0, time.Time{}
		f.s.pacer.read += bytes
	}
}

// markAtEnd records the connector's report that a split has no more rows, and adds the time since the previous
// report to the split's idle time. It adds at most maxGap, because a long gap may only mean that the slice was too
// busy to process the reports.
func (x *Split) markAtEnd(maxGap time.Duration) {
	now := time.Now()
	if !x.lastAtEnd.IsZero() {
		x.idleFor += min(now.Sub(x.lastAtEnd), maxGap)
	}
	x.lastAtEnd, x.lag = now, 0
	x.ready, x.loaded, x.caughtUp = true, true, true
}

// failLater delays a failure until the rows that were read before it are committed. Failing immediately could lose
// those rows, because the external system may no longer have them, for example after a TRUNCATE.
func (f *streamSource) failLater(err error) {
	f.failure, f.failAt = f.s.blockError(f.b, err), f.s.n
	if f.moved {
		f.failAt++
	}
}

func (f *streamSource) failsAfterSnapshot() bool { return f.failAt > f.s.n }

func (f *streamSource) mayRead() bool {
	seeksCorrection := f.s.held.active && f.b.Flow.Changes != nil
	return !f.ended && (seeksCorrection || !f.reader.resumable() || !f.pausing && !f.s.pacer.budgetSpent())
}

func (f *streamSource) pending() bool { return f.mayRead() && f.reader.hasData() }

func (f *streamSource) inRound() bool { return f.pending() && time.Now().Before(f.deadline) }

// defaultIdle is how long a split must be caught up before it stops holding back the watermark.
const defaultIdle = time.Minute

func (f *streamSource) idle(x *Split) bool {
	return f.b.Flow.EventTime != nil && x.idleFor >= cmp.Or(f.b.Flow.EventTime.Idle, f.s.TimeScale.Apply(defaultIdle))
}

func (f *streamSource) progress() progress {
	switch {
	case f.ended:
		return progress{time: operator.EndOfTime, ready: true}
	case !f.assignmentKnown:
		return progress{time: operator.NoTime}
	case len(f.assigned) == 0:
		return progress{time: operator.NoTime, idle: true, ready: true}
	}
	all, idleFor := make([]progress, len(f.assigned)), f.assigned[0].idleFor
	for i, x := range f.assigned {
		all[i], idleFor = progress{time: x.Time, idle: f.idle(x), ready: x.ready}, min(idleFor, x.idleFor)
		if all[i].idle && f.b.Flow.EventTime.Idle > 0 { // Accept any outlier now, because no row will arrive to confirm it.
			all[i].time = x.includingOutlier()
		}
	}
	p := combineProgress(all)
	if p.idle && f.b.Flow.EventTime.Idle > 0 {
		p.time = operator.RewindWatermark(p.time, -idleFor)
	}
	return p
}

func (f *streamSource) status() checkpoint.Source {
	s := checkpoint.Source{Block: f.b.Name, Splits: len(f.assigned), Paused: f.s.pacer.budgetSpent()}
	if problem := f.problem.Load(); problem != nil {
		s.Problem = *problem
	}
	var slowest *Split
	for _, x := range f.assigned {
		s.Lag += x.lag
		if slowest == nil || f.idle(slowest) && !f.idle(x) || f.idle(slowest) == f.idle(x) && cmp.Or(cmp.Compare(x.Time, slowest.Time), cmp.Compare(slowest.lag, x.lag)) < 0 {
			slowest = x
		}
	}
	if queued := f.queued.Load(); s.Paused && queued > s.Lag {
		s.Lag, s.Overrun = queued, true
	}
	if x := slowest; x != nil {
		s.Slowest = &checkpoint.Split{Name: x.name, Time: timeOf(x.Time), Lag: x.lag, AtEnd: !x.lastAtEnd.IsZero(), Idle: f.idle(x)}
	}
	return s
}

func (f *streamSource) newRetrier() *retrier {
	return &retrier{report: func(problem string) {
		if old := f.problem.Swap(&problem); problem != "" && (old == nil || *old != problem) {
			f.s.log.Warn("cannot read from source; retrying", "source", f.b.Name, "error", problem)
		}
	}}
}
