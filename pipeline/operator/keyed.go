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

// Timestamps are nanoseconds since the Unix epoch. Row timestamps are limited to ±maxTime, so adding a step's
// duration to one cannot overflow.
const (
	// NoTime is the watermark before the first row, and EndOfTime is the watermark after the last row.
	NoTime    = math.MinInt64
	EndOfTime = math.MaxInt64 - 1
	// FutureMark is stored in place of a row's watermark to indicate that the row's timestamp is too far in the
	// future.
	FutureMark = math.MaxInt64

	maxTime = 7_258_118_400 * int64(time.Second) // the year 2200
)

// Nanos returns a row's timestamp in nanoseconds. The second result is false if the timestamp is null or out of
// range.
func Nanos(v *vector.Vector, row int) (int64, bool) {
	const maxSeconds = maxTime / int64(time.Second)
	sec := v.N[row]
	return sec*int64(time.Second) + v.High(row), sec > -maxSeconds && sec < maxSeconds && !v.IsNull(row)
}

// SetNanos sets a row to the timestamp t. It is the inverse of Nanos.
func SetNanos(v *vector.Vector, row int, t int64) { v.SetTime(row, time.Unix(0, t)) }

// RewindWatermark moves the watermark t back by the given duration. NoTime and EndOfTime are returned unchanged.
func RewindWatermark(t int64, delta time.Duration) int64 {
	if t == NoTime || t == EndOfTime {
		return t
	}
	return t - int64(delta)
}

// Stateful is implemented by steps that embed a Keyed.
type Stateful interface {
	Holder
	State() *Keyed
}

// Keyed is embedded by steps that keep per-key state for a period of time. These steps process one batch at a time,
// in stream order. On a bounded stream, time advances only when the stream ends; everything else works as on an
// unbounded stream.
type Keyed struct {
	*Setup
	Timed   *plan.Timed
	Table   *state.Table
	Account *spill.Account
	Clock

	// Tree takes the place of Table in an incremental step.
	Tree *state.Tree
	// Memory is the number of bytes that the state may use without borrowing from Reserve.
	Memory  int64
	Reserve *state.Reserve
	// Ready is like RightReady for the first input, but is not checkpointed.
	Ready bool
	// NeedsFlush, if set, reports whether Flush has work to do although no row has arrived.
	NeedsFlush func() bool

	// Ended is true once no more rows will arrive, which makes every timer due.
	Ended bool
	// RightReady is true once the second input has caught up with its source at least once.
	RightReady bool
	// Buffered is the earliest timer among the state that the step holds in its own buffer and has not yet written
	// to the table.
	Buffered int64

	// Panes is set only for a windowed step.
	Panes *Panes

	// Fire handles the timers that are due and emits their results.
	Fire func(Output) error
	// Flush, if set, writes all of the step's buffered state to the table before a checkpoint.
	Flush func(Output) error
	// Admit, if set, is called for a row that would otherwise be late, and may accept the row. t is the row's
	// timestamp and now is the watermark. accepted holds the rows of the batch that have been accepted so far.
	Admit func(accepted *AcceptedRows, row int, t, now int64) (bool, error)
	// Fields describes the parts of a table value. Migrate returns a function that converts values that were written
	// with different fields. Both may be nil.
	Fields  []Field
	Migrate func(oldFields []Field) func(value []byte) []byte
	// Schemas describes where the table stores values taken from rows. A person's data cannot be erased from the
	// table unless Schemas is set.
	Schemas []state.RecordSchema

	timeColumns []int // the event time column of each input
	drained     bool
	scratch     [2]AcceptedRows
}

// Clock is the part of a Keyed that a checkpoint stores in addition to the table.
type Clock struct {
	// Now is the step's watermark minus its allowed lateness. It never decreases.
	Now int64 `json:"now"`
	// Rows is the counter that numbers the step's rows. It continues across runs.
	Rows int64 `json:"rows"`
	// Forgotten is the latest time at which a session may have ended without leaving a tombstone in the table. An
	// earlier row could belong to such a session, so it cannot start a new one. Forgotten is 0 for steps without
	// sessions, and in checkpoints from releases that did not write tombstones.
	Forgotten int64 `json:"forgotten,omitempty"`
	// QueuedUntil is the first instant after the event times of all rows that the step's TimeQueue has accepted.
	QueuedUntil int64 `json:"queued_until,omitempty"`
}

