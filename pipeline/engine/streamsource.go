package engine

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/operator"
)

// followed is a source that never ends, with the time of each of its splits.
type followed struct {
	s      *streaming
	b      *block
	trunk  *trunk
	reader follower

	splits map[string]*split // also those of other copies
	own    []*split
	known  bool // own has all splits of this copy
	ended  bool
	moved  bool // since the last cut

	failure error // ends the slice when checkpoint failAt is committed
	failAt  uint64

	holding bool // it reads only to get to a place where it can be cut
	until   time.Time
	problem atomic.Pointer[string]
	queued  atomic.Int64 // lines that a feed has sent, and that were not read
}

// follower is the root of a followed source. Its next returns io.EOF when nothing more is at hand.
type follower interface {
	root
	// listen asks the other system for more, in a goroutine of its own.
	listen(ctx context.Context) error
	// atHand reports whether next has something to do, and atCut whether reading could go on from here after a restart.
	atHand() bool
	atCut() bool
	// rest is called after each round, cut at each cut, and committed when that is committed.
	rest() error
	cut()
	committed()
	release() error
}

// split is a part of a followed source. Checkpoints have its exported fields.
type split struct {
	Position string `json:"position,omitempty"`
	watermark
	// N is the checkpoint that has last changed it. When the copies of a source have changed, the newest entry counts.
	N uint64 `json:"n"`

	name  string
	lag   int64
	ready bool
	// quiet is how long it has been at its end, by its connector's reports. heard is the last of them, zero after a row.
	quiet time.Duration
	heard time.Time

	// held is what the watermark will be when the split's unordered rows have ended, and unordered says that more may come.
	held      *watermark
	unordered bool
	leader    leader
	warned    time.Time // of a leader
}

func newFollowed(s *streaming, t *trunk) *followed {
	f := &followed{s: s, b: t.source, trunk: t, splits: map[string]*split{}}
	f.ended = s.Start.ReleaseOnly && f.b.Flow.Polled
	if folder, ok := s.r.job.Inputs[f.b.Name].(*FileSource); ok && f.b.Flow.Polled {
		f.reader = newWatching(f, folder)
	} else if f.b.Flow.Polled {
		f.reader = newPolling(f)
	} else {
		f.reader = newFeeding(f)
	}
	return f
}

func (f *followed) split(name string) *split {
	if f.splits[name] == nil {
		f.splits[name] = &split{watermark: watermark{Time: operator.NoTime}}
	}
	f.splits[name].name = name
	return f.splits[name]
}

func (f *followed) owns(names ...string) {
	f.own, f.known = f.own[:0], true
	for _, name := range names {
		f.own = append(f.own, f.split(name))
	}
}

// read notes that a split has brought some bytes or a new position.
func (f *followed) read(x *split, bytes int64) {
	if x.N, f.moved = f.s.n+1, true; bytes > 0 {
		x.quiet, x.heard = 0, time.Time{}
		f.s.pace.read += bytes
	}
}

// atEnd notes a report that a split has no more rows. The time between two reports counts only up to a bound, because
// they also lie far apart when the slice is too busy to take them.
func (x *split) atEnd(bound time.Duration) {
	now := time.Now()
	if !x.heard.IsZero() {
		x.quiet += min(now.Sub(x.heard), bound)
	}
	x.heard, x.ready, x.lag = now, true, 0
}

// failLater has the rows before a failure committed first. They may be nowhere else, as after a TRUNCATE.
func (f *followed) failLater(err error) {
	if f.failure, f.failAt = f.s.r.blockError(f.b, err), f.s.n; f.moved {
		f.failAt++
	}
}

func (f *followed) failsAfterCut() bool { return f.failAt > f.s.n }

func (f *followed) mayRead() bool {
	return !f.ended && (!f.reader.atCut() || !f.holding && !f.s.pace.spent())
}

func (f *followed) pending() bool { return f.mayRead() && f.reader.atHand() }

func (f *followed) inRound() bool { return f.pending() && time.Now().Before(f.until) }

// defaultIdle is how long a split must be at its end before it holds no other one back.
const defaultIdle = time.Minute

func (f *followed) idle(x *split) bool {
	return f.b.Flow.Clock != nil && x.quiet >= cmp.Or(f.b.Flow.Clock.Idle, f.s.scaled(defaultIdle))
}

func (f *followed) progress() progress {
	switch {
	case f.ended:
		return progress{time: operator.EndOfTime, ready: true}
	case !f.known:
		return progress{time: operator.NoTime}
	case len(f.own) == 0:
		return progress{time: operator.NoTime, idle: true, ready: true}
	}
	all, quiet := make([]progress, len(f.own)), f.own[0].quiet
	for i, x := range f.own {
		all[i], quiet = progress{time: x.Time, idle: f.idle(x), ready: x.ready}, min(quiet, x.quiet)
		if all[i].idle && f.b.Flow.Clock.Idle > 0 { // No row is coming that could confirm a far one.
			all[i].time = x.greatest()
		}
	}
	p := least(all)
	if p.idle && f.b.Flow.Clock.Idle > 0 {
		p.time = operator.Earlier(p.time, -quiet)
	}
	return p
}

func (f *followed) status() checkpoint.Source {
	s := checkpoint.Source{Block: f.b.Name, Splits: len(f.own), Paused: f.s.pace.spent()}
	if problem := f.problem.Load(); problem != nil {
		s.Problem = *problem
	}
	var slowest *split
	for _, x := range f.own {
		s.Lag += x.lag
		if slowest == nil || f.idle(slowest) && !f.idle(x) || f.idle(slowest) == f.idle(x) && cmp.Or(cmp.Compare(x.Time, slowest.Time), cmp.Compare(slowest.lag, x.lag)) < 0 {
			slowest = x
		}
	}
	if queued := f.queued.Load(); s.Paused && queued > s.Lag {
		s.Lag, s.Overrun = queued, true
	}
	if x := slowest; x != nil {
		s.Slowest = &checkpoint.Split{Name: x.name, Time: timeOf(x.Time), Lag: x.lag, AtEnd: !x.heard.IsZero(), Idle: f.idle(x)}
	}
	return s
}

func (s *Stream) scaled(d time.Duration) time.Duration {
	return time.Duration(float64(d) * cmp.Or(s.TimeScale, 1))
}

// outage is another system that is away. Nothing gives up on it.
type outage struct {
	pause time.Duration
	tell  func(problem string)
}

// wait returns an error that will not pass. After any other it waits, and returns nil.
func (o *outage) wait(ctx context.Context, s *Stream, err error) error {
	if !errors.Is(err, errs.Unavailable) || ctx.Err() != nil {
		return err
	}
	o.tell(err.Error())
	o.pause = nextPause(o.pause)
	select {
	case <-time.After(s.scaled(o.pause)):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func nextPause(last time.Duration) time.Duration {
	return min(max(2*last, 200*time.Millisecond), 30*time.Second)
}

func (o *outage) over() {
	if o.pause > 0 {
		o.pause = 0
		o.tell("")
	}
}

func (f *followed) outage() *outage {
	return &outage{tell: func(problem string) {
		if old := f.problem.Swap(&problem); problem != "" && (old == nil || *old != problem) {
			f.s.r.job.Env.Ctx.Log().Warn("a source cannot be read, and is tried again", "source", f.b.Name, "error", problem)
		}
	}}
}
