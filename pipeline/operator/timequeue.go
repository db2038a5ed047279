package operator

import (
	"encoding/binary"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
)

// TimeQueue holds the rows of a step's inputs until the watermark has passed them, and then releases them in event
// time order. The step can keep released rows of its last input as the history of their key.
//
// Each waiting row has its own table key. A list for each key would be rewritten whenever the watermark moves, which
// takes quadratic time if one input is far ahead. The first byte of a table key is the number of the row's input, or
// the number of inputs for a history.
type TimeQueue struct {
	k       *Keyed
	inputs  []queueInput
	width   int // the number of columns of all inputs
	order   []vector.SortKey
	release func(*Released, Output) error

	due               vector.Batch
	released          Released
	key, cells, value []byte
	historyGroup      int
}

type queueInput struct {
	keys     []int
	from, to int    // its columns in a batch of due rows
	nulls    []byte // the cells of these columns in a row of the other input
	encoder  KeyEncoder
}

// The columns that follow those of the inputs in a batch of due rows.
const (
	dueTime = iota
	dueInput
	dueNumber
	dueColumns
)

// QueueConfig describes the use of a TimeQueue.
type QueueConfig struct {
	// Keys holds the key columns of each input.
	Keys [][]int
	// Rows with equal times are ordered by input, then by Ties, which are columns of the first input, and then by arrival.
	RightFirst bool
	Ties       []vector.SortKey
	Release    func(*Released, Output) error
}

// Released holds rows in event time order. Row i is row i of Rows[Inputs[i]], and is null in the other batch.
type Released struct {
	Rows                   [2]vector.Batch
	Times, Inputs, Numbers []int64
}

// Entry is a stored row, in the encoding state.RowEntries. The numbers of a key's rows increase in arrival order.
type Entry struct {
	Number, Time int64
	Cells        []byte
}

// Append appends the encoded entry to dst.
func (e Entry) Append(dst []byte) []byte {
	dst = binary.AppendVarint(binary.AppendVarint(dst, e.Number), e.Time)
	return append(binary.AppendVarint(dst, int64(len(e.Cells))), e.Cells...)
}

// NextEntry decodes the first entry of a list that is not empty.
func NextEntry(list []byte) (e Entry, rest []byte) {
	e.Number, rest = state.Varint(list)
	e.Time, rest = state.Varint(rest)
	size, rest := state.Varint(rest)
	e.Cells = rest[:size]
	return e, rest[size:]
}

// NewTimeQueue returns a queue that owns the table and the timers of k. The step must use all columns of its inputs.
func NewTimeQueue(k *Keyed, c QueueConfig) *TimeQueue {
	q := &TimeQueue{k: k, release: c.Release, inputs: make([]queueInput, len(c.Keys))}
	for i, keys := range c.Keys {
		in, fields := &q.inputs[i], k.In(i)
		in.keys, in.from, in.to = keys, q.width, q.width+len(fields)
		q.width = in.to
		for _, f := range fields {
			f.Nullable = true
			in.nulls = state.AppendCells(in.nulls, []*vector.Vector{vector.Zero(&f)}, 0)
		}
		k.Schemas = append(k.Schemas, state.RecordSchema{Key: state.KeyOf(fields, keys), Value: state.RowEntries, Columns: state.ColumnsOf(fields)})
	}
	k.Schemas = append(k.Schemas, k.Schemas[len(k.Schemas)-1])
	q.order = []vector.SortKey{{Column: q.width + dueTime}, {Column: q.width + dueInput, Descending: c.RightFirst}}
	q.order = append(append(q.order, c.Ties...), vector.SortKey{Column: q.width + dueNumber})
	k.Fire, k.QueuedUntil = q.fire, NoTime
	return q
}

// Push adds the rows of a batch of the first input, unless they are late.
func (q *TimeQueue) Push(in *vector.Batch, out Output) error {
	accepted, err := q.Accept(in, 0, out)
	if err != nil {
		return err
	}
	for row, t := range accepted.Times {
		q.Add(accepted.Rows, 0, row, t)
	}
	return nil
}

// Accept returns the rows of a batch that are not behind the watermark. Add then refers to these rows.
func (q *TimeQueue) Accept(in *vector.Batch, input int, out Output) (*AcceptedRows, error) {
	accepted, err := q.k.FilterLate(in, input, out, func(t int64) int64 { return t + 1 })
	if err != nil || accepted.Rows.Len == 0 {
		return accepted, err
	}
	for _, t := range accepted.Times {
		q.k.QueuedUntil = max(q.k.QueuedUntil, t+1)
	}
	q.inputs[input].setBatch(accepted.Rows)
	return accepted, nil
}

