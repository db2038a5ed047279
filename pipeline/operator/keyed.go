package operator

import (
	"context"
	"errors"
	"io"
	"math"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
)

// Times are nanoseconds since 1970. Those of rows are within ±maxTime, so that adding a duration of a step cannot overflow.
const (
	// NoTime is the watermark before the first row, and EndOfTime that after the last one.
	NoTime    = math.MinInt64
	EndOfTime = math.MaxInt64 - 1
	// Ahead is the mark of a row whose time is too far in the future.
	Ahead = math.MaxInt64

	maxTime = 7_258_118_400 * int64(time.Second) // the year 2200
)

// Nanos returns the time of a row, or false if it has none that steps can work with.
func Nanos(v *vector.Vector, row int) (int64, bool) {
	const most = maxTime / int64(time.Second)
	sec := v.N[row]
	return sec*int64(time.Second) + v.High(row), sec > -most && sec < most && !v.IsNull(row)
}

// SetNanos is the opposite of Nanos.
func SetNanos(v *vector.Vector, row int, t int64) { v.SetTime(row, time.Unix(0, t)) }

// Earlier returns a watermark that is earlier by some time.
func Earlier(t int64, by time.Duration) int64 {
	if t == NoTime || t == EndOfTime {
		return t
	}
	return t - int64(by)
}

// Stateful is a step that has a Keyed.
type Stateful interface {
	Holder
	State() *Keyed
}

// Keyed is what steps embed that remember something for each key, for some time. Such a step takes its rows in the order of
// their stream, one batch at a time. It runs the same way on a bounded stream, where time passes only at the end.
type Keyed struct {
	*Setup
	Timed   *plan.Timed
	Table   *state.Table
	Account *spill.Account
	Clock

	// Ended says that no further row comes, so everything is due.
	Ended bool
	// RightReady says that the second input has been at its end at least once.
	RightReady bool
	// Buffered is the earliest time at which something is due that is not in the table yet.
	Buffered int64

	// Panes are those of a step with windows.
	Panes *Panes

	// Fire puts out what is due.
	Fire func(Output) error
	// Flush, if it is set, moves all that the step remembers into the table, for a checkpoint.
	Flush func(Output) error
	// Admit, if it is set, has the last word on a row that Timely finds late at the time now. so has the rows that count so far.
	Admit func(so *Timely, row int, t, now int64) (bool, error)
	// Fields name the parts of a value, and Migrate returns what converts a value with other ones. Both may be nil.
	Fields  []Field
	Migrate func(from []Field) func(value []byte) []byte
	// Forms say where the table has values of rows. Nobody can be forgotten in a table without them.
	Forms []state.Form

	times   []int // columns, by input
	drained bool
	scratch [2]Timely
}

// Clock is what a checkpoint keeps of a Keyed beside its table.
type Clock struct {
	// Now is the step's watermark, less its lateness. It never goes back.
	Now int64 `json:"now"`
	// Rows numbers the rows of the step over all its runs.
	Rows int64 `json:"rows"`
	// Forgotten is the latest time at which a session can have ended of which the table has no trace. It is 0 for other steps,
	// and in the checkpoints of releases that kept no such traces.
	Forgotten int64 `json:"forgotten,omitempty"`
}

// Field is a part of the values of a table.
type Field struct {
	Name  string `json:"name"`
	Cells int    `json:"cells"`
}

// NewKeyed returns the Keyed of a step with plan.Timed.
func NewKeyed(s *Setup) (*Keyed, error) {
	k := &Keyed{Setup: s, Timed: s.Block.Step.Timed, Clock: Clock{Now: NoTime}, Buffered: state.Never}
	for input, t := range k.Timed.Times[:min(len(k.Timed.Times), len(s.Block.In))] {
		at, err := Columns(s.In(input), t.Column)
		if err != nil {
			return nil, err
		}
		k.times = append(k.times, at[0])
	}
	var err error
	if k.Timed.Window != "" {
		k.Panes, err = NewPanes(k.Timed)
	}
	return k, err
}

// State implements Stateful.
func (k *Keyed) State() *Keyed { return k }

// WithTime returns a set of columns of an input with its time.
func (k *Keyed) WithTime(set []bool, input int) []bool {
	if input >= len(k.times) {
		return set
	}
	return With(set, k.times[input])
}

// Open implements Holder.
func (k *Keyed) Open(a *spill.Account) {
	steps := 0
	for i := range k.Plan.Blocks {
		if b := &k.Plan.Blocks[i]; b.Step != nil && b.Step.Timed != nil && k.Plan.Together(b, k.Block) {
			steps++
		}
	}
	k.Account, k.Table = a, state.New(a.Disk, a.Keeps()/int64(max(steps, 1)), k.Block.Endless())
}

// Seal implements Holder.
func (k *Keyed) Seal(context.Context) error { return nil }

// Drain implements Holder.
func (k *Keyed) Drain(_ context.Context, last bool) (Results, error) {
	if !last || k.drained {
		return nil, nil
	}
	k.drained, k.Ended = true, true
	return k.Task(k.Fire), nil
}

// Close implements Holder.
func (k *Keyed) Close() error {
	if k.Table == nil {
		return nil
	}
	return k.Table.Close()
}

// Until returns the time up to which timers fire.
func (k *Keyed) Until() int64 {
	if k.Ended {
		return EndOfTime
	}
	return k.Now
}

// Due returns a time before which Fire has nothing to do.
func (k *Keyed) Due() int64 { return min(k.Buffered, k.Table.Due()) }

