package expr

import (
	"errors"

	"github.com/expr-lang/expr/ast"
)

// PositionError is an error with a position in an expression. Every error from Parse wraps a PositionError, except syntax
// errors, which are expr-lang's *file.Error.
type PositionError struct {
	From, To int // the range in the expression, in runes; To may equal From
	Err      error
}

// Error returns the message without the position.
func (e *PositionError) Error() string { return e.Err.Error() }

// Unwrap returns the underlying error.
func (e *PositionError) Unwrap() error { return e.Err }

// UnsupportedError names syntax that the parser accepts but Runink does not implement.
type UnsupportedError string

// Error implements error.
func (e UnsupportedError) Error() string { return string(e) + " is not supported" }

// node builds a subexpression and attaches the innermost known position to any error.
func (p *builder) node(a ast.Node) (*Node, error) {
	n, err := p.build(a)
	if err == nil {
		return n, nil
	}
	if _, ok := errors.AsType[*PositionError](err); !ok {
		at := a.Location()
		err = &PositionError{From: at.From, To: at.To, Err: err}
	}
	return nil, err
}

// CanFail reports whether evaluating n can cause a row error, such as an integer or duration overflow, a division by
// zero, a null operand, or a string that is not a number. A null result of n also counts as an error unless nullable
// is true.
func (n *Node) CanFail(nullable bool) bool {
	return n.Nullable && !nullable || n.HasNullOperand() || n.FailsOnValues()
}

// FailsOnValues is like CanFail, but considers only rows without nulls.
func (n *Node) FailsOnValues() (fails bool) {
	n.walk(func(m *Node) {
		switch m.Op {
		case OpAdd, OpSub, OpMul, OpNeg, OpMod, OpScale:
			fails = fails || m.Kind != Float && m.Kind != String
		case OpField:
			// An unsigned 64-bit value may not fit in an int64.
			fails = fails || m.Type == "uint" || m.Type == "uint64"
		case OpCall:
			fails = fails || m.canFail
		}
	})
	return fails
}

// ReturnsNull reports whether null is an intended result of n, because n contains a literal nil or a function that
// returns null, such as tryInt. If the only source of a null is a nullable column, ReturnsNull returns false, and a
// null result is a row error. That rule applies under @nulls(reject).
func (n *Node) ReturnsNull() bool {
	hasNullSource := false
	n.walk(func(m *Node) {
		hasNullSource = hasNullSource || m.Op == OpNull || m.Nullable && (m.Op == OpCall || m.Name == "coalesce")
	})
	return n.Nullable && hasNullSource
}

// acceptsNull reports whether argument i may be null without an error, because n tests or propagates the null.
func (n *Node) acceptsNull(i int) bool {
	switch n.Op {
	case OpIsNull, OpElse, OpFloat, OpScale:
		return true
	case OpIf:
		return i > 0
	case OpCall:
		return n.Nullable && i == 0 || n.IsSQLCall()
	}
	return false
}
