package main

import (
	"context"
	"math"
	"slices"

	"github.com/apache/iceberg-go"
	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/sdk/connector"
)

// keySet holds the keys of an upsert or of equality deletes. Nulls are equal to each other, and so are NaNs.
type keySet struct {
	fields, leaves []field
	positions      map[string]int64 // of each key's last row
	// values holds each column's values, to skip files by their bounds. It is not used for a column that is unbounded.
	values    [][]parquet.Value
	unbounded []bool
	sorted    bool
	bytes     int // estimated
	key       []byte
}

func newKeySet(fields []field) *keySet {
	n := len(fields)
	return &keySet{fields: fields, leaves: leavesOf(fields...), positions: map[string]int64{}, values: make([][]parquet.Value, n), unbounded: make([]bool, n)}
}

func (k *keySet) encode(row parquet.Row) []byte {
	k.key = k.key[:0]
	for _, v := range row {
		if v.Kind() == parquet.Float || v.Kind() == parquet.Double {
			if x := floatOf(v); math.IsNaN(x) {
				v = parquet.DoubleValue(math.NaN())
			} else if x == 0 {
				v = parquet.DoubleValue(0)
			}
		}
		k.key = appendValue(k.key, v)
	}
	return k.key
}

// add records a row's key, and returns the position of the previous row with that key.
func (k *keySet) add(position int64, row parquet.Row) (previous int64, found bool) {
	key := string(k.encode(row))
	previous, found = k.positions[key]
	k.positions[key] = position
	if found {
		return previous, true
	}
	k.bytes += 56 + 32*len(row) + 2*len(key)
	k.sorted = false
	for i, v := range row {
		if v.IsNull() || k.leaves[i].Type.isFloat() {
			k.unbounded[i] = true
		} else {
			k.values[i] = append(k.values[i], v.Clone())
		}
	}
	return 0, false
}

// markIn returns a function that adds the rows whose keys are in the set to found.
func (k *keySet) markIn(found *connector.Positions) rowFunc {
	return func(position int64, row parquet.Row) error {
		if _, ok := k.positions[string(k.encode(row))]; ok {
			return found.Add(position)
		}
		return nil
	}
}

func (k *keySet) sort() {
	for i := 0; i < len(k.values) && !k.sorted; i++ {
		slices.SortFunc(k.values[i], k.leaves[i].Type.compare)
	}
	k.sorted = true
}

// ranges returns the bounds of the keys' columns.
func (k *keySet) ranges() []valueRange {
	k.sort()
	ranges := make([]valueRange, len(k.values))
	for i, values := range k.values {
		if len(values) > 0 {
			ranges[i] = valueRange{values[0], values[len(values)-1]}
		}
	}
	return ranges
}

// overlaps reports whether rows with the given bounds may have one of the keys.
func (k *keySet) overlaps(ranges []valueRange) bool {
	k.sort()
	for i, r := range ranges {
		if k.unbounded[i] || r.min.IsNull() {
			continue
		}
		values, compare := k.values[i], k.leaves[i].Type.compare
		if at, _ := slices.BinarySearchFunc(values, r.min, compare); at == len(values) || compare(values[at], r.max) > 0 {
			return false
		}
	}
	return len(k.positions) > 0
}

// search adds the rows of a data file that have one of the keys to found.
func (k *keySet) search(ctx context.Context, t *table, file iceberg.DataFile, found *connector.Positions) error {
	if !k.overlaps(t.rangesOf(file, k.leaves)) {
		return nil
	}
	return t.scan(ctx, file, k.fields, allExcept(nil), k.markIn(found))
}
