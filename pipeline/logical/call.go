package logical

import (
	"fmt"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/registry"
)

// NewCall returns a call. It takes the call's properties from the node that the engine will build for it.
//
// Errors: expr.ValueError for an invalid literal pattern, format or zone.
func NewCall(at int, c *registry.Call, args []*Expr) (*Expr, error) {
	n, err := engineCall(c, args, standIn)
	if err != nil {
		return nil, err
	}
	s := &Expr{Call: c, Type: c.Result, PlanType: n.PlanType(), At: at}
	if n.HasDecimalProduct() {
		s.PlanType = plan.WideDecimal(n.Scale)
	}
	if c.Result == registry.ExactOfBody || c.Result == types.Float64 && n.Kind == expr.Decimal { // The engine takes 1e3 for a decimal next to one.
		s.Type = exactResult(s.PlanType, args)
	}
	s.ReturnsNull = expr.PropagateNulls(n).Nullable
	s.CanFail = n.FailsOnValues() && !c.Infallible || c.Volatile // Moving or copying a volatile call would change the result too.
	s.SetArgs(args)
	s.CanFail = s.CanFail && !s.Constant // It would fail for every row, so moving it rejects no other rows.
	return s, nil
}

func engineCall(c *registry.Call, args []*Expr, nodeOf func(*Expr) (*expr.Node, error)) (*expr.Node, error) {
	nodes := make([]*expr.Node, len(args))
	for i, arg := range args {
		n, err := nodeOf(arg)
		if err != nil {
			return nil, err
		}
		nodes[i] = n
	}
	return expr.NewCall(c, nodes)
}

// standIn returns the node of a literal, which some operations require, and a field for any other argument.
func standIn(s *Expr) (*expr.Node, error) {
	if s.Spelling == "" || s.Op == OpParam {
		return expr.NodeFor(expr.OpField, PlanTypeOf(s)), nil
	}
	return expr.Parse(s.Spelling, nil, nil)
}

// Combine returns a call whose arguments are known to fit. It panics if they do not.
func Combine(at int, name string, result types.Type, args ...*Expr) *Expr {
	c, _ := registry.Resolve(name, slicesx.Map(args, func(s *Expr) types.Type { return VisibleType(s.Type) }), result)
	s, err := NewCall(at, c, args)
	if err != nil {
		panic(fmt.Sprintf("logical: %s of %v: %v", name, c.Args, err))
	}
	return s
}

func exactResult(planType string, args []*Expr) types.Type {
	scale, _ := plan.Scale(planType)
	if scale == 0 && !slices.ContainsFunc(args, func(a *Expr) bool { return a.Type.Kind != types.IntegerKind }) {
		return types.Int(128)
	}
	return types.Decimal(types.MaxDigits, scale)
}

// PlanTypeOf returns the plan type in which the engine computes s.
func PlanTypeOf(s *Expr) string {
	if s.PlanType != "" {
		return s.PlanType
	}
	return CarrierOf(s.Type).PlanType
}
