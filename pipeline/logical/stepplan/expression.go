package stepplan

import (
	"strconv"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/logical"
)

var operations = map[expr.Op]logical.Op{
	expr.OpAnd: logical.OpAnd, expr.OpOr: logical.OpOr, expr.OpNot: logical.OpNot, expr.OpIsNull: logical.OpIsNull, expr.OpEq: logical.OpEqual,
	expr.OpField: logical.OpColumn, expr.OpParam: logical.OpParam, expr.OpConst: logical.OpConstant, expr.OpNull: logical.OpNull,
}

// Where returns the rows of a stream that satisfy a condition of the step.
func (s *Step) Where(text string, in Stream) Stream {
	n, err := expr.Parse(text, in.Fields, s.Params)
	if err != nil { // It reads the fields of a port, or is the word "otherwise".
		in.Rel = logical.Where(in.Rel, unknown(types.Boolean))
		return in
	}
	in.Rel = s.filter(n, in)
	return in
}

func (s *Step) filter(n *expr.Node, in Stream) logical.Relation {
	return logical.Where(in.Rel, logical.Operands(logical.OpAnd, s.expression(n, in))...)
}

// expression is the inverse of logical.StepNode.
func (s *Step) expression(n *expr.Node, in Stream) *logical.Expr {
	e := &logical.Expr{Op: operations[n.Op], Node: n, ReturnsNull: n.Nullable, At: s.Number}
	e.Type = stored.TypeOf(plan.Shape{Type: n.PlanType()})
	e.CanFail = s.Pinned || n.Kernel != nil && n.Kernel.Volatile
	var args []*logical.Expr
	for _, arg := range n.Args {
		args = append(args, s.expression(arg, in))
	}
	e.SetArgs(args)
	e.Constant = n.Op == expr.OpConst || n.Op == expr.OpParam
	switch {
	case n.Op == expr.OpField:
		e.Column = in.Column(n.Name)
	case n.Op == expr.OpConst && n.Kind == expr.Int:
		e.Op = logical.OpNumber
		e.Literal = strconv.FormatInt(n.Int, 10)
	}
	return e
}

// unknown stands for a value that no rule moves, and that no sample gives.
func unknown(t types.Type) *logical.Expr {
	return &logical.Expr{Op: logical.OpParam, Type: t, ReturnsNull: true, CanFail: true, Size: 1}
}
