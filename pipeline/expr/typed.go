package expr

import (
	"fmt"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/expr/sqlfn"
	"github.com/runink/runink/pipeline/expr/stored"
)

const (
	// TypedCall names sql_call("list_reverse", "DATE[]", "DATE[]", x), which calls a function of package registry. The
	// type of the result follows the name, and each argument follows its type.
	TypedCall = sqlfn.Prefix + "call"
	// Declare names sql_declare(x, "UUID"), which tells later steps and sinks the type that x already has.
	Declare = sqlfn.Prefix + "declare"
)

// Resolved is the overload of a TypedCall, and the types that its arguments have before they are cast.
type Resolved struct {
	registry.Overload
	Args []types.Type
}

// FieldOf returns the field that holds a type.
func FieldOf(t types.Type) plan.Field {
	s := stored.Shape(t)
	if !t.IsNested() {
		return s.Field
	}
	name := NestedType(s)
	return plan.Field{Type: name, Stored: s.StoredAs(name), NullElements: true}
}

func typedCall(args []*Node) (*Node, error) {
	if len(args) == 0 || len(args)%2 != 0 {
		return nil, fmt.Errorf("%s does not take %d arguments", TypedCall, len(args))
	}
	result, err := types.ParseType(args[1].Text)
	if err != nil {
		return nil, err
	}
	n := &Node{Op: OpCall, Name: TypedCall, Nullable: true, canFail: true, Resolved: &Resolved{}}
	for pair := range slices.Chunk(args[2:], 2) {
		t, err := typeOfNode(pair[1], pair[0].Text)
		if err != nil {
			return nil, err
		}
		n.Resolved.Args = append(n.Resolved.Args, t)
		n.Args = append(n.Args, PropagateNulls(pair[1]))
	}
	n.Text = fmt.Sprint(args[0].Text, n.Resolved.Args, result) // Equal compares it.
	overload, ok := registry.Resolve(args[0].Text, n.Resolved.Args, result)
	if !ok || overload.Result != result {
		return nil, FunctionError(n.Text)
	}
	n.Resolved.Overload = overload
	n.Field = new(FieldOf(result))
	n.Type = n.Field.Type
	n.Kind, _ = KindOf(n.Type)
	n.Scale, _ = plan.Scale(n.Type)
	return n, nil
}

// typeOfNode parses the type that a plan states for n, and checks that n can hold it.
func typeOfNode(n *Node, name string) (types.Type, error) {
	t, err := types.ParseType(name)
	if err != nil {
		return types.Null, err
	}
	f := FieldOf(t)
	kind, _ := KindOf(f.Type)
	scale, _ := plan.Scale(f.Type)
	if kind == n.Kind && scale == n.Scale || t == types.Interval && n.Kind == Duration {
		return t, nil
	}
	return types.Null, fmt.Errorf("a value of type %s does not hold %s", n.PlanType(), t)
}

func declare(n *Node, name string) (*Node, error) {
	t, err := typeOfNode(n, name)
	if err != nil {
		return nil, err
	}
	n.Field = new(FieldOf(t))
	return n, nil
}

// NeedsVersion5 reports whether the expression requires an engine that reads plan version 5.
func (n *Node) NeedsVersion5() (needs bool) {
	n.walk(func(m *Node) { needs = needs || m.Field != nil })
	return needs
}
