package iceberg

import (
	"math"
	"slices"

	"github.com/parquet-go/parquet-go"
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
	k.key = appendKey(k.key[:0], row)
	return k.key
}

func appendKey(dst []byte, row parquet.Row) []byte {
	for _, v := range row {
		if v.Kind() == parquet.Float || v.Kind() == parquet.Double {
			if x := floatOf(v); math.IsNaN(x) {
				v = parquet.DoubleValue(math.NaN())
			} else if x == 0 {
				v = parquet.DoubleValue(0)
			}
		}
		dst = appendValue(dst, v)
	}
	return dst
}

func (k *keySet) reset() {
	clear(k.positions)
	clear(k.unbounded)
	for i := range k.values {
		k.values[i] = k.values[i][:0]
	}
	k.bytes = 0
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

func (k *keySet) addRecord(r record) error {
	k.add(r.position, r.row)
	return nil
}

func (k *keySet) has(row parquet.Row) bool {
	_, ok := k.positions[string(k.encode(row))]
	return ok
}

func (k *keySet) sort() {
	for i := 0; i < len(k.values) && !k.sorted; i++ {
		slices.SortFunc(k.values[i], k.leaves[i].Type.compare)
	}
	k.sorted = true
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