// Expire is the Fire of a step that only forgets its keys.
func (k *Keyed) Expire(Output) error {
	for {
		if _, ok := k.Table.NextDue(k.Now); !ok {
			return nil
		}
		k.Table.Remove()
	}
}

// Task returns results that are one call of f.
func (k *Keyed) Task(f func(Output) error) Results {
	return &once{task: func(out Output) (err error) {
		defer state.Catch(&err)
		defer k.note()
		return f(out)
	}}
}

type once struct{ task Task }

// Next implements Results.
func (o *once) Next() (Task, error) {
	task := o.task
	if o.task = nil; task == nil {
		return nil, io.EOF
	}
	return task, nil
}

// Close implements Results.
func (o *once) Close() error { return nil }

func (k *Keyed) note() {
	memory, disk := k.Table.Usage()
	k.Account.Note(memory)
	k.Account.NoteDisk(disk)
}

// InOrder returns a Push that all workers can share.
func (k *Keyed) InOrder(push Push) Push {
	return func(in *vector.Batch, out Output) (err error) {
		if err := out.InOrder(); err != nil {
			return err
		}
		defer state.Catch(&err)
		k.Table.Tidy()
		return push(in, out)
	}
}

// Timely is the rows of a batch that count, and their times.
type Timely struct {
	Rows  *vector.Batch
	Times []int64

	kept       vector.Batch
	good, late []int32
	missed     []int64 // by row, up to the last late one
}

// Row returns where the i-th row that counts is in the batch that came in.
func (s *Timely) Row(i int) int { return int(s.good[i]) }

// Missed returns how many of the sliding windows of a row had closed before it came.
func (s *Timely) Missed(row int32) int64 {
	if int(row) < len(s.missed) {
		return s.missed[row]
	}
	return 0
}

var (
	errNoTime = errors.New("its time is null, or not between the years 1740 and 2200")
	errAhead  = errors.New("its time is further in the future than ahead= of @window allows")
)

// Timely sorts out the rows that have no time or are late. A row is late if the time that closes returns for it has passed,
// for the step or for the row's own split. closes is nil if no row is late. A late row still counts in those of its
// sliding windows that are open.
func (k *Keyed) Timely(in *vector.Batch, input int, out Output, closes func(t int64) int64) (*Timely, error) {
	s := &k.scratch[input]
	s.Rows, s.Times, s.good, s.late, s.missed = in, vector.Sized(s.Times, in.Len)[:0], s.good[:0], s.late[:0], s.missed[:0]
	if len(k.times) == 0 {
		now := max(time.Now().UnixNano(), k.Now)
		for range in.Len {
			s.Times = append(s.Times, now)
		}
		return s, nil
	}
	times := in.Cols[k.times[input]]
	for row := range in.Len {
		t, ok := Nanos(times, row)
		mark := in.Mark(row)
		var err error
		switch now := max(k.Now, Earlier(mark, k.Timed.Lateness)); {
		case !ok:
			err = out.Reject(in, row, errNoTime)
		case mark == Ahead:
			err = out.Reject(in, row, errAhead)
		case t < now && closes != nil && closes(t) <= now:
			if k.Admit != nil {
				var counts bool
				if counts, err = k.Admit(s, row, t, now); counts {
					s.good, s.Times = append(s.good, int32(row)), append(s.Times, t)
					break
				}
			}
			if s.late = append(s.late, int32(row)); k.Timed.Window != plan.Sliding {
				break
			}
			if missed := k.Panes.Of(now) - k.Panes.Of(t); missed < k.Panes.PerWindow {
				s.missed = append(vector.Grown(s.missed, len(s.good)), missed)
				s.good, s.Times = append(s.good, int32(row)), append(s.Times, t)
			}
		default:
			s.good, s.Times = append(s.good, int32(row)), append(s.Times, t)
		}
		if err != nil {
			return nil, err
		}
	}
	if s.Rows = s.kept.Keep(in, s.good, nil); len(s.late) == 0 {
		return s, nil
	}
	return s, out.Late(in, s.late)
}

// Keys makes the keys of a table of the rows of some columns.
type Keys struct {
	probe  vector.Probe
	hashes []uint64
	buf    []byte
}

// Take begins with the next rows.
func (k *Keys) Take(columns []*vector.Vector, n int) { k.hashes = k.probe.Hash(columns, n) }

// Of returns the key of a row, which is valid until the next call, and its key group.
func (k *Keys) Of(row int) (key []byte, group int) {
	k.buf = state.AppendCells(k.buf[:0], k.probe.Keys.Cols, row)
	return k.buf, vector.KeyGroup(k.hashes[row])
}

// Sorted puts out the first columns of the rows that fill adds, in the order of some keys. emit is as for the function Sorted.
func (k *Keyed) Sorted(out Output, keys []vector.SortKey, columns int, emit Push, fill func(*spill.SortWriter) error) (err error) {
	sorter := spill.NewSorter(k.Account, "sort results on disk", keys)
	defer func() { err = errors.Join(err, sorter.Close()) }()
	if err := fill(sorter.Writer()); err != nil {
		return err
	}
	results, err := Sorted(out.Context(), sorter, columns, emit)
	if err != nil {
		return err
	}
	for err == nil {
		var task Task
		if task, err = results.Next(); errors.Is(err, io.EOF) {
			return results.Close()
		} else if err == nil {
			err = task(out)
		}
	}
	return errors.Join(err, results.Close())
}
