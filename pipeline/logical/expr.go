package logical

import (
	"slices"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/registry"
)

// Column is a column of a relation. Columns are identified by their address, and get unique names only when they are
// lowered.
type Column struct {
	Hint string // the name that it should have if possible
	Type types.Type
	// Nullable is set later if the column turns out to be on the optional side of an outer join. Being true in too many
	// places only costs time.
	Nullable bool
	Origin   Origin // zero for a computed column
	Written  string // the call of an aggregate or window function that computes it, as the query has it
}

// Op is the operation of an expression. Only those that the optimizer must recognize have their own.
type Op int

// The operations.
const (
	OpCall Op = iota
	OpColumn
	OpNull
	OpText     // a string literal
	OpNumber   // a numeric literal
	OpConstant // any other literal
	OpParam
	OpAnd
	OpOr
	OpNot
	OpEqual
	OpSame   // IS NOT DISTINCT FROM
	OpIsNull // the only operation besides OpSame that never returns null
	OpSubquery
	// OpBounds is what step At can tell from the least and greatest values of a column. Only a source can apply it.
	OpBounds
)

// Expr is an expression. It is immutable, and one node may be the argument of several others.
type Expr struct {
	Op   Op
	Type types.Type
	Args []*Expr

	Call     *registry.Call // nil for a column, a constant or a subquery
	Node     *expr.Node     // the operation, in place of Call, in the expression of a step
	Column   *Column        // for OpColumn
	Subquery *Subquery      // for OpSubquery
	Literal  string         // the value of an OpText, or the digits of an OpNumber
	Span     *types.Span    // the value of a literal interval
	Spelling string         // of a constant or a parameter, in a plan

	PlanType string     // in which the engine computes a call
	CastTo   types.Type // the type that a cast has given an OpText, or Null

	ReturnsNull bool // even if no argument is null
	CanFail     bool // it or an argument can reject a row
	Constant    bool // it has the same value in all rows
	UsesKernel  bool // it or an argument is a call without a registry.Body
	Size        int  // the number of its operations, counting each use by a body, up to maxParts+1

	At      int
	Written string // its text in the query, unless it has been generated
}

// Function returns the name of a call, and "" for any other expression.
func (s *Expr) Function() string {
	if s.Call == nil {
		return ""
	}
	return s.Call.Name
}

// ColumnRef returns the value of a column.
func ColumnRef(c *Column, at int) *Expr {
	return &Expr{Op: OpColumn, Column: c, Type: c.Type, Size: 1, At: at}
}

// With returns a copy of s with another operation.
func (s *Expr) With(op Op) *Expr {
	c := *s
	c.Op = op
	return &c
}

// As returns a copy of s with a more specific type.
func (s *Expr) As(typ types.Type) *Expr {
	c := *s
	c.Type = typ
	return &c
}

// HasFloat reports whether any of the values is a float.
func HasFloat(list []*Expr) bool {
	return slices.ContainsFunc(list, func(s *Expr) bool { return s.Type.Kind == types.FloatKind })
}

// SetArgs also sets the properties that a new node takes from its arguments.
func (s *Expr) SetArgs(args []*Expr) {
	s.Args = args
	s.Constant = s.Call != nil && !s.Call.Volatile
	s.UsesKernel = s.Call != nil && s.Call.Body == ""
	s.Size = 1
	uses := make([]int, len(args))
	if s.Call != nil {
		uses = s.Call.Body.Uses(len(args))
	}
	for i, a := range args {
		s.Constant = s.Constant && a.Constant
		s.CanFail = s.CanFail || a.CanFail
		s.UsesKernel = s.UsesKernel || a.UsesKernel
		s.Size = min(s.Size+max(uses[i], 1)*a.Size, maxParts+1)
	}
}

// SubqueryKind says how the rows of a subquery become a value.
type SubqueryKind int

// The kinds of subqueries.
const (
	ScalarSubquery SubqueryKind = iota
	ExistsSubquery
	AnySubquery // the expression's arguments are compared with each row
)

// maxParts limits the size of the expressions that rules traverse without memoization.
const maxParts = 10_000

// Subquery is a query within an expression. The binder replaces it with a join, so no rule sees one.
type Subquery struct {
	Kind     SubqueryKind
	Rel      Relation
	Values   []*Expr // its results
	Order    []SortKey
	Operator string // for an AnySubquery
}

// PathOf returns the keys by which s is selected from its first argument, or nil.
func PathOf(s *Expr) []*Expr {
	if s.Function() != registry.Part || len(s.Args) == 2 {
		return nil
	}
	return slices.Clip(s.Args[2:])
}

// IsPositive reports whether s is an integer literal above 0.
func IsPositive(s *Expr) bool {
	return s.Op == OpNumber && IsInteger(s.Type) && s.Literal != "0" && s.Literal[0] != '-'
}
