package sql

import "slices"

// columnSet is a set of columns that keeps their order, so that a query always gives the same steps.
type columnSet struct {
	list []*column
	has  map[*column]bool
}

func setOf(lists ...[]*column) *columnSet {
	set := &columnSet{has: map[*column]bool{}}
	for _, list := range lists {
		set.add(list...)
	}
	return set
}

func (set *columnSet) add(columns ...*column) {
	for _, c := range columns {
		if !set.has[c] {
			set.has[c], set.list = true, append(set.list, c)
		}
	}
}

// among returns those of the columns that are in the set.
func (set *columnSet) among(columns []*column) []*column {
	return slices.DeleteFunc(slices.Clone(columns), func(c *column) bool { return !set.has[c] })
}

// covers reports whether the set has all columns that s reads, and touches whether it has any.
func (set *columnSet) covers(s *scalar) bool {
	read := columnsOf(s)
	return len(set.among(read)) == len(read)
}

func (set *columnSet) touches(list ...*scalar) bool { return len(set.among(columnsOf(list...))) > 0 }

// columnsOf returns the columns that some expressions read, including those that their subqueries take from outside.
func columnsOf(list ...*scalar) []*column {
	set := setOf()
	for _, s := range list {
		s.contains(func(part *scalar) bool {
			if part.op == opColumn {
				set.add(part.column)
			} else if part.op == opSubquery {
				set.add(freeColumns(part.subquery.rel)...)
			}
			return false
		})
	}
	return set.list
}
