package logical

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
)

var stepComparisons = map[expr.Op]string{expr.OpEq: "=", expr.OpNe: "<>", expr.OpLt: "<", expr.OpLe: "<=", expr.OpGt: ">", expr.OpGe: ">="}

// Infix returns the name of a strict operation of two values, such as "+" or "<=", or "" for any other expression.
func Infix(s *Expr) string {
	if s.Node != nil {
		return stepComparisons[s.Node.Op]
	}
	if s.Call == nil || !s.Call.Strict || len(s.Args) != 2 {
		return ""
	}
	return s.Call.Name
}

// isStrict reports whether an operation is null if any of its operands is, and can fail only by an overflow.
func isStrict(s *Expr) bool {
	if name := s.Function(); (name == "%" || name == "mod") && IsInteger(s.Type) {
		return s.Args[1].Op == OpNumber && strings.ContainsAny(s.Args[1].Literal, "123456789")
	}
	return s.Op == OpNot || Infix(s) != ""
}

// MayMove reports whether a condition may be applied to rows that it would not see in its written place. That is not
// so for a cast, for example, because a join may be what removes the texts that are not numbers. A step must report even an overflow.
func MayMove(c *Expr) bool {
	return !c.CanFail || c.Node == nil && c.Size <= maxParts && (isStrict(c) || c.Op == OpAnd || c.Op == OpOr) && AllMayMove(c.Args)
}

// AllMayMove reports whether MayMove holds for each condition.
func AllMayMove(conditions []*Expr) bool {
	return !slices.ContainsFunc(conditions, func(c *Expr) bool { return !MayMove(c) })
}

// RejectsNulls reports whether a condition cannot be true for a row in which all the given columns are null.
func (set *ColumnSet) RejectsNulls(c *Expr) bool {
	switch {
	case c.Op == OpAnd:
		return slices.ContainsFunc(c.Args, set.RejectsNulls)
	case c.Op == OpOr:
		return set.RejectsNulls(c.Args[0]) && set.RejectsNulls(c.Args[1])
	case c.Op == OpNot && c.Args[0].Op == OpIsNull:
		return set.makesNull(c.Args[0].Args[0])
	}
	return set.makesNull(c)
}

func (set *ColumnSet) makesNull(s *Expr) bool {
	if IsInList(s) {
		return set.makesNull(s.Args[0])
	}
	return set.Has[s.Column] || s.Size <= maxParts && isStrict(s) && slices.ContainsFunc(s.Args, set.makesNull)
}

// IsInList reports whether an expression is IN with a list of literals.
func IsInList(s *Expr) bool { return s.Function() == "$in" }

// And returns the conjunction of one or more conditions.
func And(list ...*Expr) *Expr { return connect(OpAnd, "$and", list) }

// Or returns the disjunction of one or more conditions.
func Or(list ...*Expr) *Expr { return connect(OpOr, "$or", list) }

// connect builds a balanced tree, because the depth of an expression is limited.
func connect(op Op, name string, list []*Expr) *Expr {
	if len(list) == 1 {
		return list[0]
	}
	half := len(list) / 2
	return Combine(list[0].At, name, types.Boolean, connect(op, name, list[:half]), connect(op, name, list[half:])).With(op)
}

// Operands returns the operands of a chain of AND or of OR.
func Operands(op Op, s *Expr) []*Expr {
	if s.Op != op {
		return []*Expr{s}
	}
	return slices.Concat(Operands(op, s.Args[0]), Operands(op, s.Args[1]))
}

// SidesOf splits an equality into a value that reads only some columns, and a value that reads none of them.
func SidesOf(c *Expr, columns *ColumnSet) (own, other *Expr, ok bool) {
	if c.Op != OpEqual && c.Op != OpSame {
		return nil, nil, false
	}
	own, other = c.Args[0], c.Args[1]
	if !columns.Touches(own) {
		own, other = other, own
	}
	return own, other, !own.Constant && columns.Covers(own) && !columns.Touches(other)
}
