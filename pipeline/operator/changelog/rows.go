package changelog

import (
	"bytes"
	"encoding/binary"
	"iter"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/records"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// Layout says how a set of rows is ordered.
type Layout struct {
	Fields []plan.Field
	// Columns describes the fields to `runink forget`. If it is nil, it is derived from Fields.
	Columns []state.Column
	Key     []int
	By      []Order
	// Numbered orders the rows that tie in By by their arrival, which is meaningful only if none is retracted.
	// Otherwise their remaining columns order them.
	Numbered bool
	// KeyOnly omits all columns but Key and By.
	KeyOnly bool
}

// Order is a column by which the rows of a key are sorted.
type Order struct {
	Column int
	Order  state.Order
}

// Rows is a sorted multiset of rows in the state of a Step. Each distinct row is a key of the step's tree: a byte that
// identifies the set, followed by sorted cells. Its value starts with the number of copies.
type Rows struct {
	Layout
	// Pending holds the net weight of each row since the last barrier. It is complete only during a flush.
	Pending *state.Tree
	// Batch holds the rows that Load has decoded.
	Batch vector.Batch

	step         *Step
	tag          byte
	cells        []cell
	keepsPending bool
	// recent buffers up to maxRecent bytes of changes once Pending has spilled. They then reach Pending in key order, so
	// that a leaf is rewritten once for many changes.
	recent    *state.Tree
	maxRecent int64

	values     []*vector.Vector // of the batch that is being encoded, by cell
	hashes     []uint64
	key, value []byte
	json       *records.Writer
}

type cell struct {
	Order
	isCanonical bool // equal floats must have equal cells
	isDecoded   bool // it is the last cell of its column
	buf         vector.Vector
}

// arrival is the column of the cell that Layout.Numbered adds.
const arrival = -1

// MaxSets is the number of times that a step may call NewRows.
const MaxSets = state.ErasedKey

// NewRows adds a set of rows to the step.
func (s *Step) NewRows(l Layout) *Rows {
	r := &Rows{Layout: l, step: s, tag: byte(len(s.sets))}
	for _, column := range l.Key {
		r.cells = append(r.cells, cell{Column: column, isCanonical: true})
	}
	for _, by := range l.By {
		r.cells = append(r.cells, cell{Order: by, isCanonical: true})
	}
	if l.Numbered {
		r.cells = append(r.cells, cell{Column: arrival})
	}
	for column, f := range l.Fields {
		if !l.KeyOnly && (plan.IsFloat(f.Type) || !hasColumn(r.cells, column)) {
			r.cells = append(r.cells, cell{Column: column})
		}
	}
	if l.Columns == nil {
		l.Columns = state.ColumnsOf(l.Fields)
	}
	schema := state.RecordSchema{Sorted: true, Key: make([]state.Column, len(r.cells))}
	for i := range r.cells {
		if c := &r.cells[i]; c.Column != arrival {
			c.isDecoded, schema.Key[i] = !hasColumn(r.cells[i+1:], c.Column), l.Columns[c.Column]
		}
	}
	s.sets, s.Schemas = append(s.sets, r), append(s.Schemas, schema)
	r.Unload()
	return r
}

func hasColumn(cells []cell, column int) bool {
	return slices.ContainsFunc(cells, func(c cell) bool { return c.Column == column })
}

// Begin starts encoding n rows with the given columns.
func (r *Rows) Begin(columns []*vector.Vector, n int) {
	r.values = r.values[:0]
	for i := range r.cells {
		c := &r.cells[i]
		v := &c.buf
		switch {
		case c.Column == arrival:
			v.Count(uint64(r.step.Rows), n)
			r.step.Rows += int64(n)
		case c.isCanonical && columns[c.Column].Kind == vector.Float:
			v.Canonical(columns[c.Column])
		default:
			v = columns[c.Column]
		}
		r.values = append(r.values, v)
	}
	r.hashes = vector.Hash(r.hashes, r.values[:len(r.Key)], n)
}

// Encode returns a row and its key group. The row is valid until the next call.
func (r *Rows) Encode(i int) (row []byte, group int) {
	row = append(r.key[:0], r.tag)
	for c, v := range r.values {
		row = state.AppendSorted(row, v, i, r.cells[c].Order.Order)
	}
	r.key = row
	return row, vector.KeyGroup(r.hashes[i])
}

// Add records the given rows of a batch as pending.
func (r *Rows) Add(b *vector.Batch, rows []int32) {
	r.Begin(b.Cols, b.Len)
	for _, i := range rows {
		row, group := r.Encode(int(i))
		r.AddEncoded(row, group, Weight(b))
	}
}

// Push is the operator.Push that adds all rows.
func (r *Rows) Push(b *vector.Batch, _ operator.Output) error {
	r.Add(b, vector.Rows(b.Len))
	return nil
}

// AddEncoded adds to the pending weight of a row.
func (r *Rows) AddEncoded(row []byte, group int, weight int64) {
	if _, spilled := r.Pending.Usage(); spilled == 0 || r.step.flushing {
		r.addWeight(r.Pending, row, group, weight)
		return
	}
	r.addWeight(r.recent, row, group, weight)
	if memory, _ := r.recent.Usage(); memory > r.maxRecent {
		r.mergeRecent()
	}
}

func (r *Rows) mergeRecent() {
	if r.recent.Len() == 0 {
		return
	}
	for e := range r.recent.Scan(nil) {
		r.addWeight(r.Pending, e.Key, e.Group, Count(e.Value))
	}
	r.recent.Clear()
}

func (r *Rows) addWeight(t *state.Tree, row []byte, group int, weight int64) {
	r.setCount(t, group, Count(t.Find(row))+weight, nil)
}

func (r *Rows) setCount(t *state.Tree, group int, n int64, rest []byte) {
	if n == 0 {
		t.Remove()
		return
	}
	r.value = append(binary.AppendVarint(r.value[:0], n), rest...)
	t.Set(group, r.value)
}

// Count returns the number at the start of a stored or pending value, which may be nil.
func Count(value []byte) int64 {
	n, _ := binary.Varint(value)
	return n
}

// Commit applies a pending change to the state, and returns the row's number of copies before and after it.
func (r *Rows) Commit(change state.Entry) (before, after int64, err error) {
	before, rest := state.Varint(r.step.Tree.Find(change.Key))
	if after, err = r.step.CheckCount(before + Count(change.Value)); err == nil {
		r.setCount(r.step.Tree, change.Group, after, rest)
	}
	return before, after, err
}

// CommitKey applies the pending changes of one key. It returns the change in the key's number of distinct rows.
func (r *Rows) CommitKey(key []byte) (added int64, _ error) {
	for change := range r.Pending.Scan(key) {
		before, after, err := r.Commit(change)
		if err != nil {
			return 0, err
		}
		added += min(after, 1) - min(before, 1)
	}
	return added, nil
}

// Prefix returns the tag and the first n cells of a row.
func Prefix(row []byte, n int) []byte { return row[:len(row)-len(state.SkipSorted(row[1:], n))] }

// KeyOf returns the prefix of the rows that have the same key as a row of any set. It is valid until the next call.
func (r *Rows) KeyOf(row []byte) []byte {
	r.key = append(append(r.key[:0], r.tag), Prefix(row, len(r.Key))[1:]...)
	return r.key
}

// ChangedKeys yields the prefix of each key that has pending changes.
func (r *Rows) ChangedKeys() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		var key []byte
		for change := range r.Pending.Scan(nil) {
			if key != nil && bytes.HasPrefix(change.Key, key) {
				continue
			}
			if key = Prefix(change.Key, len(r.Key)); !yield(key) {
				return
			}
		}
	}
}

