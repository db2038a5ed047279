package vector

import (
	"math"
	"math/bits"
)

// Numbering is a KeyTable for the batches of a single worker. It avoids most hashing when every key column has few
// distinct values, that is, entries of a small dictionary or integers in a narrow range. The values of a key are
// then combined into an index into a direct-lookup array. That array caches the key's number after the first lookup
// in the table.
type Numbering struct {
	KeyTable

	axes     []axis
	lookup   []int32 // the direct-lookup array: the key number plus one, or 0 if it is not cached yet
	disabled bool    // the keys have too many distinct values for direct lookup

	probe                                 Probe
	loaded, missed                        Batch
	keys                                  []*Vector
	indexes, numbers, missedRows, newRows []int32
}

// axis maps each value of one key column to a code that is less than size.
type axis struct {
	size int
	// The code of an integer is its distance from low, plus one. The code of a null is 0.
	low int64
	// Dictionary entries get their codes from a table, so that a value keeps its code when the dictionary changes.
	values     KeyTable
	dictionary any
	codes      []int32
}

// maxLookupEntries limits the direct-lookup array so that it fits in the cache of one core.
const maxLookupEntries = 1 << 17

// Clear removes all keys.
func (t *Numbering) Clear() {
	t.KeyTable.Clear()
	clear(t.lookup)
}

// Size returns the size of the numbering in bytes.
func (t *Numbering) Size() int64 { return t.KeyTable.Size() + 4*int64(len(t.lookup)) }

// Number is like KeyTable.Add for the given columns of a batch, which may be deferred. maxBytes limits the size of
// the direct-lookup array.
func (t *Numbering) Number(b *Batch, columns []int, maxBytes int64) (numbers, newRows []int32) {
	t.loaded.ResetFrom(b, len(b.Cols))
	copy(t.loaded.Cols, b.Cols)
	if t.disabled || !t.computeIndexes(columns, int(min(maxBytes/4, maxLookupEntries))) {
		return t.add(&t.loaded, columns)
	}
	t.numbers, t.missedRows = Sized(t.numbers, b.Len), t.missedRows[:0]
	numbers, lookup, missing := t.numbers, t.lookup, int32(0)
	for i, index := range t.indexes[:len(numbers)] {
		n := lookup[index] - 1
		numbers[i], missing = n, missing|n
	}
	if missing >= 0 {
		return numbers, nil
	}
	for i, n := range numbers {
		if n < 0 {
			t.missedRows = append(t.missedRows, int32(i))
		}
	}
	t.missed.ResetFromRows(b, t.missedRows, len(b.Cols))
	for _, c := range columns {
		t.missed.PickColumn(c, t.loaded.Cols[c], t.missedRows)
	}
	missedNumbers, newRows := t.add(&t.missed, columns)
	for k, row := range t.missedRows {
		numbers[row], lookup[t.indexes[row]] = missedNumbers[k], missedNumbers[k]+1
	}
	t.newRows = Gather(t.newRows, t.missedRows, newRows)
	return numbers, t.newRows
}

func (t *Numbering) add(b *Batch, columns []int) (numbers, newRows []int32) {
	if len(columns) > 0 {
		b.Load(b, columns)
	}
	t.keys = b.Columns(t.keys[:0], columns)
	return t.Add(&t.probe, t.keys, b.Len)
}

// computeIndexes computes each row's index in the direct-lookup array, and reports whether that was possible.
func (t *Numbering) computeIndexes(columns []int, limit int) bool {
	b := &t.loaded
	t.axes = Grown(t.axes, len(columns))
	size := 1
	for k, c := range columns {
		a, v := &t.axes[k], b.Cols[c]
		oldExtent, ok := [2]int64{int64(a.size), a.low}, false
		switch {
		case a.dictionary != nil && v.Dictionary(math.MaxInt) != nil, a.size == 0 && v.Dictionary(b.Len) != nil:
			ok = a.fitDictionary(v, &t.probe, limit)
		case a.dictionary != nil || v.Kind == Text || v.Kind == Float || len(b.Load(b, columns[k:k+1]).Cols[c].Hi) > 0:
			return false // direct lookup may still work for the next batch
		default:
			ok = a.fitRange(b.Cols[c], limit)
		}
		if oldExtent != [2]int64{int64(a.size), a.low} {
			t.lookup = t.lookup[:0]
		}
		if size *= a.size; !ok || size > limit {
			t.disabled, t.lookup, t.axes = true, nil, nil
			return false
		}
	}
	t.lookup = Grown(t.lookup, size)
	t.indexes = Grown(t.indexes[:0], b.Len)
	for k, c := range columns {
		t.axes[k].add(t.indexes, b.Cols[c], b.Index)
	}
	return true
}

func (a *axis) fitDictionary(v *Vector, p *Probe, limit int) bool {
	if v.Deferred.Dictionary == a.dictionary {
		return true
	}
	if v.Deferred.Len() > limit {
		return false
	}
	var entries Vector
	entries.Entries(v)
	codes, _ := a.values.Add(p, []*Vector{&entries}, entries.Len())
	a.dictionary, a.codes = v.Deferred.Dictionary, append(a.codes[:0], codes...)
	if n := a.values.Len(); n > a.size {
		a.size = n + n/8*Bit(a.size > 0)
	}
	return true
}

func (a *axis) fitRange(v *Vector, limit int) bool {
	low, width, outside := a.low, uint64(max(a.size-1, 0)), 0
	for _, w := range v.N {
		outside |= Bit(uint64(w-low) >= width)
	}
	if outside == 0 {
		return true
	}
	high, hasRange := low+int64(width)-1, width > 0
	for i, w := range v.N {
		switch {
		case v.IsNull(i):
		case hasRange:
			low, high = min(low, w), max(high, w)
		default:
			low, high, hasRange = w, w, true
		}
	}
	span := uint64(high - low)
	a.size = max(a.size, 1)
	if !hasRange || low == a.low && span < width {
		return true
	}
	// A margin on both sides avoids clearing the array for every batch.
	margin := int64(span / 32)
	_, carry := bits.Add64(uint64(high)^1<<63, uint64(margin), 0)
	if span >= uint64(limit) || low-margin > low || carry != 0 {
		return false
	}
	a.low, a.size = low-margin, int(span)+2*int(margin)+2
	return true
}

// add combines the codes of a column into the lookup indexes of its rows.
func (a *axis) add(indexes []int32, v *Vector, records []int32) {
	size, codes := int32(a.size), a.codes
	switch {
	case a.dictionary != nil && records == nil:
		for i, entry := range v.Deferred.Codes[:len(indexes)] {
			indexes[i] = indexes[i]*size + codes[entry]
		}
	case a.dictionary != nil:
		entries := v.Deferred.Codes
		for i, record := range records[:len(indexes)] {
			indexes[i] = indexes[i]*size + codes[entries[record]]
		}
	case len(v.Null) == 0:
		base := a.low - 1
		for i, w := range v.N[:len(indexes)] {
			indexes[i] = indexes[i]*size + int32(w-base)
		}
	default:
		for i, w := range v.N[:len(indexes)] {
			indexes[i] = indexes[i]*size + int32(w-a.low+1)*int32(Bit(!v.Null[i]))
		}
	}
}
