package aggregate

import (
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// rankNaNFirst gives rank_by the order of SQL, in which NaN is the greatest float. A sorter puts NaN last in both
// directions, so it gets an integer for each descending float, in a column after the position.
func (g *Grouping) rankNaNFirst() {
	for i, key := range g.order {
		if typ := g.fields[key.Column].Type; key.Descending && (typ == "float64" || typ == "float32") {
			g.rankedFloats = append(g.rankedFloats, key.Column)
			g.order[i].Column = len(g.fields) + len(g.rankedFloats)
		}
	}
}

// withRanks returns a sink that adds those integers to the rows of rowsOf.
func (g *Grouping) withRanks(add operator.Sink) operator.Sink {
	if len(g.rankedFloats) == 0 {
		return add
	}
	var (
		out   vector.Batch
		words []uint64
	)
	ranks := make([]vector.Vector, len(g.rankedFloats))
	return func(b *vector.Batch) error {
		out.Len, out.Cols = b.Len, append(out.Cols[:0], b.Cols[:len(g.fields)+1]...)
		for i, column := range g.rankedFloats {
			floats, rank := b.Cols[column], &ranks[i]
			rank.Kind, rank.N, rank.Null = vector.Int, vector.Sized(rank.N, b.Len), floats.Null
			words = vector.OrderWords(words, floats, false)
			for row, word := range words {
				rank.N[row] = int64(word^1<<63) * int64(vector.Bit(!floats.IsNull(row)))
			}
			out.Cols = append(out.Cols, rank)
		}
		return add(&out)
	}
}
