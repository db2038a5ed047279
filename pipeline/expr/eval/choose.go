package eval

import "github.com/runink/runink/pipeline/vector"

// choose evaluates `condition ? a : b`.
func choose(kind vector.Kind, condition Test, a, b Value) Value {
	var m merger
	return func(s *Scope, rows []int32) *vector.Vector {
		trueRows := condition(s, rows)
		switch len(trueRows) {
		case 0:
			return b(s, rows)
		case len(rows):
			return a(s, rows)
		}
		m.bRows = vector.Without(m.bRows, rows, trueRows)
		return m.merge(s, kind, a(s, trueRows), trueRows, b(s, m.bRows))
	}
}

// chooseOrConstant is choose for a constant b that is not text, as in sum(CASE WHEN … THEN x END). It need not find the
// rows of b.
func chooseOrConstant(condition Test, a, b Value) Value {
	var m merger
	return func(s *Scope, rows []int32) *vector.Vector {
		trueRows := condition(s, rows)
		switch len(trueRows) {
		case 0:
			return b(s, rows)
		case len(rows):
			return a(s, rows)
		}
		m.out.Repeat(b(s, rows), s.batch.Len)
		m.take(a(s, trueRows), trueRows)
		return &m.out
	}
}

// orElse evaluates `a ?? b`.
func orElse(kind vector.Kind, a, b Value) Value {
	var (
		m       merger
		nonNull []int32
	)
	return func(s *Scope, rows []int32) *vector.Vector {
		v := a(s, rows)
		if len(v.Null) == 0 {
			return v
		}
		m.bRows = selectNulls(m.bRows, v, rows)
		nonNull = v.NonNull(nonNull, rows)
		return m.merge(s, kind, v, nonNull, b(s, m.bRows))
	}
}

// merger builds a vector that takes some rows from one vector and the remaining rows from another.
type merger struct {
	out   vector.Vector
	bRows []int32
}

func (m *merger) merge(s *Scope, kind vector.Kind, a *vector.Vector, aRows []int32, b *vector.Vector) *vector.Vector {
	m.out.Reset(kind, s.batch.Len)
	clear(m.out.N)
	m.take(a, aRows)
	m.take(b, m.bRows)
	return &m.out
}

func (m *merger) take(src *vector.Vector, rows []int32) {
	if m.out.Kind == vector.Text || len(src.Hi)+len(m.out.Hi) > 0 {
		for _, i := range rows {
			m.out.Set(int(i), src, int(i))
		}
		return
	}
	for _, i := range rows {
		m.out.N[i] = src.N[i]
	}
	if len(src.Null)+len(m.out.Null) > 0 {
		m.out.Null = vector.Grown(m.out.Null, m.out.Len())
		for _, i := range rows {
			m.out.Null[i] = src.IsNull(int(i))
		}
	}
}

func selectNulls(dst []int32, v *vector.Vector, rows []int32) []int32 {
	if len(v.Null) == 0 {
		return rows[:0:0]
	}
	dst = vector.Sized(dst, len(rows))
	n := 0
	for _, i := range rows {
		dst[n] = i
		n += vector.Bit(v.Null[i])
	}
	return dst[:n]
}

// boolColumn converts a condition to a column of booleans.
func boolColumn(t Test) Value {
	var out vector.Vector
	return func(s *Scope, rows []int32) *vector.Vector {
		out.Reset(vector.Int, s.batch.Len)
		clear(out.N)
		for _, i := range t(s, rows) {
			out.N[i] = 1
		}
		return &out
	}
}
