package operator

import (
	"math"

	"github.com/runink/runink/pipeline/vector"
)

// maxPrefilterN is the largest rank for which rows are filtered before sorting.
const maxPrefilterN = 64

// SkipLowRanks returns a Push that discards most of the rows whose rank is above maxRank, among the rows that are equal
// in the first groupKeys keys. It compares rows by the order word of the next key, which is an integer that sorts like
// the value (see vector.OrderWords). For each group, it tracks the maxRank smallest words seen so far, and discards a
// row whose word is greater than all of them.
func (o *Ordering) SkipLowRanks(push Push, groupKeys int, maxRank int64) Push {
	if maxRank == 0 || maxRank > maxPrefilterN {
		return push
	}
	var (
		table       vector.Numbering
		columns     []int
		words, best []uint64 // best holds n words per key, in ascending order
		rows        []int32
		filtered    vector.Batch
	)
	for _, k := range o.Keys[:groupKeys] {
		columns = append(columns, k.Column)
	}
	firstSortKey, n := o.Keys[groupKeys], int(maxRank)
	return func(in *vector.Batch, out Output) error {
		if table.Size()+8*int64(len(best)) > o.Account.WorkerBytes() {
			table.Clear()
			best = best[:0]
		}
		groups, _ := table.Number(in, columns, o.Account.WorkerBytes()/4)
		for len(best) < n*table.Len() {
			best = append(best, math.MaxUint64)
		}
		words, rows = vector.OrderWords(words, in.Cols[firstSortKey.Column], firstSortKey.Descending), vector.Sized(rows, in.Len)
		candidates := 0
		for i, word := range words {
			rows[candidates] = int32(i)
			candidates += vector.Bit(word <= best[(int(groups[i])+1)*n-1])
		}
		for _, i := range rows[:candidates] {
			word, keyBest := words[i], best[int(groups[i])*n:][:n]
			for k, tracked := range keyBest {
				keyBest[k], word = min(word, tracked), max(word, tracked)
			}
		}
		if candidates == 0 {
			return nil
		}
		return push(filtered.Keep(in, rows[:candidates], nil), out)
	}
}
