package logical

import (
	"slices"
	"strings"
)

// Relation is a node of a query's tree. Nodes are immutable, and one node may appear in several places. The columns of
// its appearances then never meet, because an aggregate or a union lies between them.
//
// There is no projection. A node has all columns of its input unless it says otherwise, and lowering drops those that
// nothing reads.
type Relation interface{ isRelation() }

type (
	// Scan has one column for each field of its table.
	Scan struct {
		Table   *Table
		Columns []*Column
		At      int
	}
	Filter struct {
		In         Relation
		Conditions []*Expr
	}
	// Derive adds columns. Its values read only its input.
	Derive struct {
		In      Relation
		Columns []*Column
		Values  []*Expr
	}
	// Join has the columns of both sides, or only those of the left side if it is a semi or anti join.
	Join struct {
		Kind        JoinKind
		Left, Right Relation
		Conditions  []*Expr
		At          int
	}
	// Aggregate has its keys and the results of its calls. Without keys it always has one row.
	Aggregate struct {
		In    Relation
		Keys  []*Column
		Calls []Result
		At    int
	}
	// Window adds the results of its calls, whose arguments are columns or constants.
	Window struct {
		In    Relation
		Keys  []*Column
		Order []SortKey
		Calls []Result
		At    int

		MaxRank int64 // the rows with a higher rank are not needed, unless it is 0
	}
	// Order sorts its input if it has keys, and keeps the first rows unless limit is 0.
	Order struct {
		In    Relation
		Keys  []SortKey
		Limit int64
		At    int
	}
	// Union has only its own columns. Each input has one column for each of them, with the same type.
	Union struct {
		Inputs  []Relation
		Sources [][]*Column
		Columns []*Column
		At      int
	}
)

func (*Scan) isRelation()      {}
func (*Filter) isRelation()    {}
func (*Derive) isRelation()    {}
func (*Join) isRelation()      {}
func (*Aggregate) isRelation() {}
func (*Window) isRelation()    {}
func (*Order) isRelation()     {}
func (*Union) isRelation()     {}

// JoinKind is the kind= of a join step. A right join is a left join with its sides swapped.
type JoinKind string

// The kinds of joins.
const (
	InnerJoin JoinKind = "inner"
	LeftJoin  JoinKind = "left"
	FullJoin  JoinKind = "full"
	SemiJoin  JoinKind = "semi"
	AntiJoin  JoinKind = "anti"
	// AsOfJoin is a left join that keeps only the closest match. Its only condition that is not a key is an inequality.
	AsOfJoin JoinKind = "asof"
)

// OnlyFilters reports whether a join has only the columns of its left side.
func (k JoinKind) OnlyFilters() bool { return k == SemiJoin || k == AntiJoin }

// Result is a call of an aggregate or window function of the engine.
type Result struct {
	Column   *Column
	Function string // its name, or a template like a registry.Body if the call has options
	Args     []*Expr
}

// SortKey sorts nulls last in both directions.
type SortKey struct {
	Column     *Column
	Descending bool
	StandsFor  *Column // the float column that this key was computed from, if any
}

// Explode has a row for each element of a list. The engine replaces the list with the element, so the list is a copy
// that no other node reads.
type Explode struct {
	In            Relation
	List, Element *Column
	Outer         bool // a row without elements is kept, with a null
	At            int
}

func (*Explode) isRelation() {}

// Over returns a copy of x with another input.
func (x *Explode) Over(in Relation) *Explode {
	c := *x
	c.In = in
	return &c
}

// Series has one column, which numbers its rows from 0.
type Series struct {
	Number *Column
	Rows   int64
	At     int
}

func (*Series) isRelation() {}

// Subtotals is an aggregate with one result for each level. The keys that are not in a level are null there.
type Subtotals struct {
	*Aggregate
	Levels [][]*Column
}

// SharedResult is a relation that is computed once and read in several places. It reads no column of an enclosing query.
type SharedResult struct {
	Rel       Relation
	Columns   []*Column
	Optimized bool
}

// Reader returns a reader of s with columns of its own, and the function for Rewrite that changes to those columns.
func (s *SharedResult) Reader() (*Reuse, func(*Expr) *Expr) {
	r := &Reuse{Of: s}
	for _, c := range s.Columns {
		r.Columns = append(r.Columns, new(*c))
	}
	return r, Replacing(s.Columns, r.Columns)
}

// Reuse reads a shared result, and has one column for each of the result's. It is a leaf, because the conditions of one
// reader alone cannot move into the result.
type Reuse struct {
	Of      *SharedResult
	Columns []*Column
}

func (*Reuse) isRelation() {}

// IsCount reports whether the result is 0 for no rows.
func (r Result) IsCount() bool { return strings.HasPrefix(r.Function, "count") }

// RightJoin is a left join whose sides lowering has swapped. It never appears in a tree.
const RightJoin JoinKind = "right"

// Original is the function for Rewrite that replaces the columns that d merely copies.
func (d *Derive) Original(s *Expr) *Expr {
	if i := slices.Index(d.Columns, s.Column); i >= 0 && d.Values[i].Op == OpColumn && d.Values[i].Type == s.Type {
		return d.Values[i]
	}
	return nil
}

// Opaque is a step whose meaning the plan does not describe, such as one in Go or Python. No rule moves anything across it.
type Opaque struct {
	Inputs  []Relation
	Columns []*Column
}

func (*Opaque) isRelation() {}
