package engine

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/sdk"
)

// AggregateOf implements Aggregator. Key makes the key of a row; Add takes a row into the
// state of its key (first: this is the state's first row) and its error rejects the row;
// Merge adds a later chunk's state to an earlier one; Result makes the output row. An
// ops.ErrSum of Add or Result fails the run.
type AggregateOf[In any, K comparable, S, Out any] struct {
	From   *RowType[In]
	To     *RowType[Out]
	Key    func(row *In) K
	Add    func(s *S, row *In, first bool) error
	Merge  func(into, from *S) error
	Result func(k *K, s *S, out *Out) error
	// Code writes a key and its state, or reads them into zero ones. With it, groups that do not
	// fit the memory go to disk; nil keeps them in memory.
	Code func(c *ops.Coder, k *K, s *S)
	// Make, where it is set, makes the Key and Add of each worker.
	Make func() (key func(row *In) K, add func(s *S, row *In, first bool) error)
	// Reuse is set where keys and states hold memory of their own.
	Reuse *Reuse[K, S]
	// Behind is about how many bytes a state has beside S and what Code writes.
	Behind int64
}

// Reuse saves the memory of each key and state that is there for a short time only. What Key returns,
// or Code reads, is then good until the next call; Result may keep parts of the key that it gets. Add, with
// first, and a reading Code find an old state and not a zero one.
type Reuse[K comparable, S any] struct {
	// Own makes a function that copies keys.
	Own func() func(k K) K
	// Move makes a function that copies a state into a zero one, which the old one shares nothing
	// with.
	Move func() func(into, from *S)
}

// In implements Step.
func (a *AggregateOf[In, K, S, Out]) In() Type { return a.From }

// Out implements Step.
func (a *AggregateOf[In, K, S, Out]) Out() Type { return a.To }

// newGroups are for states that stay.
func (a *AggregateOf[In, K, S, Out]) newGroups() groups[K, S] {
	var g groups[K, S]
	if a.Reuse != nil {
		g.own, g.move = a.Reuse.Own(), a.Reuse.Move()
	}
	return g
}

type partialOf[In any, K comparable, S, Out any] struct {
	a   *AggregateOf[In, K, S, Out]
	key func(row *In) K
	add func(s *S, row *In, first bool) error
	groups[K, S]

	// Once the groups are on disk: the states as they go there, if ready, with numbers that count
	// from 0.
	late  *scatteredRows
	ready bool
	coder ops.Coder
}

// Partial implements Aggregator.
func (a *AggregateOf[In, K, S, Out]) Partial() Partial {
	p := &partialOf[In, K, S, Out]{a: a, key: a.Key, add: a.Add}
	if a.Make != nil {
		p.key, p.add = a.Make()
	}
	if a.Reuse != nil {
		p.own = a.Reuse.Own()
	}
	return p
}

func (p *partialOf[In, K, S, Out]) Reset() {
	p.reset()
	p.ready = false
}

func (p *partialOf[In, K, S, Out]) Add(b Batch) error {
	in := b.(*sdk.Batch[In])
	for i := range in.Rows {
		row := &in.Rows[i]
		s, first := p.at(p.key(row))
		if err := p.add(s, row, first); err != nil {
			if errors.Is(err, ops.ErrSum) {
				return sumTooLarge(err)
			}
			in.Rejects = append(in.Rejects, sdk.RejectOf(in.Origins[i], err))
			if first { // a key only rejected rows had is no group
				p.dropLast()
			}
		}
	}
	return nil
}

func sumTooLarge(err error) error {
	return errs.E(errs.Invalid, "", "%w", err).WithHint("sum floats, as in sum(float(x)), which keep about 16 digits; or use a larger unit")
}

type totalOf[In any, K comparable, S, Out any] struct {
	a *AggregateOf[In, K, S, Out]
	groups[K, S]
	room Room
	held measure[K, S]

	// Once the groups did not fit: the number of the next state, and the groups on disk. After the
	// last Merge: the groups in their order, and how many there are.
	next  uint64
	disk  atomic.Pointer[scattered[K, S]]
	end   sync.Once
	order *inOrder
	count int
	found []record // read from order
	ahead ahead[record]
	err   error
}

// Total implements Aggregator.
func (a *AggregateOf[In, K, S, Out]) Total(room Room) Total {
	t := &totalOf[In, K, S, Out]{a: a, groups: a.newGroups(), room: room}
	t.ahead.read = t.read
	if room.Scratch != nil {
		t.held = measure[K, S]{code: a.Code, behind: a.Behind}
	}
	return t
}

// Prepare implements Preparer.
func (t *totalOf[In, K, S, Out]) Prepare(p Partial) {
	from, d := p.(*partialOf[In, K, S, Out]), t.disk.Load()
	if d == nil || from.ready {
		return
	}
	if from.late == nil {
		from.late = &scatteredRows{}
	}
	for i := range from.keys {
		d.put(from.late, &from.coder, uint64(i), &from.groups, i)
	}
	from.ready = true
}

