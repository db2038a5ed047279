package engine

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/pipeline/operator"
)

// Stream is what a slice of an endless run has beside its Job.
type Stream struct {
	Start checkpoint.Start
	Store Store
	Link  Link
	// Direct are the sinks that get their rows at once, by block.
	Direct map[string]*Publisher
	// TimeScale multiplies the waits for other systems; 0 is 1.
	TimeScale float64
	// Temporary says that no later run goes on from the checkpoints.
	Temporary bool
}

// Link connects a slice with its coordinator. No method blocks.
type Link interface {
	// Orders has the newest order that was not taken yet.
	Orders() <-chan checkpoint.Order
	Status(*checkpoint.Status)
	// Problem says what a sink or step waits for, until it is called with "".
	Problem(text string)
	Report(*checkpoint.Report)
	Receipt(*checkpoint.Receipt)
}

// streaming runs the endless trunks of a slice in rounds. A round carries what each input has at hand through its trunk.
// Between two rounds no worker runs, so that is where time advances and checkpoints are cut.
type streaming struct {
	*Stream
	r       *Run
	wake    chan struct{}
	sources []*followed
	edges   []*edgeInput
	steps   []*block // with a Keyed
	outputs []*streamOutput

	order checkpoint.Order
	saver
	pace pace

	progress []progress // by block
	sent     []progress // by exit
	said     checkpoint.Status
	saidAt   time.Time
	fresh    time.Time // when the bounded trunks have run
	tables   checkpoint.Tables

	background sync.WaitGroup
	fail       context.CancelCauseFunc
}

// roundTime bounds a round, so that no input waits long for another.
const roundTime = 50 * time.Millisecond

func newStreaming(r *Run) *streaming {
	s := &streaming{Stream: r.job.Stream, r: r, wake: make(chan struct{}, 1), progress: make([]progress, len(r.g.blocks))}
	s.n, s.pace = s.Start.N, newPace(r.job.Plan)
	for range r.g.exits {
		s.sent = append(s.sent, progress{time: operator.NoTime})
	}
	for i := range r.g.endless {
		if t := &r.g.endless[i]; t.source != nil {
			s.sources = append(s.sources, newFollowed(s, t))
		} else {
			s.edges = append(s.edges, newEdgeInput(s, t))
		}
	}
	for _, b := range r.g.blocks {
		if b.keyed != nil && b.Endless() {
			s.steps = append(s.steps, b)
		}
	}
	return s
}

func (s *streaming) poke() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// spawn starts a goroutine whose error ends the slice.
func (s *streaming) spawn(f func() error) {
	s.background.Go(func() {
		if err := f(); err != nil {
			s.fail(err)
		}
	})
}

