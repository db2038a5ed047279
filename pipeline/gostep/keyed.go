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
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// timer is an optional interface for state types. Fire is called when the Deadline is reached.
type timer[Out any] interface {
	Deadline() time.Time
	Fire(emit func(Out)) error
}

// keyedStep is a step that keeps a state of type S for each key. The state table stores each value as its expiry
// time followed by its JSON encoding.
type keyedStep[S, In, Out any] struct {
	*operator.Keyed
	receiver
	fn         func(*sdk.Context, *S, *In, func(Out)) error
	inLayout   layout[In]
	keyColumns []int
	use        []bool

	results    results[Out]
	keyEncoder operator.KeyEncoder
	zeroJSON   []byte // JSON of the zero state, which is not stored
	value      []byte
}

// Keyed binds a step that keeps state for each key. If fn returns an error, the row's state changes and emitted rows
// are discarded.
func Keyed[S, In, Out any](fn func(*sdk.Context, *S, *In, func(Out)) error) operator.Bind {
	return func(s *operator.Setup) (operator.Operator, error) {
		base, err := operator.NewKeyed(s)
		if err != nil {
			return nil, err
		}
		k := &keyedStep[S, In, Out]{Keyed: base, fn: fn}
		var e [4]error
		k.inLayout, e[0] = layoutOf[In](s.In(0))
		k.results.layout, e[1] = layoutOf[Out](s.Out())
		k.keyColumns, e[2] = operator.Columns(s.In(0), s.Block.Step.Key...)
		k.zeroJSON, e[3] = json.Marshal(new(S))
		valueFields := slicesx.Without(s.In(0), func(f plan.Field) bool { return slices.Contains(s.Block.Step.Key, f.Name) })
		base.Fire, base.Schemas = k.fire, []state.RecordSchema{{Key: state.KeyOf(s.In(0), k.keyColumns), Value: state.JSON, Columns: state.ColumnsOf(valueFields)}}
		return k, errors.Join(e[:]...)
	}
}

// Use implements operator.Operator.
func (k *keyedStep[S, In, Out]) Use(out []bool) [][]bool {
	k.use = out
	return [][]bool{operator.AllColumns(k.In(0))}
}

// Worker implements operator.Operator.
func (k *keyedStep[S, In, Out]) Worker(int, int) operator.Push {
	var (
		rows     []In
		progress operator.Progress
	)
	return k.InOrder(withoutInfinities(infinitiesAmong(k.In(0), k.In(0)), func(in *vector.Batch, out operator.Output) error {
		onTime, err := k.FilterLate(in, 0, out, nil)
		if err != nil {
			return err
		}
		in, r := onTime.Rows, &k.results
		rows, progress.Batch = k.inLayout.structs(rows, in), in
		k.keyEncoder.SetBatch(in.Columns(nil, k.keyColumns), in.Len)
		r.begin()
		out.Track(&progress)
		for progress.Row = 0; progress.Row < in.Len && err == nil; progress.Row++ {
			err = k.processRow(&rows[progress.Row], progress.Row, onTime.Times[progress.Row])
		}
		out.Track(nil)
		if err != nil {
			return err
		}
		return r.emit(in, k.use, out)
	}))
}

// processRow calls the step for one row. It first fires the key's timers that are due by the row's own timestamp, so
// that the result does not depend on how far the watermark lags.
func (k *keyedStep[S, In, Out]) processRow(in *In, rowIndex int, eventTime int64) error {
	key, group := k.keyEncoder.Of(rowIndex)
	emit := func(row Out) { *k.results.add(rowIndex) = row }
	k.Table.Find(key)
	dueBy := operator.RewindWatermark(eventTime, k.Timed.Lateness)
	if k.Table.Timer() <= dueBy {
		if err := k.advanceKey(dueBy, dueBy, emit); err != nil {
			return err
		}
		k.Table.Find(key)
	}
	s, expires, err := k.load()
	if err != nil {
		return err
	}
	expires = max(expires, eventTime+int64(k.Timed.TTL))
	if k.Timed.TTL == plan.Forever {
		expires = state.Never
	}
	rowCount := len(k.results.rows)
	if err = k.fn(k.Ctx, s, in, emit); err == nil {
		err = k.store(group, s, expires)
	}
	if err != nil {
		k.results.fail(rowIndex, rowCount, err)
	}
	return nil
}

func (k *keyedStep[S, In, Out]) load() (s *S, expires int64, err error) {
	s = new(S)
	if k.Table.ValueLen() == 0 {
		return s, operator.NoTime, nil
	}
	k.value = k.Table.Value(k.value[:0])
	expires, text := state.Varint(k.value)
	if err := json.Unmarshal(text, s); err != nil {
		return nil, 0, errs.E(errs.Invalid, "read state", "the stored state does not match type %T", *s).WithHint("rename the changed field, or add --drop-state %s", k.Block.Name)
	}
	return s, expires, nil
}

func (k *keyedStep[S, In, Out]) store(group int, s *S, expires int64) error {
	text, err := json.Marshal(s)
	if err != nil {
		return fmt.Errorf("cannot store the step's state: %w", err)
	}
	if bytes.Equal(text, k.zeroJSON) {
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

// advanceKey fires the current key's timer repeatedly while its deadline is at or before the time until. It then
// removes the key if its expiry time is at or before now.
func (k *keyedStep[S, In, Out]) advanceKey(until, now int64, emit func(Out)) error {
	s, expires, err := k.load()
	if err != nil {
		return err
	}
	for due := deadline[Out](s); due <= min(until, expires) && due != state.Never; {
		if err := any(s).(timer[Out]).Fire(emit); err != nil {
			return runError(err)
		}
		next := deadline[Out](s)
		if next <= due {
			return errs.E(errs.Invalid, "", "Fire did not clear or advance the state's deadline").WithHint("make Fire clear the deadline or set a later one")
		}
		// At the end of the input, a timer that always resets itself would fire forever.
		due = next
		if until == operator.EndOfTime && expires == state.Never {
			break
		}
	}
	if expires <= now {
		k.Table.Remove()
		return nil
	}
	return runError(k.store(k.Table.Group(), s, expires))
}

// fire processes the keys whose timers are due. Timers that are reset after the last row are kept for a later run.
func (k *keyedStep[S, In, Out]) fire(out operator.Output) error {
	r, until := &k.results, k.FireUpTo()
	var rearmed []state.Record
	for more := true; more; {
		for r.begin(); len(r.rows) < 1024; {
			if _, more = k.Table.NextDue(until); !more {
				break
			}
			if err := k.advanceKey(until, k.Now, func(row Out) { *r.add(0) = row }); err != nil {
				return err
			}
			if key := bytes.Clone(k.Table.Key()); k.Ended && k.Table.Find(key) {
				rearmed = append(rearmed, state.Record{Key: key, Timer: k.Table.Timer()})
				k.Table.Append(k.Table.Group(), nil, state.Never)
			}
		}
		if len(r.rows) == 0 {
			break
		}
		r.batch.Reset(len(k.use), len(r.rows))
		r.layout.columns(&r.batch, r.rows, k.use)
		out.SetOrigins(&r.batch, out.Position(len(r.rows)))
		if err := out.Emit(&r.batch); err != nil {
			return err
		}
	}
	for _, x := range rearmed {
		k.Table.Find(x.Key)
		k.Table.Append(k.Table.Group(), nil, x.Timer)
	}
	return nil
}
