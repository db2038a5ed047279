package join

import (
	"context"
	"slices"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

var _ operator.Matcher = (*Join)(nil)

// Keys implements operator.Matcher.
func (j *Join) Keys(input int) []int { return [...]*side{&j.left, &j.right}[input].keys }

// KeepsRight implements operator.Matcher.
func (j *Join) KeepsRight() bool { return j.keepsRight }

// keysOnly describes a batch that consists of the key columns.
func (j *Join) keysOnly() *side {
	var s side
	for i := range j.left.keys {
		s.keys = append(s.keys, i)
	}
	return &s
}

// FilterByKeys implements operator.Matcher.
func (j *Join) FilterByKeys(ctx context.Context, keys *vector.Batch) (func() func(*vector.Batch) []int32, error) {
	var x index
	err := x.build(ctx, nil, &searchBuffers{}, keys, j.keysOnly(), false)
	return func() func(*vector.Batch) []int32 {
		var s searchBuffers
		return func(right *vector.Batch) []int32 { return x.matchingRows(&s, right, &j.right) }
	}, err
}

// Lookup implements operator.Matcher.
func (j *Join) Lookup(ctx context.Context, right *vector.Batch) (func(*vector.Batch) []int32, error) {
	var (
		x    index
		s    searchBuffers
		rows []int32
	)
	keySide := j.keysOnly()
	err := x.build(ctx, nil, &searchBuffers{}, right, &j.right, true)
	return func(keys *vector.Batch) []int32 {
		found := x.find(&s, keys, keySide)
		rows = rows[:0]
		for _, number := range found.numbers {
			if number >= 0 && j.existenceOnly() && found.starts != nil {
				rows = append(rows, found.rows[found.starts[number]])
			} else {
				rows = found.appendTo(rows, number)
			}
		}
		return rows
	}, err
}

func (j *Join) rowIDColumn() int { return len(j.In(1)) }

// WithRowIDs implements operator.Matcher.
func (j *Join) WithRowIDs(dst, right *vector.Batch, first uint64) {
	dst.Reset(j.rowIDColumn()+1, right.Len)
	copy(dst.Cols, right.Cols)
	dst.Own(j.rowIDColumn()).Count(first, right.Len)
}

// ExportMatches implements operator.Matcher.
func (j *Join) ExportMatches(sink operator.Sink) {
	j.matchSink, j.right.usedColumns = sink, append(slices.Clip(j.right.usedColumns), true)
}

// exportMatches passes the IDs of the matched right rows to matchSink.
func (j *Join) exportMatches() error {
	var ids vector.Batch
	return j.eachRightRow(true, func(right *vector.Batch, rows []int32) error {
		ids.Reset(1, len(rows))
		ids.Own(0).Pick(right.Cols[j.rowIDColumn()], rows)
		return j.matchSink(&ids)
	})
}
