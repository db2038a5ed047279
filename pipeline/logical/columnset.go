package logical

import "github.com/runink/runink/internal/slicesx"

// ColumnSet is a set of columns that keeps their order, so that a query always gives the same steps.
type ColumnSet struct {
	List []*Column
	Has  map[*Column]bool
}

// SetOf returns the union of some lists.
func SetOf(lists ...[]*Column) *ColumnSet {
	set := &ColumnSet{Has: map[*Column]bool{}}
	for _, list := range lists {
		set.Add(list...)
	}
	return set
}

// Add appends the columns that the set lacks.
func (set *ColumnSet) Add(columns ...*Column) {
	for _, c := range columns {
		if !set.Has[c] {
			set.Has[c], set.List = true, append(set.List, c)
		}
	}
}

// Among returns those of the columns that are in the set.
func (set *ColumnSet) Among(columns []*Column) []*Column {
	return slicesx.Filter(columns, func(c *Column) bool { return set.Has[c] })
}

// Covers reports whether the set has all columns that s reads.
func (set *ColumnSet) Covers(s *Expr) bool {
	read := ColumnsOf(s)
	return len(set.Among(read)) == len(read)
}

// Touches reports whether the set has any column that some expressions read.
func (set *ColumnSet) Touches(list ...*Expr) bool { return len(set.Among(ColumnsOf(list...))) > 0 }

// ColumnsOf returns the columns that some expressions read, including those that their subqueries take from outside.
func ColumnsOf(list ...*Expr) []*Column {
	set := SetOf()
	for _, s := range list {
		s.Contains(func(part *Expr) bool {
			if part.Op == OpColumn {
				set.Add(part.Column)
			} else if part.Op == OpSubquery {
				set.Add(FreeColumns(part.Subquery.Rel)...)
			}
			return false
		})
	}
	return set.List
}
