package streaming

import (
	"context"
	"errors"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/wake"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/planner"
	"github.com/runink/runink/pipeline/spill"
)

// Runner runs the unbounded stages of a slice in rounds. In each round, the data available at each input is
// pushed through that input's stage. No worker runs between two rounds, so that is when watermarks advance and
// snapshots are taken.
//
// The snapshots of all slices for checkpoint n must reflect exactly the same input rows. Otherwise a restart would
// lose rows or process them twice. The danger is that inputs reach the checkpoint at different times, so a fast
// input could add later rows to the state while a slow one is still catching up. Barrier alignment prevents this:
//
//   - When the coordinator orders a checkpoint, or a barrier arrives on any edge, each source reads only until it
//     reaches a position from which it can resume.
//   - An edge is not read past its barrier. Its small queue fills up, and backpressure stops the sender.
//   - Once all inputs are aligned, the slice sends the barrier on its outgoing edges, writes its state and closes a
//     part of each output.
//   - The blobs are stored in the background while the next rounds run. The slice reports to the coordinator only
//     after they are durable.
//
// Sources acknowledge their positions to external systems only after the checkpoint is committed, so all later rows
// can be replayed.
type Runner struct {
	*Stream
	slice  *planner.Slice
	engine Engine
	pause  *Pause
	expand func(string) (string, error)
	log    *slog.Logger
	budget *spill.Budget
	wake   chan struct{}

	blocks   []*block
	byName   map[string]*block
	incoming []*edgeInput // by edge number; nil except for unbounded edges from other slices
	outgoing []*edgeOutput
	sources  []*streamSource
	edges    []*edgeInput
	steps    []*block // steps with keyed state
	outputs  []*Output

	order checkpoint.Order
	snapshotState
	pacer pacer

	held         heldFailures
	redactErrors bool

	progress     []progress // by block
	lastStatus   checkpoint.Status
	lastStatusAt time.Time

	background sync.WaitGroup
	fail       context.CancelCauseFunc
}

// maxRoundTime limits how long each input is read in one round, so that no input starves the others.
const maxRoundTime = 50 * time.Millisecond

func (s *Runner) wakeUp() {
	wake.Up(s.wake)
}

// spawn runs f in a background goroutine. If f returns an error, the slice fails.
func (s *Runner) spawn(f func() error) {
	s.background.Go(func() {
		if err := f(); err != nil {
			s.fail(err)
		}
	})
}