func (t *totalOf[In, K, S, Out]) Merge(p Partial) error {
	from := p.(*partialOf[In, K, S, Out])
	if d := t.disk.Load(); d != nil {
		t.Prepare(p)
		from.late.raise(t.next)
		t.next += uint64(len(from.keys))
		return d.add(from.late)
	}
	for i := range from.keys {
		s, first := t.at(from.keys[i])
		t.held.add(&from.keys[i], &from.states[i], first)
		if first {
			t.set(s, &from.states[i])
		} else if err := t.a.Merge(s, &from.states[i]); err != nil {
			return err
		}
	}
	if t.held.bytes <= t.room.groups() {
		return nil
	}
	return t.spill()
}

// spill writes the groups to disk, where the states of later chunks follow them.
func (t *totalOf[In, K, S, Out]) spill() error {
	d := scatter(grouping[K, S]{t.a.Code, t.a.Merge, t.a.newGroups, t.a.Behind}, newParts("aggregate on disk", t.room), 0)
	rows, c := &scatteredRows{}, &ops.Coder{}
	for i := range t.keys {
		d.put(rows, c, uint64(i), &t.groups, i)
		if rows.bytes < takeAt && i < len(t.keys)-1 {
			continue
		}
		if err := d.add(rows); err != nil {
			return errors.Join(err, d.close())
		}
	}
	t.next, t.groups = uint64(len(t.keys)), groups[K, S]{}
	t.disk.Store(d)
	return nil
}

// finish merges the groups on disk and brings them into the order of their first rows.
func (t *totalOf[In, K, S, Out]) finish(d *scattered[K, S]) error {
	workers := max(t.room.Workers, 1)
	t.order = newInOrder(d.another(), 0, t.next, max(t.room.groups()/4, 1<<10))
	rows, emitters := make([]scatteredRows, workers), make([]emitter[K, S], workers)
	for i := range emitters {
		c := &ops.Coder{}
		emitters[i] = func(number uint64, k *K, s *S) error {
			return t.order.put(&rows[i], number, func(dst []byte) []byte {
				c.Bytes = dst
				t.a.Code(c, k, s)
				return c.Bytes
			})
		}
	}
	if err := d.gather(t.room.groups(), emitters); err != nil {
		return err
	}
	for i := range rows {
		if err := t.order.take(&rows[i]); err != nil {
			return err
		}
	}
	t.count = t.order.count()
	return nil
}

func (t *totalOf[In, K, S, Out]) Len() int {
	d := t.disk.Load()
	if d == nil {
		return len(t.keys)
	}
	if t.end.Do(func() { t.err = t.finish(d) }); t.err != nil {
		return 1 // so that Fill is called, which tells
	}
	return t.count
}

// read returns the next n groups on disk.
func (t *totalOf[In, K, S, Out]) read(n int) ([]record, error) {
	for len(t.found) < n {
		more, err := t.order.read()
		if err != nil {
			return nil, err
		}
		if len(more) == 0 {
			return t.found, nil
		}
		t.found = append(t.found, more...)
	}
	rows := t.found[:n:n]
	t.found = t.found[n:]
	return rows, nil
}

func (t *totalOf[In, K, S, Out]) Fill(b Batch, from, to int) error {
	out := b.(*sdk.Batch[Out])
	result := func(k *K, s *S) error {
		o := sdk.Origin{Offset: -1}
		if err := t.a.Result(k, s, out.Append(o)); err != nil {
			if out.DropLast(); errors.Is(err, ops.ErrSum) {
				return sumTooLarge(err)
			}
			out.Rejects = append(out.Rejects, sdk.RejectOf(o, err))
		}
		return nil
	}
	if t.disk.Load() == nil {
		for i := from; i < to; i++ {
			if err := result(&t.keys[i], &t.states[i]); err != nil {
				return err
			}
		}
		return nil
	}
	if t.Len(); t.err != nil {
		return t.err
	}
	rows, err := t.ahead.take(from, to)
	if err != nil {
		return err
	}
	var (
		k K
		s S
		c ops.Coder
	)
	for i := range rows {
		if t.a.Reuse == nil {
			var zero S
			s = zero
		}
		c = ops.Coder{Bytes: bytesOf(rows[i].data), Reading: true}
		if t.a.Code(&c, &k, &s); c.Err != nil {
			return errs.E(errs.Corrupt, "read groups", "%w", c.Err)
		}
		if err := result(&k, &s); err != nil {
			return err
		}
	}
	return nil
}

// Close gives the temporary files back.
func (t *totalOf[In, K, S, Out]) Close() error {
	var err error
	if d := t.disk.Load(); d != nil {
		err = d.close()
	}
	if t.order != nil {
		err = errors.Join(err, t.order.Close())
	}
	return err
}

// Distinct makes the step that keeps the first row of each key.
func Distinct[T any, K comparable](from, to *RowType[T], key func(row *T) K) Aggregator {
	return &AggregateOf[T, K, T, T]{
		From: from, To: to, Key: key,
		Add: func(s, row *T, first bool) error {
			if first {
				*s = from.own(*row)
			}
			return nil
		},
		Merge:  func(_, _ *T) error { return nil },
		Result: func(_ *K, s, out *T) error { *out = *s; return nil },
		Behind: from.Behind,
		Code: func(c *ops.Coder, k *K, s *T) {
			from.code(c, s)
			if c.Reading && c.Err == nil {
				*k = key(s)
			}
		},
	}
}
