package aggregate

import "github.com/runink/runink/pipeline/vector"

// repeatFilter finds the rows of a batch that repeat the group and the word of an earlier row. That is much cheaper than
// a lookup in a large set. It works for texts from a dictionary too, because equal texts then have the same span.
type repeatFilter struct {
	latest        []int32 // by hash: a row, perhaps of an earlier batch
	batchesToSkip int
}

func (f *repeatFilter) worthTrying() bool {
	f.batchesToSkip--
	return f.batchesToSkip < 0
}

// skip returns the rows that are neither null nor found to be repeats.
func (f *repeatFilter) skip(rows, groups []int32, v *vector.Vector) []int32 {
	const hashBits, golden = 12, 0x9e3779b97f4a7c15
	f.latest, rows = vector.Sized(f.latest, 1<<hashBits), vector.Sized(rows, len(groups))
	n, words := 0, v.N[:len(groups)]
	for i, g := range groups {
		slot := &f.latest[(uint64(words[i])+uint64(g)*golden)*golden>>(64-hashBits)]
		earlier := min(int(*slot), i)
		isNew := vector.Bit(earlier == i) | vector.Bit(words[earlier]^words[i]|int64(groups[earlier]^g) != 0)
		if len(v.Null) > 0 {
			isNew = (isNew | vector.Bit(v.Null[earlier])) &^ vector.Bit(v.Null[i])
		}
		*slot, rows[n] = int32(i), int32(i)
		n += isNew
	}
	if n > len(groups)*3/4 {
		f.batchesToSkip = skipBatches
	}
	return rows[:n]
}
