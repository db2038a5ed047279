package planner

import (
	"iter"
	"slices"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// chain iterates over e and the edges after it, for as long as the rows pass only through row-wise steps that have a
// single reader. Each edge is the first input of its step. Rows that never enter e therefore affect no other rows.
func chain(e *Edge) iter.Seq[*Edge] {
	return func(yield func(*Edge) bool) {
		for ; e != nil && e.Input == 0 && e.Dst.Op != nil && yield(e); e = onlyReader(e.Dst) {
			if !isRowWise(e.Dst) {
				return
			}
		}
	}
}

func isRowWise(b *Block) bool {
	op, ok := b.Op.(operator.RowWise)
	return ok && op.IsRowWise()
}

// onlyReader returns b's output edge if b has exactly one, and that edge is unconditional and leads to a block in
// this slice. Otherwise it returns nil. Edges from named ports are ignored.
func onlyReader(b *Block) (reader *Edge) {
	for _, e := range b.Outputs {
		if e.Port != "" {
			continue
		}
		if reader != nil || e.Dst == nil || e.When != "" || e.Otherwise {
			return nil
		}
		reader = e
	}
	return reader
}

// isObserved reports whether a rule or a dead letter depends on the rows that pass through b.
func isObserved(b *Block) bool { return isMeasured(b) || hasPorts(b) }

func isMeasured(b *Block) bool {
	return len(b.Rules)+len(b.Quality) > 0 || b.MaxRejected != "" || b.Annotates != nil
}

func hasPorts(b *Block) bool {
	return slices.ContainsFunc(b.Outputs, func(e *Edge) bool { return e.Port != "" })
}

// rejectsRows is logical.Step.RejectsRows. SQL does not promise to evaluate the rows that a later step would drop, but any other
// block with on_error=fail promises to check them.
func rejectsRows(b *Block) bool {
	return hasPorts(b) || b.OnError == "fail" && (b.Step == nil || !b.Step.SQL)
}

// ColumnMap holds, for each column of a stream, the column of an earlier stream that it is a copy of, or -1.
type ColumnMap []int

// identityMap maps each used column to itself.
func identityMap(used []bool) ColumnMap {
	m := slices.Repeat(ColumnMap{-1}, len(used))
	for i := range m {
		if used[i] {
			m[i] = i
		}
	}
	return m
}

// along converts a map for the output of e.Src to one for the input of e.Dst.
func (m ColumnMap) along(e *Edge) ColumnMap {
	out := slices.Repeat(ColumnMap{-1}, len(e.Read.From))
	for i, from := range e.Read.From {
		if from >= 0 && e.Send.From[from] >= 0 {
			out[i] = m[e.Send.From[from]]
		}
	}
	return out
}

// Bounds converts statistics of the earlier stream.
func (m ColumnMap) Bounds(b *vector.Bounds) *vector.Bounds {
	out := &vector.Bounds{Rows: b.Rows, Cols: make([]*vector.Vector, len(m)), Nulls: make([]bool, len(m))}
	for i, from := range m {
		if out.Nulls[i] = true; from >= 0 {
			out.Cols[i], out.Nulls[i] = b.Cols[from], b.Nulls[from]
		}
		if from >= 0 && len(b.Sets) > 0 {
			out.Sets = vector.Grown(out.Sets, len(m))
			out.Sets[i] = b.Sets[from]
		}
	}
	return out
}
