package aggregate

import "github.com/runink/runink/pipeline/vector"

// state is what one call keeps of each group of a table. Its result never depends on the order of adding and merging.
type state interface {
	// resize sets the number of groups; new ones are empty.
	resize(groups int)
	// add takes rows, of which the first has a position in the stream.
	add(groups []int32, args []*vector.Vector, position int64)
	// save appends columns with a row for each group.
	save(dst []*vector.Vector) []*vector.Vector
	// merge takes such rows, and returns the columns that follow its own.
	merge(groups []int32, saved []*vector.Vector) []*vector.Vector
	size() int64
}

// column is a state of one vector.
type column struct{ vector.Vector }

func (c *column) resize(groups int)                          { c.Resize(groups) }
func (c *column) save(dst []*vector.Vector) []*vector.Vector { return append(dst, &c.Vector) }
func (c *column) size() int64                                { return c.Size() }

// count counts the rows in which its argument, if it has one, is not null.
type count struct{ column }

func (c *count) add(groups []int32, args []*vector.Vector, _ int64) {
	counts := c.N
	if len(args) == 0 || len(args[0].Null) == 0 {
		for _, g := range groups {
			counts[g]++
		}
		return
	}
	for i, null := range args[0].Null {
		counts[groups[i]] += int64(vector.Bit(!null))
	}
}

func (c *count) merge(groups []int32, saved []*vector.Vector) []*vector.Vector {
	for i, n := range saved[0].N {
		c.N[groups[i]] += n
	}
	return saved[1:]
}

// intSum adds integers in two words.
type intSum struct {
	column
	overflow bool
}

func (s *intSum) add(groups []int32, args []*vector.Vector, _ int64) {
	sums, values := s.N, args[0].N[:len(groups)]
	for i, g := range groups {
		before, x := sums[g], values[i]
		after := before + x
		if sums[g] = after; (before^after)&(x^after) < 0 {
			s.carry(g, x>>63|1)
		}
	}
	for i, hi := range args[0].Hi {
		if hi != 0 {
			s.carry(groups[i], hi)
		}
	}
}

func (s *intSum) carry(group int32, x int64) {
	before := s.High(int(group))
	after := before + x
	s.overflow = s.overflow || (before^after)&(x^after) < 0
	s.SetHigh(int(group), after)
}

func (s *intSum) merge(groups []int32, saved []*vector.Vector) []*vector.Vector {
	s.add(groups, saved, 0)
	return saved[1:]
}

// save keeps an overflow by values that no sum fits, since the flag itself does not travel.
func (s *intSum) save(dst []*vector.Vector) []*vector.Vector {
	if s.overflow {
		s.SetHigh(0, 1<<63-1)
	}
	return s.column.save(dst)
}

// resizeNull is resize for a vector whose empty groups are null.
func resizeNull(v *vector.Vector, kind vector.Kind, groups int) {
	had := v.Len()
	if groups == 0 {
		v.Reset(kind, 0)
	}
	v.Kind = kind
	v.Resize(groups)
	for g := had; g < groups; g++ {
		v.SetNull(g)
	}
}

// extreme is min or max. NaN is greater than every number.
type extreme struct {
	column
	kind     vector.Kind
	greatest bool
}

func (e *extreme) resize(groups int) { resizeNull(&e.Vector, e.kind, groups) }

func (e *extreme) add(groups []int32, args []*vector.Vector, _ int64) {
	v := args[0]
	if e.kind != vector.Text && e.kind != vector.Float && len(v.Hi)+len(e.Hi) == 0 {
		flip := -int64(vector.Bit(e.greatest))
		for i, g := range groups {
			if x := v.N[i]; (x^flip < e.N[g]^flip || e.Null[g]) && !v.IsNull(i) {
				e.N[g], e.Null[g] = x, false
			}
		}
		return
	}
	for i, group := range groups {
		g := int(group)
		if v.IsNull(i) {
			continue
		}
		c := vector.CompareValues(v, i, &e.Vector, g, false)
		if c == 0 && e.kind == vector.Float { // the bits decide between 0 and -0, so that the order of the rows does not
			c = vector.Bit(v.N[i] > e.N[g]) - vector.Bit(v.N[i] < e.N[g])
		}
		if e.Null[g] || c != 0 && c > 0 == e.greatest {
			e.Set(g, v, i)
		}
	}
}

func (e *extreme) merge(groups []int32, saved []*vector.Vector) []*vector.Vector {
	e.add(groups, saved, 0)
	return saved[1:]
}

// pick is first or last.
type pick struct {
	values    vector.Vector
	positions vector.Vector // 0 for a group without a value
	kind      vector.Kind
	last      bool
	nulls     bool // a null counts as a value
}

func (p *pick) resize(groups int) {
	resizeNull(&p.values, p.kind, groups)
	p.positions.Resize(groups)
}

func (p *pick) take(group int32, v *vector.Vector, row int, position int64) {
	if had := p.positions.N[group]; had == 0 || position > had == p.last {
		p.positions.N[group] = position
		p.values.Set(int(group), v, row)
	}
}

func (p *pick) add(groups []int32, args []*vector.Vector, position int64) {
	for k := range groups {
		i := k
		if p.last { // so each group is written once
			i = len(groups) - 1 - k
		}
		if p.nulls || !args[0].IsNull(i) {
			p.take(groups[i], args[0], i, position+int64(i))
		}
	}
}

func (p *pick) save(dst []*vector.Vector) []*vector.Vector {
	return append(dst, &p.values, &p.positions)
}

func (p *pick) merge(groups []int32, saved []*vector.Vector) []*vector.Vector {
	for i, position := range saved[1].N {
		if position != 0 {
			p.take(groups[i], saved[0], i, position)
		}
	}
	return saved[2:]
}

func (p *pick) size() int64 { return p.values.Size() + p.positions.Size() }