func (in *queueInput) setBatch(rows *vector.Batch) {
	in.encoder.SetBatch(rows.Columns(nil, in.keys), rows.Len)
}

// Add holds an accepted row until the watermark has passed t.
func (q *TimeQueue) Add(rows *vector.Batch, input, row int, t int64) {
	key, group := q.inputs[input].encoder.Of(row)
	q.k.Rows++
	q.key = binary.AppendVarint(append(append(q.key[:0], byte(input)), key...), q.k.Rows)
	q.cells = state.AppendCells(q.cells[:0], rows.Cols, row)
	q.value = Entry{q.k.Rows, t, q.cells}.Append(q.value[:0])
	q.k.Table.Find(q.key)
	q.k.Table.Set(group, q.value, t+1)
}

// History returns the entries that are kept for the key of a released row. They are valid until the next call, and
// may have expired.
func (q *TimeQueue) History(input, row int) []byte {
	key, group := q.inputs[input].encoder.Of(row)
	q.key, q.historyGroup = append(append(q.key[:0], byte(len(q.inputs))), key...), group
	q.k.Table.Find(q.key)
	q.value = q.k.Table.Value(q.value[:0])
	return q.value
}

// SetHistory replaces the entries that History returned last. newest is the time of the last entry.
func (q *TimeQueue) SetHistory(entries []byte, newest int64) {
	switch ttl := q.k.Timed.TTL; {
	case len(entries) == 0:
		q.k.Table.Remove()
	case ttl == plan.Forever:
		q.k.Table.Set(q.historyGroup, entries, state.Never)
	default:
		q.k.Table.Set(q.historyGroup, entries, newest+int64(ttl)+1)
	}
}

// Expired reports whether a row at time t must ignore a history whose last entry has the time newest.
func (q *TimeQueue) Expired(newest, t int64) bool {
	return q.k.Timed.TTL != plan.Forever && t >= newest+int64(q.k.Timed.TTL)
}

func (q *TimeQueue) fire(out Output) error {
	if q.k.Ended { // Time advances no further than necessary, so that a drained run can resume with its histories.
		q.k.Now = max(q.k.Now, q.k.QueuedUntil)
	}
	return q.k.Sorted(out, q.order, q.width+dueColumns, q.releaseSorted, q.takeDue)
}

// takeDue moves the rows that the watermark has passed to w, and deletes expired histories.
func (q *TimeQueue) takeDue(w *spill.SortWriter) error {
	table, firstRowTimer := q.k.Table, int64(state.Never)
	for {
		for state.ResetBatch(&q.due, q.width+dueColumns); q.due.Len < 1024; {
			timer, ok := table.NextDue(q.k.Now)
			if !ok {
				break
			}
			switch input := int(table.Key()[0]); {
			case input < len(q.inputs) && table.ValueLen() > 0: // Erasing a person can leave an empty value.
				firstRowTimer = min(firstRowTimer, timer)
				q.loadDue(input)
				table.Remove()
			case firstRowTimer < timer: // A row that is not released yet may need this history.
				table.Append(table.Group(), nil, q.k.Now+1)
			default:
				table.Remove()
			}
		}
		if q.due.Len == 0 {
			return nil
		}
		if err := w.Add(&q.due); err != nil {
			return err
		}
	}
}

// loadDue appends the row at the table's cursor to the due rows.
func (q *TimeQueue) loadDue(input int) {
	q.value = q.k.Table.Value(q.value[:0])
	e, _ := NextEntry(q.value)
	for i := range q.inputs {
		in, cells := &q.inputs[i], e.Cells
		if i != input {
			cells = in.nulls
		}
		state.ReadCells(q.due.Cols[in.from:in.to], cells)
	}
	for i, x := range [...]int64{dueTime: e.Time, dueInput: int64(input), dueNumber: e.Number} {
		v := q.due.Cols[q.width+i]
		v.N = append(v.N, x)
	}
	q.due.Len++
}

func (q *TimeQueue) releaseSorted(rows *vector.Batch, out Output) error {
	r, extra := &q.released, rows.Cols[q.width:]
	r.Times, r.Inputs, r.Numbers = extra[dueTime].N, extra[dueInput].N, extra[dueNumber].N
	for i := range q.inputs {
		in := &q.inputs[i]
		r.Rows[i] = vector.Batch{Cols: rows.Cols[in.from:in.to], Len: rows.Len}
		in.setBatch(&r.Rows[i])
	}
	return q.release(r, out)
}
