package logical

import "slices"

// Outputs returns the columns of a relation.
func Outputs(r Relation) []*Column { return appendOutputs(nil, r) }

// hasOutput reports whether Outputs has c, without listing the columns of a long chain of nodes.
func hasOutput(r Relation, c *Column) bool {
	for {
		switch node := r.(type) {
		case *Filter:
			r = node.In
		case *Derive:
			if slices.Contains(node.Columns, c) {
				return true
			}
			r = node.In
		case *Scan:
			return slices.Contains(node.Columns, c)
		default:
			return slices.Contains(Outputs(r), c)
		}
	}
}

func appendOutputs(all []*Column, r Relation) []*Column {
	switch r := r.(type) {
	case *Aggregate:
		return slices.Concat(all, r.Keys, Defines(r))
	case *Subtotals:
		return appendOutputs(all, r.Aggregate)
	case *WindowAggregate:
		return slices.Concat(all, r.Keys, Defines(r))
	case *Union, *Recursive, *Opaque:
		return append(all, Defines(r)...)
	case *Join:
		if r.Kind.OnlyFilters() {
			return appendOutputs(all, r.Left)
		}
	}
	for _, in := range Inputs(r) {
		all = appendOutputs(all, in)
	}
	return append(all, Defines(r)...)
}

// Inputs returns the relations that a node reads. A Reuse has none.
func Inputs(r Relation) []Relation {
	switch r := r.(type) {
	case *Filter:
		return []Relation{r.In}
	case *Derive:
		return []Relation{r.In}
	case *Join:
		return []Relation{r.Left, r.Right}
	case *Aggregate:
		return []Relation{r.In}
	case *Window:
		return []Relation{r.In}
	case *Explode:
		return []Relation{r.In}
	case *TimeWindows:
		return []Relation{r.In}
	case *Subtotals:
		return []Relation{r.In}
	case *WindowAggregate:
		return []Relation{r.In}
	case *Order:
		return []Relation{r.In}
	case *Step:
		return []Relation{r.In}
	case *Input:
		return []Relation{r.In}
	case *Union:
		return r.Inputs
	case *Recursive:
		return r.Inputs
	case *Opaque:
		return r.Inputs
	}
	return nil
}

// Defines returns the columns that a node adds.
func Defines(r Relation) []*Column {
	switch r := r.(type) {
	case *Scan:
		return r.Columns
	case *Explode:
		return []*Column{r.Element}
	case *Recursive:
		return r.Columns
	case *WorkingTable:
		return r.Columns
	case *Series:
		return []*Column{r.Number}
	case *Reuse:
		return r.Columns
	case *TimeWindows:
		if r.Final != nil {
			return []*Column{r.Start, r.End, r.Final}
		}
		return []*Column{r.Start, r.End}
	case *Subtotals:
		return Defines(r.Aggregate)
	case *WindowAggregate:
		return slices.Concat(Defines(r.Aggregate), Defines(r.Window))
	case *Derive:
		return r.Columns
	case *Aggregate:
		return ResultColumns(r.Calls)
	case *Window:
		return ResultColumns(r.Calls)
	case *Union:
		return r.Columns
	case *Opaque:
		return r.Columns
	}
	return nil
}

// Expressions returns the expressions of a node. Only they can refer to an enclosing query, because keys and the
// arguments of window functions are always columns of the node's input.
func Expressions(r Relation) []*Expr {
	switch r := r.(type) {
	case *Filter:
		return r.Conditions
	case *Derive:
		return r.Values
	case *Join:
		return r.Conditions
	case *Aggregate:
		return ResultArgs(r.Calls)
	case *Subtotals:
		return ResultArgs(r.Calls)
	}
	return nil
}

// Walk calls f once for every node of a tree.
func Walk(r Relation, f func(Relation)) {
	seen := map[Relation]bool{}
	var visit func(Relation)
	visit = func(r Relation) {
		if seen[r] {
			return
		}
		seen[r] = true
		f(r)
		for _, in := range Inputs(r) {
			visit(in)
		}
	}
	visit(r)
}

// HasMoreNodes reports whether a tree exceeds a size, if a node counts in each place where it appears.
func HasMoreNodes(r Relation, limit int) bool {
	var exceeds func(Relation) bool
	exceeds = func(r Relation) bool {
		limit--
		return limit < 0 || slices.ContainsFunc(Inputs(r), exceeds)
	}
	return exceeds(r)
}

// FreeColumns returns the columns of enclosing queries that a tree reads.
func FreeColumns(r Relation) []*Column {
	read, defined := SetOf(), SetOf()
	Walk(r, func(node Relation) {
		read.Add(ColumnsOf(Expressions(node)...)...)
		defined.Add(Defines(node)...)
	})
	return slices.DeleteFunc(read.List, func(c *Column) bool { return defined.Has[c] })
}

// ReadsTable reports whether a relation reads a table for which f returns true.
func ReadsTable(r Relation, f func(*Table) bool) bool {
	seen := map[Relation]bool{}
	var visit func(Relation) bool
	visit = func(r Relation) bool {
		if seen[r] {
			return false
		}
		seen[r] = true
		switch r := r.(type) {
		case *Scan:
			return f(r.Table)
		case *Reuse:
			return visit(r.Of.Rel)
		}
		return slices.ContainsFunc(Inputs(r), visit)
	}
	return visit(r)
}

// IsUnbounded reports whether a relation reads a stream.
func IsUnbounded(r Relation) bool { return ReadsTable(r, func(t *Table) bool { return t.Unbounded }) }

// HasKnownSize reports whether the estimate of a relation rests on the real sizes of its tables.
func HasKnownSize(r Relation) bool {
	return !ReadsTable(r, func(t *Table) bool {
		_, known := t.Statistics.Rows()
		return !known
	})
}

// ReadsChanges reports whether the rows of r depend on rows that can be updated or deleted. The changes on the right side
// of a temporal join do not count, because they are new versions.
func ReadsChanges(r Relation) bool {
	seen := map[Relation]bool{}
	var visit func(Relation) bool
	visit = func(r Relation) bool {
		if seen[r] {
			return false
		}
		seen[r] = true
		switch r := r.(type) {
		case *Scan:
			return r.Table.Changes && !r.Table.ReadAsEvents
		case *Reuse:
			return visit(r.Of.Rel)
		case *Join:
			if r.Kind == AsOfJoin && IsUnbounded(r.Left) {
				return visit(r.Left)
			}
		}
		return slices.ContainsFunc(Inputs(r), visit)
	}
	return visit(r)
}

// WorthSharing reports whether a relation should be computed once instead of once for each reader. A plain filter of a
// table is repeated, so that each reader can add its own conditions. Anything that can reject a row is shared, so that
// the row is rejected only once.
func WorthSharing(r Relation) bool {
	switch r.(type) {
	case *Scan, *Series, *Reuse, *TimeWindows, *WorkingTable:
		return false
	case *Filter, *Derive, *Union:
		return slices.ContainsFunc(Expressions(r), func(s *Expr) bool { return s.CanFail }) || slices.ContainsFunc(Inputs(r), WorthSharing)
	}
	return true
}
