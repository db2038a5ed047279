package gostep

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// timer is a state that wants to be called at some time.
type timer[Out any] interface {
	Deadline() time.Time
	Fire(emit func(Out)) error
}

// keyed is a step with a value of type S for each key. The table has it as JSON, behind the time at which it expires.
type keyed[S, In, Out any] struct {
	*operator.Keyed
	owner
	fn   func(*sdk.Context, *S, *In, func(Out)) error
	from layout[In]
	keys []int
	use  []bool

	results results[Out]
	names   operator.Keys
	zero    []byte // the JSON of a state that is not kept
	value   []byte
}

// Keyed binds a step that has a state for each key. An error takes back what its row has changed and emitted.
func Keyed[S, In, Out any](fn func(*sdk.Context, *S, *In, func(Out)) error) operator.Bind {
	return func(s *operator.Setup) (operator.Operator, error) {
		base, err := operator.NewKeyed(s)
		if err != nil {
			return nil, err
		}
		k := &keyed[S, In, Out]{Keyed: base, fn: fn}
		var e [4]error
		k.from, e[0] = layoutOf[In](s.In(0))
		k.results.layout, e[1] = layoutOf[Out](s.Out())
		k.keys, e[2] = operator.Columns(s.In(0), s.Block.Step.Key...)
		k.zero, e[3] = json.Marshal(new(S))
		others := slices.DeleteFunc(slices.Clone(s.In(0)), func(f plan.Field) bool { return slices.Contains(s.Block.Step.Key, f.Name) })
		base.Fire, base.Forms = k.fire, []state.Form{{Key: state.KeyOf(s.In(0), k.keys), Value: state.JSON, Columns: state.ColumnsOf(others)}}
		return k, errors.Join(e[:]...)
	}
}

// Use implements operator.Operator.
func (k *keyed[S, In, Out]) Use(out []bool) [][]bool {
	k.use = out
	return [][]bool{operator.Every(k.In(0))}
}

// Worker implements operator.Operator.
func (k *keyed[S, In, Out]) Worker(int, int) operator.Push {
	var (
		rows []In
		at   operator.Progress
	)
	return k.InOrder(func(in *vector.Batch, out operator.Output) error {
		timely, err := k.Timely(in, 0, out, nil)
		if err != nil {
			return err
		}
		in, r := timely.Rows, &k.results
		rows, at.Batch = k.from.structs(rows, in), in
		k.names.Take(in.Columns(nil, k.keys), in.Len)
		r.begin()
		out.Track(&at)
		for at.Row = 0; at.Row < in.Len && err == nil; at.Row++ {
			err = k.row(&rows[at.Row], at.Row, timely.Times[at.Row])
		}
		if out.Track(nil); err != nil {
			return err
		}
		return r.emit(in, k.use, out)
	})
}

// row calls the step for one row. What is due for its key by the row's own time comes first, so that the result does not
// depend on how far the watermark is behind.
func (k *keyed[S, In, Out]) row(in *In, number int, at int64) error {
	key, group := k.names.Of(number)
	emit := func(made Out) { *k.results.add(number) = made }
	k.Table.Find(key)
	passed := operator.Earlier(at, k.Timed.Lateness)
	if k.Table.Timer() <= passed {
		if err := k.pass(passed, passed, emit); err != nil {
			return err
		}
		k.Table.Find(key)
	}
	s, expires, err := k.load()
	if err != nil {
		return err
	}
	if expires = max(expires, at+int64(k.Timed.TTL)); k.Timed.TTL == plan.Forever {
		expires = state.Never
	}
	made := len(k.results.rows)
	if err = k.fn(k.Ctx, s, in, emit); err == nil {
		err = k.store(group, s, expires)
	}
	if err != nil {
		k.results.fail(number, made, err)
	}
	return nil
}

func (k *keyed[S, In, Out]) load() (s *S, expires int64, err error) {
	if s = new(S); k.Table.ValueLen() == 0 {
		return s, operator.NoTime, nil
	}
	k.value = k.Table.Value(k.value[:0])
	expires, text := state.Varint(k.value)
	if err := json.Unmarshal(text, s); err != nil {
		return nil, 0, errs.E(errs.Invalid, "read state", "it does not fit the type %T", *s).WithHint("give the changed field another name, or add --drop-state %s", k.Block.Name)
	}
	return s, expires, nil
}

func (k *keyed[S, In, Out]) store(group int, s *S, expires int64) error {
	text, err := json.Marshal(s)
	if err != nil {
		return fmt.Errorf("its state cannot be kept: %w", err)
	}
	if bytes.Equal(text, k.zero) {
		k.Table.Remove()
		return nil
	}
	k.value = append(binary.AppendVarint(k.value[:0], expires), text...)
	k.Table.Set(group, k.value, min(expires, deadline[Out](s)))
	return nil
}

func deadline[Out any](s any) int64 {
	t, ok := s.(timer[Out])
	if !ok {
		return state.Never
	}
	at := t.Deadline()
	if at.IsZero() || at.Year() >= 2200 {
		return state.Never
	}
	return at.UnixNano()
}

// pass fires the timer of the chosen key while it is not after a time, and forgets the key if it has expired by another.
func (k *keyed[S, In, Out]) pass(until, now int64, emit func(Out)) error {
	s, expires, err := k.load()
	if err != nil {
		return err
	}
	for due := deadline[Out](s); due <= min(until, expires) && due != state.Never; {
		if err := any(s).(timer[Out]).Fire(emit); err != nil {
			return failed(err)
		}
		next := deadline[Out](s)
		if next <= due {
			return errs.E(errs.Invalid, "", "Fire has left the deadline of its state as it was, or made it earlier").WithHint("have Fire clear the deadline, or set a later one")
		}
		// At the end of time, a timer that always sets itself again would never stop.
		if due = next; until == operator.EndOfTime && expires == state.Never {
			break
		}
	}
	if expires <= now {
		k.Table.Remove()
		return nil
	}
	return failed(k.store(k.Table.Group(), s, expires))
}

// fire handles the keys that are due. Timers that are set again after the last row stay for a later run.
func (k *keyed[S, In, Out]) fire(out operator.Output) error {
	r, until := &k.results, k.Until()
	var again []state.Record
	for more := true; more; {
		for r.begin(); len(r.rows) < 1024; {
			if _, more = k.Table.NextDue(until); !more {
				break
			}
			if err := k.pass(until, k.Now, func(made Out) { *r.add(0) = made }); err != nil {
				return err
			}
			if key := bytes.Clone(k.Table.Key()); k.Ended && k.Table.Find(key) {
				again = append(again, state.Record{Key: key, Timer: k.Table.Timer()})
				k.Table.Append(k.Table.Group(), nil, state.Never)
			}
		}
		if len(r.rows) == 0 {
			break
		}
		r.batch.Reset(len(k.use), len(r.rows))
		r.layout.columns(&r.batch, r.rows, k.use)
		out.Made(&r.batch, out.Position(len(r.rows)))
		if err := out.Emit(&r.batch); err != nil {
			return err
		}
	}
	for _, x := range again {
		k.Table.Find(x.Key)
		k.Table.Append(k.Table.Group(), nil, x.Timer)
	}
	return nil
}
