package expr

import (
	"fmt"
	"strconv"

	"github.com/expr-lang/expr/conf"
	"github.com/expr-lang/expr/parser"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/expr/sqlfn"
	"github.com/runink/runink/pipeline/expr/stored"
)

// FieldOf returns the field that holds a type.
func FieldOf(t types.Type) plan.Field {
	s := stored.Shape(t)
	if !t.IsNested() {
		return s.Field
	}
	name := NestedType(s)
	return plan.Field{Type: name, Stored: s.StoredAs(name), NullElements: true}
}

// KindFor returns the kind that holds a type.
func KindFor(t types.Type) types.Kind {
	switch {
	case t.IsNested():
		return JSON
	case t.Kind == types.OpaqueKind || t.Kind == types.EnumKind:
		return String
	}
	kind, _ := KindOf(FieldOf(t).Type)
	return kind
}

// NewCall returns the node that computes a function of package registry.
func NewCall(c *registry.Call, args []*Node) (*Node, error) { return new(builder).typedCall(c, args) }

func (p *builder) typedCall(c *registry.Call, args []*Node) (*Node, error) {
	if c.Body != "" {
		return p.inline(c, args)
	}
	n := NodeFor(OpCall, FieldOf(c.Result).Type)
	n.Name = sqlKernel
	n.Text = fmt.Sprint(c.Name, c.Args, c.Result) // Equal compares it.
	n.Kernel = c
	n.Nullable = true
	n.canFail = !c.Infallible
	for i, arg := range args {
		if err := checkHolds(arg, c.Args[i]); err != nil {
			return nil, err
		}
		n.Args = append(n.Args, PropagateNulls(arg))
	}
	return n, nil
}

// NodeFor returns a node whose value has a plan type.
func NodeFor(op Op, planType string) *Node {
	n := &Node{Op: op, Type: planType}
	n.Kind, _ = KindOf(planType)
	n.Scale, _ = plan.Scale(planType)
	return n
}

func (p *builder) inline(c *registry.Call, args []*Node) (*Node, error) {
	inner := &builder{fields: p.fields, arguments: map[string]*Node{}}
	body, err := parser.ParseWithConfig(c.Body.Fill(len(args), func(i int) string {
		name := "_" + strconv.Itoa(i)
		inner.arguments[name] = args[i]
		return name
	}), &conf.Config{})
	if err != nil {
		return nil, err
	}
	n, err := inner.node(body.Node)
	if err != nil {
		return nil, err
	}
	if c.Name == registry.Part && c.Result == types.Float32 { // Its text has only the digits that identify it.
		return sqlFunction(sqlfn.Prefix+"to_real", n)
	}
	return n, nil
}

func checkHolds(n *Node, t types.Type) error {
	if KindFor(t) != n.Kind || n.Kind == Decimal && n.Scale != int(t.Scale) {
		return fmt.Errorf("a value of type %s does not hold %s", n.PlanType(), t)
	}
	return nil
}