// Run runs the unbounded stages until the final checkpoint is committed. The bounded stages must have run already.
func (s *Runner) Run(ctx context.Context) (err error) {
	ctx, s.fail = context.WithCancelCause(ctx)
	defer func() {
		s.fail(err)
		for _, f := range s.sources { // Close the files before waiting, because an open file can block the connector's listing.
			err = errs.Join(err, f.reader.release())
		}
		s.background.Wait()
		err = errs.Join(err, s.release())
	}()
	if err := s.engine.Begin(ctx); err != nil {
		return err
	}
	if err := s.planHolding(); err != nil {
		return err
	}
	if err := s.restore(ctx); err != nil {
		return err
	}
	s.planReplacement()
	for _, f := range s.sources {
		if !f.ended {
			s.spawn(func() error { return s.blockError(f.b, f.reader.listen(ctx)) })
		}
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for !s.order.Finished {
		busy, err := s.round(ctx)
		if err != nil {
			return err
		}
		s.applyDeferredOrder()
		timer.Reset(s.reportStatus())
		if busy {
			s.wakeUp()
		}
		select {
		case order := <-s.Link.Orders():
			s.applyOrder(order)
		case <-s.wake:
		case <-timer.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return s.end(ctx)
}

func (s *Runner) applyOrder(order checkpoint.Order) {
	if order.Committed == s.n && s.order.Committed < s.n {
		s.pacer.committed(order.StoreTime)
		for _, f := range s.sources {
			f.reader.committed()
		}
	}
	if order.CatchUp && !s.order.CatchUp {
		s.beginCatchUp()
	}
	s.order = order
}

// round does all the work that is possible without waiting, and reports whether there may be more.
func (s *Runner) round(ctx context.Context) (busy bool, err error) {
	if err := s.engine.Refresh(ctx); err != nil {
		return false, err
	}
	aligning := s.order.Cut > s.n || slices.ContainsFunc(s.edges, (*edgeInput).atBarrier)
	for _, f := range s.sources {
		f.pausing = aligning || s.order.Stop
		if f.pending() {
			f.deadline, busy = time.Now().Add(maxRoundTime), true
			if err := errs.Join(s.engine.RunSource(ctx, f.b.Block, f.nextChunk), s.blockError(f.b, f.reader.afterRound())); err != nil {
				return false, err
			}
		}
		if f.failure != nil && max(s.order.Committed, s.Start.N) >= f.failAt {
			return false, f.failure
		}
		f.ended = f.ended || s.order.Drain && f.reader.resumable()
	}
	for _, e := range s.edges {
		if e.pending() {
			e.deadline, busy = time.Now().Add(maxRoundTime), true
			if err := s.engine.RunEdge(ctx, e.e, e.next); err != nil {
				return false, err
			}
		}
	}
	if err := s.checkHeld(false); err != nil {
		return false, err
	}
	snapshot := aligning && s.aligned() && !s.held.active
	if err := s.advance(ctx, snapshot); err != nil {
		return false, err
	}
	if snapshot {
		if err := s.checkHeld(true); err != nil {
			return false, err
		}
	}
	if s.held.active && !snapshot {
		return busy, nil
	}
	for _, o := range s.outputs {
		if err := o.flushDirect(ctx); err != nil {
			return false, err
		}
	}
	if !snapshot {
		return busy, nil
	}
	return true, s.takeSnapshot(ctx)
}

// aligned reports whether all inputs are ready for the next snapshot: every edge is at its barrier, and every source
// is at a resumable position.
func (s *Runner) aligned() bool {
	return !slices.ContainsFunc(s.edges, func(e *edgeInput) bool { return !e.atBarrier() }) &&
		!slices.ContainsFunc(s.sources, func(f *streamSource) bool { return !f.reader.resumable() })
}

// sourcesDone reports whether no source will produce any more rows.
func (s *Runner) sourcesDone() bool {
	return !slices.ContainsFunc(s.sources, func(f *streamSource) bool {
		return !f.ended && !(s.order.Stop && !s.order.Drain && f.reader.resumable())
	})
}

// statusInterval is how often a slice reports its progress.
const statusInterval = time.Second

// reportStatus sends the slice's status, which includes any request for a checkpoint, if it has changed. It returns
// how long the slice may sleep before it must check again.
func (s *Runner) reportStatus() time.Duration {
	now, wait, requested := time.Now(), statusInterval, s.lastStatus.Requested
	switch timeLeft := s.pacer.timeLeft(now); {
	case s.justStopped() || s.pacer.budgetSpent() || s.engine.HasNewTables() || s.rulesDue(now) || slices.ContainsFunc(s.sources, (*streamSource).failsAfterSnapshot):
		requested = s.n + 1
	case requested > s.n || !s.changed():
	case timeLeft <= 0:
		requested = s.n + 1
	default:
		wait = min(wait, timeLeft)
	}
	for _, b := range s.steps {
		if due := b.keyed.Due(); len(b.keyed.Timed.Times) == 0 && due > now.UnixNano() {
			wait = min(wait, time.Duration(due-now.UnixNano()))
		}
	}
	if requested == s.lastStatus.Requested && now.Sub(s.lastStatusAt) < statusInterval {
		return wait
	}
	status := checkpoint.Status{Requested: requested}
	for _, f := range s.sources {
		status.Sources = append(status.Sources, f.status())
	}
	for _, b := range s.steps {
		status.Steps = append(status.Steps, stepStatus(b))
	}
	status.Busy = s.engine.Busy()
	s.lastStatusAt = now
	if !reflect.DeepEqual(status, s.lastStatus) {
		s.lastStatus = status
		s.Link.Status(&status)
	}
	return wait
}

// justStopped reports whether the slice's sources have stopped since the last snapshot.
func (s *Runner) justStopped() bool {
	return len(s.sources) > 0 && !s.sourcesWereDone && s.sourcesDone()
}

func stepStatus(b *block) checkpoint.Step {
	k := b.keyed
	step := checkpoint.Step{Block: b.Name, Keys: k.Store().Len(), Bytes: k.Store().Size()}
	if k.Timed.BuffersRows() && len(k.Timed.Times) > 0 {
		step.Watermark, step.Due = timeOf(k.Now), timeOf(k.Due())
	}
	return step
}

func timeOf(t int64) time.Time {
	if t == operator.NoTime || t >= operator.EndOfTime {
		return time.Time{}
	}
	return time.Unix(0, t).UTC()
}

// end closes the edges. Any work done since the last checkpoint is repeated by the next run.
func (s *Runner) end(ctx context.Context) error {
	var wg sync.WaitGroup
	for _, e := range s.edges {
		wg.Go(func() { e.discard(ctx) })
	}
	err := s.eachOutgoing(func(x *edgeOutput) error { return x.Close(ctx) })
	if err != nil {
		s.fail(err)
	}
	wg.Wait()
	return context.Cause(ctx)
}

func (s *Runner) release() (err error) {
	for _, o := range s.outputs {
		err = errors.Join(err, o.release())
	}
	return errors.Join(err, closeBlobs(s.segments))
}

// rulesDue reports whether quality rules need a checkpoint even though nothing has changed. Rules are evaluated at
// checkpoints, and they must also be evaluated when no rows arrive.
func (s *Runner) rulesDue(now time.Time) bool {
	return now.Sub(s.pacer.lastSnapshot) >= checkpoint.EvaluationInterval(s.slice.Plan.Stream) &&
		slices.ContainsFunc(s.blocks, func(b *block) bool { return len(b.Quality) > 0 })
}
