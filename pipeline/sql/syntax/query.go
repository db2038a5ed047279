package syntax

// Query is a query with the clauses that apply to its whole result.
type Query struct {
	With    []*CommonTable
	Body    Body
	OrderBy []Ordering
	// Limit and Offset may be nil.
	Limit, Offset Expr
	WithTies      bool

	written map[Expr]string
}

// Pos returns the offset of the query's first result.
func (q *Query) Pos() int { return q.Body.Pos() }

// Written returns the text of an expression, or "". It must be called on the result of Parse.
func (q *Query) Written(x Expr) string { return q.written[x] }

// CommonTable is a query that WITH names.
type CommonTable struct {
	At
	Alias
	Query     *Query
	Recursive bool
}

// Body is a *Select, a *SetOperation, a *Values, a *Describe, or a *Query in brackets.
type Body interface {
	Pos() int
	isBody()
}

type (
	// Select is SELECT with its clauses. The conditions may be nil.
	Select struct {
		At
		Distinct      bool
		DistinctOn    []Expr
		Targets       []*Target
		From          []Table
		Where         Expr
		GroupBy       []Expr
		GroupAll      bool
		GroupDistinct bool
		Having        Expr
		Windows       []*Window
		Qualify       Expr
	}

	// SetOperation is "union", "intersect" or "except".
	SetOperation struct {
		At
		Op          string
		All, ByName bool
		Left, Right *Query
	}

	// Values is VALUES.
	Values struct {
		At
		Rows [][]Expr
	}

	// Describe is DESCRIBE, or SUMMARIZE if Summary is set.
	Describe struct {
		At
		Query   *Query
		Summary bool
	}
)

func (*Query) isBody()        {}
func (*Select) isBody()       {}
func (*SetOperation) isBody() {}
func (*Values) isBody()       {}
func (*Describe) isBody()     {}

// Target is a value with an optional alias.
type Target struct {
	At
	Value Expr
	Alias string
}

// Ordering is an item of ORDER BY. ALL is a *Star.
type Ordering struct {
	Value                 Expr
	Descending            bool
	NullsFirst, NullsLast bool
}

// Window follows OVER, or is an item of WINDOW.
type Window struct {
	At
	Name        string // in WINDOW
	Base        string // the named window that it refers to
	PartitionBy []Expr
	OrderBy     []Ordering
	Frame       *Frame // may be nil
}

// Frame is the frame of a window.
type Frame struct {
	Unit       string // "rows", "range" or "groups"
	Start, End Bound
	Exclude    string // "current", "group", "ties" or ""
}

// Bound is one end of a frame.
type Bound struct {
	Kind     BoundKind
	Distance Expr // for Preceding and Following
}

// BoundKind is the form of a Bound.
type BoundKind int

// The kinds of bounds, in the order of the rows.
const (
	UnboundedPreceding BoundKind = iota
	Preceding
	CurrentRow
	Following
	UnboundedFollowing
)

// Table is an item of FROM.
type Table interface {
	Pos() int
	alias() *Alias
}

// Alias names a table and its first columns. The zero value changes nothing.
type Alias struct {
	As      string
	Columns []string
}

func (a *Alias) alias() *Alias { return a }

// JoinKind says which rows a join keeps.
type JoinKind string

// The kinds of joins.
const (
	Inner JoinKind = "inner"
	Left  JoinKind = "left"
	Right JoinKind = "right"
	Full  JoinKind = "full"
	Semi  JoinKind = "semi"
	Anti  JoinKind = "anti"
)

type (
	// NamedTable is a table or a WITH query.
	NamedTable struct {
		At
		Alias
		Path []string
	}

	// File is a string in place of a table.
	File struct {
		At
		Alias
		URI string
	}

	// DerivedTable is a subquery.
	DerivedTable struct {
		At
		Alias
		Query   *Query
		Lateral bool
	}

	// TableFunction is a call.
	TableFunction struct {
		At
		Alias
		Call       *Call
		Ordinality bool
	}

	// Join is a join. A cross join is an inner join without a condition.
	Join struct {
		At // of Left
		Alias
		Keyword       At // of JOIN
		Kind          JoinKind
		AsOf, Natural bool
		Left, Right   Table
		On            Expr // may be nil
		Using         []string
	}

	// Pivot computes each aggregate for each combination of the values in On.
	Pivot struct {
		At
		Alias
		From       Table
		On         []PivotColumn
		Aggregates []*Target
		GroupBy    []Expr // nil for all columns that the pivot does not read
	}

	// Unpivot makes a row from each of the values in On.
	Unpivot struct {
		At
		Alias
		From                    Table
		On                      []*Target
		NameColumn, ValueColumn string
		IncludeNulls            bool
	}
)

// PivotColumn is X IN (Values).
type PivotColumn struct {
	X      Expr
	Values []*Target
}
