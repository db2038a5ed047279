package expr

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/expr-lang/expr/ast"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr/ops"
)

// PlanType returns the type of a column that holds the node's value.
func (n *Node) PlanType() string {
	if n.Field != nil && (n.Kind == Decimal || n.Field.Type == "uint64") {
		return n.Field.Type
	}
	switch n.Kind {
	case Int:
		return "int64"
	case Float:
		return "float64"
	case Decimal:
		if n.wide() {
			return plan.WideDecimal(n.Scale)
		}
		return plan.Decimal(n.Scale)
	case JSON:
		return cmp.Or(n.Type, "json")
	}
	return KindName(n.Kind)
}

// Layout returns the timestamp layout for a column that holds the node's value. "" means ISO 8601 with the time of
// day.
func (n *Node) Layout() string {
	switch {
	case n.Field != nil:
		return n.Field.Layout
	case n.Kind == Time && n.Name == "date" && n.Op != OpField, n.isDate:
		return time.DateOnly
	case n.Op == OpIf || n.Op == OpElse:
		a, b := n.Args[len(n.Args)-2], n.Args[len(n.Args)-1]
		if a.Layout() == b.Layout() || b.Op == OpNull {
			return a.Layout()
		}
	}
	return ""
}

// resultType returns the plan type of an expression that yields either a or b. It returns "" if the kind alone
// determines the type.
func resultType(a, b *Node) string {
	if a.Kind != JSON || a.PlanType() != b.PlanType() {
		return ""
	}
	return a.PlanType()
}

// listCalls maps each function that returns a typed list to its result type.
var listCalls = map[string]string{"split": "[]string"}

// member builds an access to a member of a JSON value. payload.user.name and tags[0] become calls to get.
func (p *builder) member(a *ast.MemberNode) (*Node, error) {
	var path []string
	var base ast.Node = a
	for {
		m, ok := base.(*ast.MemberNode)
		if !ok {
			break
		}
		switch key, err := p.node(m.Property); {
		case err == nil && key.Op == OpConst && key.Kind == String:
			path = append([]string{key.Text}, path...)
		case err == nil && key.Op == OpConst && key.Kind == Int && key.Int >= 0:
			path = append([]string{strconv.FormatInt(key.Int, 10)}, path...)
		default:
			return nil, fmt.Errorf("the key or index of a JSON member must be a literal, as in tags[0] or payload.name")
		}
		base = m.Node
	}
	n, err := p.node(base)
	if err != nil {
		return nil, err
	}
	if n.Kind != JSON {
		return nil, fmt.Errorf("only JSON values have members, but this value has type %s", KindName(n.Kind))
	}
	get, err := p.callOf("get", []*Node{n, {Op: OpConst, Kind: String, Text: strings.Join(path, ".")}}, nil)
	if err != nil {
		return nil, err
	}
	get.Path = path
	if slices.ContainsFunc(path, func(key string) bool { return key == "" || strings.Contains(key, ".") }) {
		get.Form = &Form{Call: ops.GetKeys(path)}
	}
	if m, ok := get.Member(p.fields); ok && m.Column.TypedMembers && m.Unknown == "" {
		return p.typedMember(get, &m.Shape.Field)
	}
	return get, nil
}

// IsJSONMember reports whether n reads a JSON member as text, optionally with a default value (??).
func (n *Node) IsJSONMember() bool {
	return n.Op == OpCall && n.Name == "get" && !n.converted || n.Op == OpElse && n.Args[0].IsJSONMember()
}

// inList builds `x in column` for a column of lists.
func (p *builder) inList(x *Node, right ast.Node) (*Node, error) {
	list, err := p.node(right)
	if err != nil {
		return nil, err
	}
	elem, ok := plan.Element(list.PlanType())
	if !ok {
		return nil, fmt.Errorf("the right side of in must be a list such as [a, b], or a column of lists")
	}
	if x, err = p.asElement(x, list); err != nil {
		return nil, err
	}
	if elem == "float64" {
		x = toFloat(x)
	}
	if k, _ := KindOf(elem); k != x.Kind {
		return nil, fmt.Errorf("in: cannot search for %s in a list of %s", KindName(x.Kind), elem)
	}
	for i := range inForms {
		if inForms[i].Signature().Args[1].Kind == x.Kind {
			return &Node{Op: OpCall, Kind: Bool, Name: "in", Form: &inForms[i], Args: []*Node{list, x}}, nil
		}
	}
	return nil, fmt.Errorf("in: lists of %s are not supported", KindName(x.Kind))
}

var inForms = []Form{
	{Call: ops.Includes[string]},
	{Call: ops.Includes[int64]},
	{Call: ops.Includes[float64]},
	{Call: ops.Includes[bool]},
}