// run returns when the last checkpoint is committed. The bounded trunks have run before.
func (s *streaming) run(ctx context.Context) (err error) {
	ctx, s.fail = context.WithCancelCause(ctx)
	defer func() {
		s.fail(err)
		for _, f := range s.sources { // A listing may wait for the connector of an open file.
			err = joined(err, f.reader.release())
		}
		s.background.Wait()
		err = joined(err, s.release())
	}()
	for i := range s.r.g.endless {
		t := &s.r.g.endless[i]
		t.reach = s.r.g.reach(t)
	}
	if err := joined(s.seal(ctx), s.restTables()); err != nil {
		return err
	}
	if err := s.restore(ctx); err != nil {
		return err
	}
	for _, f := range s.sources {
		if !f.ended {
			s.spawn(func() error { return s.r.blockError(f.b, f.reader.listen(ctx)) })
		}
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for !s.order.Over {
		busy, err := s.round(ctx)
		if err != nil {
			return err
		}
		s.catchUp()
		if timer.Reset(s.tell()); busy {
			s.poke()
		}
		select {
		case order := <-s.Link.Orders():
			s.obey(order)
		case <-s.wake:
		case <-timer.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return s.end(ctx)
}

// seal ends the right sides of the joins with bounded streams.
func (s *streaming) seal(ctx context.Context) error {
	s.fresh = time.Now()
	for _, b := range s.r.g.blocks {
		if b.Endless() && b.holder != nil && !b.sealed {
			b.sealed = true
			s.r.forget(b)
			if err := s.r.alone(b, func(*delta) error { return b.holder.Seal(ctx) }); err != nil {
				return err
			}
		}
	}
	return s.measureTables()
}

func (s *streaming) obey(order checkpoint.Order) {
	if order.Committed == s.n && s.order.Committed < s.n {
		s.pace.committed(order.Storing)
		for _, f := range s.sources {
			f.reader.committed()
		}
	}
	s.order = order
}

// round does what can be done without waiting, and reports whether there may be more.
func (s *streaming) round(ctx context.Context) (busy bool, err error) {
	if err := s.refresh(ctx); err != nil {
		return false, err
	}
	cutting := s.order.Cut > s.n || slices.ContainsFunc(s.edges, (*edgeInput).atBarrier)
	for _, f := range s.sources {
		if f.holding = cutting || s.order.Stop; f.pending() {
			f.until, busy = time.Now().Add(roundTime), true
			if err := joined(s.carry(ctx, f.trunk, f.reader), s.r.blockError(f.b, f.reader.rest())); err != nil {
				return false, err
			}
		}
		if f.failure != nil && max(s.order.Committed, s.Start.N) >= f.failAt {
			return false, f.failure
		}
		f.ended = f.ended || s.order.Drain && f.reader.atCut()
	}
	for _, e := range s.edges {
		if e.pending() {
			e.until, busy = time.Now().Add(roundTime), true
			if err := s.carry(ctx, e.trunk, e); err != nil {
				return false, err
			}
		}
	}
	cut := cutting && s.aligned()
	if err := s.advance(ctx, cut); err != nil {
		return false, err
	}
	for _, o := range s.outputs {
		if err := o.hand(ctx); err != nil {
			return false, err
		}
	}
	if !cut {
		return busy, nil
	}
	return true, s.cut(ctx)
}

// aligned reports whether all inputs are at the next cut.
func (s *streaming) aligned() bool {
	return !slices.ContainsFunc(s.edges, func(e *edgeInput) bool { return !e.atBarrier() }) &&
		!slices.ContainsFunc(s.sources, func(f *followed) bool { return !f.reader.atCut() })
}

// quiet reports whether no source will bring another row.
func (s *streaming) quiet() bool {
	return !slices.ContainsFunc(s.sources, func(f *followed) bool { return !f.ended && !(s.order.Stop && !s.order.Drain && f.reader.atCut()) })
}

// carry runs a trunk over what its root has at hand. A join whose right side is on disk puts its rows out afterwards.
func (s *streaming) carry(ctx context.Context, t *trunk, from root) error {
	err := s.r.runTrunk(ctx, t, from)
	for _, b := range t.reach.through {
		if b.holder != nil && b.keyed == nil && err == nil {
			err = s.r.drain(ctx, b, 0, false)
		}
	}
	return err
}

// endlessExits calls do with the edges to other slices whose rows never end.
func (s *streaming) endlessExits(do func(number int, x *edgeExit) error) error {
	for i, x := range s.r.exits {
		if x, ok := x.(*edgeExit); ok && x.e.endless {
			if err := do(i, x); err != nil {
				return s.r.blockError(x.e.from, err)
			}
		}
	}
	return nil
}

// statusEvery is how often a slice says how far it is.
const statusEvery = time.Second

// tell sends the slice's status if that is news, and returns when the slice must look again by itself.
func (s *streaming) tell() time.Duration {
	now, wait, wants := time.Now(), statusEvery, s.said.Wants
	switch left := s.pace.left(now); {
	case s.stops() || s.pace.spent() || s.tables.New || s.rulesDue(now) || slices.ContainsFunc(s.sources, (*followed).failsAfterCut):
		wants = s.n + 1
	case wants > s.n || !s.changed():
	case left <= 0:
		wants = s.n + 1
	default:
		wait = min(wait, left)
	}
	for _, b := range s.steps {
		if due := b.keyed.Due(); len(b.keyed.Timed.Times) == 0 && due > now.UnixNano() {
			wait = min(wait, time.Duration(due-now.UnixNano()))
		}
	}
	if wants == s.said.Wants && now.Sub(s.saidAt) < statusEvery {
		return wait
	}
	status := checkpoint.Status{Wants: wants}
	for _, f := range s.sources {
		status.Sources = append(status.Sources, f.status())
	}
	for _, b := range s.steps {
		status.Steps = append(status.Steps, stepStatus(b))
	}
	if len(s.r.job.Plan.Stream.Scales) > 0 {
		for _, u := range s.r.Usage() {
			status.Busy += u.Busy / time.Duration(len(s.r.workers))
		}
	}
	if s.saidAt = now; !reflect.DeepEqual(status, s.said) {
		s.said = status
		s.Link.Status(&status)
	}
	return wait
}

// stops reports whether the slice's sources have stopped since its last cut.
func (s *streaming) stops() bool { return len(s.sources) > 0 && !s.wasQuiet && s.quiet() }

func stepStatus(b *block) checkpoint.Step {
	k := b.keyed
	step := checkpoint.Step{Block: b.Name, Keys: k.Table.Len(), Bytes: k.Table.Size()}
	if k.Timed.Holds() && len(k.Timed.Times) > 0 {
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

// end closes the edges. What has happened since the last checkpoint happens again in the next run.
func (s *streaming) end(ctx context.Context) error {
	var wg sync.WaitGroup
	for _, e := range s.edges {
		wg.Go(func() { e.discard(ctx) })
	}
	err := s.endlessExits(func(_ int, x *edgeExit) error { return x.close(ctx) })
	if err != nil {
		s.fail(err)
	}
	wg.Wait()
	return context.Cause(ctx)
}

func (s *streaming) release() (err error) {
	for _, o := range s.outputs {
		err = errors.Join(err, o.release())
	}
	return errors.Join(err, closeStored(s.segments))
}
