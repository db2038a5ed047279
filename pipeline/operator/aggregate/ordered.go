package aggregate

import (
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
)

// The states in this file can treat null as a value. Their first argument is therefore a condition that selects the rows.

// selectedRows returns the rows in which a condition is true.
func selectedRows(dst []int32, condition *vector.Vector) []int32 {
	dst = vector.Sized(dst, condition.Len())
	n := 0
	for i, selected := range condition.N {
		dst[n] = int32(i)
		n += int(selected)
	}
	return dst[:n]
}

// bestRow keeps the first or the last row of each group in some order. Its columns are the value, the sort keys and
// the stream position, which is 0 for a group without a row.
type bestRow struct {
	kinds     []vector.Kind // of the value and the keys
	order     []vector.SortKey
	greatest  bool
	laterWins bool // among rows that tie

	best, incoming vector.Batch
	positions      vector.Vector
}

func (s *bestRow) columns() []*vector.Vector {
	if s.best.Cols == nil {
		state.ResetBatch(&s.best, len(s.kinds)+1)
	}
	return s.best.Cols
}

func (s *bestRow) resize(groups int) {
	for i, kind := range s.kinds {
		resizeNull(s.columns()[i], kind, groups)
	}
	s.best.Cols[len(s.kinds)].Resize(groups)
}

func (s *bestRow) add(groups []int32, args []*vector.Vector, position int64) {
	s.positions.Reset(vector.Int, len(groups))
	for i, selected := range args[0].N {
		s.positions.N[i] = selected * (position + int64(i))
	}
	s.incoming.Cols = append(append(s.incoming.Cols[:0], args[1:]...), &s.positions)
	s.merge(groups, s.incoming.Cols)
}

func (s *bestRow) merge(groups []int32, saved []*vector.Vector) []*vector.Vector {
	rows, positions := &vector.Batch{Cols: saved}, s.best.Cols[len(s.kinds)].N
	for i, position := range saved[len(s.kinds)].N {
		if position == 0 {
			continue
		}
		g := int(groups[i])
		c := vector.Compare(s.order, rows, i, &s.best, g)
		if s.greatest && !s.laterWins && saved[1].IsNull(i) != s.best.Cols[1].IsNull(g) {
			c = -c // A key of max_by is null only if it was erased from a checkpoint, and must not win.
		}
		if positions[g] == 0 || c != 0 && c > 0 == s.greatest || c == 0 && position > positions[g] == s.laterWins {
			for k, v := range s.best.Cols {
				v.Set(g, saved[k], i)
			}
		}
	}
	return saved[len(s.kinds)+1:]
}

func (s *bestRow) save(dst []*vector.Vector) []*vector.Vector { return append(dst, s.columns()...) }
func (s *bestRow) size() int64                                { return s.best.Size() }

// rowBag is an ordered bag whose values may be null, and whose log has sort keys after the position.
type rowBag struct{ *bag }

func (b rowBag) add(groups []int32, args []*vector.Vector, position int64) {
	b.setIncoming(groups, args[1], position)
	b.incoming.Cols = append(b.incoming.Cols, args[2:]...)
	if b.rows = selectedRows(b.rows, args[0]); len(b.rows) > 0 {
		b.log.Append(&b.incoming, b.rows)
	}
}

func (b rowBag) save(dst []*vector.Vector) []*vector.Vector {
	out := &b.saved
	out.Reset(vector.Text, b.groups)
	b.eachGroup(func(group int, log *vector.Batch, rows []int32) {
		from := len(out.Data)
		for _, row := range rows {
			out.Data = state.AppendCells(out.Data, log.Cols[valueColumn:], int(row))
		}
		out.EndText(group, from)
	})
	return append(dst, out)
}

func (b rowBag) merge(groups []int32, saved []*vector.Vector) []*vector.Vector {
	if b.log.Len == 0 {
		state.ResetBatch(&b.log, positionColumn+1+len(b.order))
	}
	logGroups := b.log.Cols[groupColumn]
	for i, g := range groups {
		for data := saved[0].Bytes(i); len(data) > 0; b.log.Len++ {
			logGroups.N, data = append(logGroups.N, int64(g)), state.ReadCells(b.log.Cols[valueColumn:], data)
		}
	}
	return saved[1:]
}

// tupleSet holds the distinct combinations of several arguments, each encoded as one text.
type tupleSet struct {
	*bag
	canonical vector.Probe
	tuples    vector.Vector
}

func (s *tupleSet) add(groups []int32, args []*vector.Vector, position int64) {
	s.canonical.Hash(args[1:], len(groups))
	s.tuples.Reset(vector.Text, len(groups))
	for i, selected := range args[0].N {
		if selected == 0 {
			s.tuples.SetNull(i)
			continue
		}
		from := len(s.tuples.Data)
		s.tuples.Data = state.AppendCells(s.tuples.Data, s.canonical.Keys.Cols, i)
		s.tuples.EndText(i, from)
	}
	s.bag.add(groups, []*vector.Vector{&s.tuples}, position)
}