// Load appends a row to Batch.
func (r *Rows) Load(row []byte) { r.LoadInto(&r.Batch, row) }

// LoadInto appends a row to a batch that Reset has prepared.
func (r *Rows) LoadInto(b *vector.Batch, row []byte) {
	row = row[1:]
	for i := range r.cells {
		if c := &r.cells[i]; c.isDecoded {
			row = state.ReadSorted(b.Cols[c.Column], row)
		} else {
			row = state.SkipSorted(row, 1)
		}
	}
	b.Len++
}

// Unload empties Batch.
func (r *Rows) Unload() { r.Reset(&r.Batch) }

// Reset empties a batch, and gives it the stored columns.
func (r *Rows) Reset(b *vector.Batch) {
	b.Reset(len(r.Fields), 0)
	for i := range r.cells {
		if c := &r.cells[i]; c.isDecoded {
			b.Own(c.Column).Reset(vector.TypeOf(r.Fields[c.Column].Type).Kind, 0)
		}
	}
}

// Rejectable returns Batch with origins. The source records are gone, so a dead letter gets the row as JSON, or no
// record if JSON cannot represent the row.
func (r *Rows) Rejectable(out operator.Output) *vector.Batch {
	if r.json == nil {
		r.json = records.NewWriter(r.Fields)
	}
	r.Batch.From = &vector.Origins{Source: r.step.Block.Name, Seq: out.Position(r.Batch.Len), First: -1, Original: func(dst []byte, o sdk.Origin) ([]byte, error) {
		if text, err := r.json.AppendJSON(dst, &r.Batch, int(o.Pos)); err == nil {
			return text, nil
		}
		return dst, nil
	}}
	return &r.Batch
}

// Emitter emits encoded rows in batches.
type Emitter struct {
	rows    *Rows
	emit    operator.Push
	out     operator.Output
	batch   vector.Batch
	weights []int64
}

// NewEmitter returns an Emitter that passes rows of r to emit.
func (r *Rows) NewEmitter(emit operator.Push, out operator.Output) *Emitter {
	e := &Emitter{rows: r, emit: emit, out: out}
	r.Reset(&e.batch)
	return e
}

// Add emits a row with a weight, as Step.Emit does.
func (e *Emitter) Add(row []byte, weight int64) error {
	if weight == 0 {
		return nil
	}
	e.rows.LoadInto(&e.batch, row)
	if e.weights = append(e.weights, weight); !IsFull(&e.batch) {
		return nil
	}
	return e.Flush()
}

// Flush emits the remaining rows.
func (e *Emitter) Flush() error {
	err := e.rows.step.Emit(&e.batch, e.weights, e.emit, e.out)
	e.rows.Reset(&e.batch)
	e.weights = e.weights[:0]
	return err
}