// Field describes one part of a table value: its name and its number of cells.
type Field struct {
	Name  string `json:"name"`
	Cells int    `json:"cells"`
}

// NewKeyed returns the Keyed for a step that has a plan.Timed.
func NewKeyed(s *Setup) (*Keyed, error) {
	k := &Keyed{Setup: s, Timed: s.Block.Step.Timed, Now: NoTime, Buffered: state.Never}
	for input, t := range k.Timed.Times[:min(len(k.Timed.Times), len(s.Block.In))] {
		indexes, err := Columns(s.In(input), t.Column)
		if err != nil {
			return nil, err
		}
		k.timeColumns = append(k.timeColumns, indexes[0])
	}
	var err error
	if k.Timed.Window != "" {
		k.Panes, err = NewPanes(k.Timed)
	}
	return k, err
}

// State implements Stateful.
func (k *Keyed) State() *Keyed { return k }

// WithTime returns the column set with the input's event time column added, if it has one.
func (k *Keyed) WithTime(set []bool, input int) []bool {
	if input >= len(k.timeColumns) {
		return set
	}
	return WithColumns(set, k.timeColumns[input])
}

// Open implements Holder.
func (k *Keyed) Open(a *spill.Account) {
	k.Memory, k.Reserve = a.StateMemory(StatefulBlocks(k.Plan, k.Block))
	k.Account, k.Table = a, state.New(a.Disk, k.Memory, k.Block.IsStreaming()).Borrowing(k.Reserve)
}

// StatefulBlocks returns the number of blocks with keyed state in the slice of the given block.
func StatefulBlocks(p *plan.Plan, block *plan.Block) (n int) {
	for i := range p.Blocks {
		if b := &p.Blocks[i]; (b.StoresRows() || b.Step != nil && b.Step.Timed != nil) && p.InSameSlice(b, block) {
			n++
		}
	}
	return n
}

