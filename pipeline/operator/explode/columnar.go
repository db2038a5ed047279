package explode

import (
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/vector"
)

// columnarExplode explodes lists that are stored as offsets, without producing their JSON text. Each worker has its own.
type columnarExplode struct {
	*explode
	rows, slots []int32 // the input row and the element for each output row
	result      vector.Batch
	origins     vector.Origins
}

// apply returns the output for a batch, or nil if its lists must be read as text.
func (e *columnarExplode) apply(in *vector.Batch) *vector.Batch {
	d := in.Cols[e.column].Fetch()
	if d == nil || d.Nested == nil || d.Nested.Type != plan.List || in.From.Marks != nil || !e.canPass(d.Nested.Children[0]) {
		return nil
	}
	e.findElements(in, d)
	b, elements := &e.result, d.Nested.Children[0]
	b.ResetFromRows(in, e.rows, len(in.Cols))
	if b.Len == 0 {
		return b
	}
	for i, c := range in.Cols {
		switch {
		case !e.usedColumns[i]:
		case i != e.column && c.Deferred == nil:
			b.Own(i).Pick(c, e.rows)
		case i != e.column:
			b.Own(i).Reindex(c, b.Index)
		case e.element == "":
			b.Own(i).Defer(vector.Text, vector.Deferred{Nested: elements, Slots: e.slots}, nil)
		case e.outer:
			elements.LoadLeaf(b.Own(i), e.slots)
		default:
			b.Own(i).Reindex(elements.Leaf.Column(), e.slots)
		}
	}
	// Deferred columns are indexed by record, so each element becomes a record with the origin of its list.
	list := vector.Sized(e.origins.List, b.Len)
	for i := range list {
		list[i] = b.Origin(i)
	}
	e.origins = *in.From
	e.origins.List, b.From, b.Index = list, &e.origins, nil
	return b
}

// canPass reports whether the elements are exactly the values that their text would give.
func (e *explode) canPass(elements *vector.Nested) bool {
	return (e.nullElements || len(elements.Null) == 0) && (e.element == "" || e.element == elements.Type || e.element == "int64")
}

func (e *columnarExplode) findElements(in *vector.Batch, d *vector.Deferred) {
	records, rows, slots := in.Index, e.rows[:0], e.slots[:0]
	if records == nil {
		records = vector.Rows(in.Len)
	}
	for row, record := range records {
		var from, to int32
		if list := d.Slots[record]; list >= 0 {
			from, to = d.Nested.Offsets[list], d.Nested.Offsets[list+1]
		}
		if e.outer && from == to {
			from, to = -1, 0
		}
		for ; from < to; from++ {
			rows, slots = append(rows, int32(row)), append(slots, from)
		}
	}
	e.rows, e.slots = rows, slots
}