// Store returns the state that checkpoints hold.
func (k *Keyed) Store() state.Store {
	if k.Tree != nil {
		return k.Tree
	}
	return k.Table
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

// FireUpTo returns the time up to which timers fire.
func (k *Keyed) FireUpTo() int64 {
	if k.Ended {
		return EndOfTime
	}
	return k.Now
}

// Due returns a lower bound on the next time at which Fire has work to do.
func (k *Keyed) Due() int64 { return min(k.Buffered, k.Table.Due()) }

// Expire is a Fire function that deletes expired keys and emits nothing.
func (k *Keyed) Expire(Output) error {
	for {
		if _, ok := k.Table.NextDue(k.Now); !ok {
			return nil
		}
		k.Table.Remove()
	}
}

// Task returns Results with a single task, which calls f.
func (k *Keyed) Task(f func(Output) error) Results {
	return &singleTask{task: func(out Output) (err error) {
		defer state.Catch(&err)
		defer k.recordUsage()
		return f(out)
	}}
}

type singleTask struct{ task Task }

// Next implements Results.
func (o *singleTask) Next() (Task, error) {
	task := o.task
	o.task = nil
	if task == nil {
		return nil, io.EOF
	}
	return task, nil
}

// Close implements Results.
func (o *singleTask) Close() error { return nil }

func (k *Keyed) recordUsage() {
	memory, disk := k.Store().Usage()
	k.Account.RecordPeak(memory)
	k.Account.RecordDiskUsage(disk)
}

// InOrder wraps push so that batches reach it one at a time and in stream order. All workers can therefore share the
// step's state.
func (k *Keyed) InOrder(push Push) Push {
	return func(in *vector.Batch, out Output) (err error) {
		if err := out.InOrder(); err != nil {
			return err
		}
		defer state.Catch(&err)
		k.Table.Compact()
		return push(in, out)
	}
}

// AcceptedRows holds the accepted rows of a batch and their timestamps.
type AcceptedRows struct {
	Rows  *vector.Batch
	Times []int64

	filtered       vector.Batch
	accepted, late []int32
	missed         []int64 // per accepted row, the number of windows that it missed; the slice ends at the last late row
}

// Row returns the index in the input batch of the i-th accepted row.
func (s *AcceptedRows) Row(i int) int { return int(s.accepted[i]) }

// Missed returns how many of a row's sliding windows had already closed when the row arrived.
func (s *AcceptedRows) Missed(row int32) int64 {
	if int(row) < len(s.missed) {
		return s.missed[row]
	}
	return 0
}

var (
	errNoTime = errors.New("event time is null or not between the years 1740 and 2200")
	errAhead  = errors.New("event time is further in the future than ahead= in @window allows")
)

// FilterLate rejects the rows without a valid timestamp, passes late rows to out.Late, and returns the accepted
// rows.
//
// deadline returns the deadline for a row with timestamp t. The row is late if the step's watermark or the watermark
// of the row's own split has reached that deadline. If deadline is nil, no row is late. With sliding windows, a late
// row is still added to the windows that remain open.
func (k *Keyed) FilterLate(in *vector.Batch, input int, out Output, deadline func(t int64) int64) (*AcceptedRows, error) {
	s := &k.scratch[input]
	s.Rows, s.Times, s.accepted, s.late, s.missed = in, vector.Sized(s.Times, in.Len)[:0], s.accepted[:0], s.late[:0], s.missed[:0]
	if len(k.timeColumns) == 0 {
		now := max(time.Now().UnixNano(), k.Now)
		for range in.Len {
			s.Times = append(s.Times, now)
		}
		return s, nil
	}
	times := in.Cols[k.timeColumns[input]]
	for row := range in.Len {
		t, ok := Nanos(times, row)
		mark := in.Mark(row)
		var err error
		switch now := max(k.Now, RewindWatermark(mark, k.Timed.Lateness)); {
		case !ok:
			err = out.Reject(in, row, errNoTime)
		case mark == FutureMark:
			err = out.Reject(in, row, errAhead)
		case t < now && deadline != nil && deadline(t) <= now:
			if k.Admit != nil {
				var admitted bool
				if admitted, err = k.Admit(s, row, t, now); admitted {
					s.accepted, s.Times = append(s.accepted, int32(row)), append(s.Times, t)
					break
				}
			}
			s.late = append(s.late, int32(row))
			if k.Timed.Window != plan.Sliding {
				break
			}
			if missed := k.Panes.Of(now) - k.Panes.Of(t); missed < k.Panes.PerWindow {
				s.missed = append(vector.Grown(s.missed, len(s.accepted)), missed)
				s.accepted, s.Times = append(s.accepted, int32(row)), append(s.Times, t)
			}
		default:
			s.accepted, s.Times = append(s.accepted, int32(row)), append(s.Times, t)
		}
		if err != nil {
			return nil, err
		}
	}
	s.Rows = s.filtered.Keep(in, s.accepted, nil)
	if len(s.late) == 0 {
		return s, nil
	}
	return s, out.Late(in, s.late)
}

// KeyEncoder encodes the key columns of rows as state table keys.
type KeyEncoder struct {
	probe  vector.Probe
	hashes []uint64
	buf    []byte
}

// SetBatch starts a new batch of n rows with the given key columns.
func (k *KeyEncoder) SetBatch(columns []*vector.Vector, n int) { k.hashes = k.probe.Hash(columns, n) }

// Of returns a row's encoded key and its key group. The key is valid until the next call.
func (k *KeyEncoder) Of(row int) (key []byte, group int) {
	k.buf = state.AppendCells(k.buf[:0], k.probe.Keys.Cols, row)
	return k.buf, vector.KeyGroup(k.hashes[row])
}

// Sorted calls fill to obtain rows, sorts the rows by keys, and emits them. columns is the number of leading columns
// to keep in the output. For the meaning of emit, see the package-level function Sorted.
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
