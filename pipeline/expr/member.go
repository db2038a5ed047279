package expr

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/ops"
)

// Member describes a member of a nested column whose schema is known from a file.
type Member struct {
	Column *plan.Field
	// Shape is the member's shape. If the path contains a key that does not exist, Unknown is that key, and Shape is
	// the struct or list in which the key was looked up.
	Shape   plan.Shape
	Unknown string
	// Depth is the number of path keys that lead to Shape.
	Depth int
}

// Member looks up the member that n reads in the schema of its column. It returns false if the schema does not
// describe the member.
func (n *Node) Member(fields []plan.Field) (m Member, ok bool) {
	if n.Path == nil || n.Args[0].Op != OpField {
		return m, false
	}
	column := plan.FieldIndex(fields, n.Args[0].Name)
	if column < 0 {
		return m, false
	}
	m.Column = &fields[column]
	m.Shape = m.Column.Shape()
	for _, key := range n.Path {
		child := slices.IndexFunc(m.Shape.Of, func(s plan.Shape) bool { return s.Name == key })
		_, indexErr := strconv.Atoi(key)
		switch {
		case m.Shape.Type == plan.Struct && child >= 0:
		case m.Shape.Type == plan.Map, m.Shape.Type == plan.List && indexErr == nil:
			child = len(m.Shape.Of) - 1
		case len(m.Shape.Of) == 0 || strings.Contains(key, "."): // untyped JSON, or a key that is itself a path
			return m, false
		default:
			m.Unknown = key
			return m, true
		}
		m.Shape, m.Depth = m.Shape.Of[child], m.Depth+1
	}
	return m, true
}

var (
	formFloatMember = &Form{Call: ops.FloatMember}
	formBoolMember  = &Form{Call: ops.BoolMember}
	formTimeMember  = &Form{Call: ops.TimeMember}
)

// typedMember converts the text of a member to the type that the file's schema declares for it.
func (p *builder) typedMember(get *Node, f *plan.Field) (*Node, error) {
	convert := func(form *Form, kind types.Kind, args ...*Node) *Node {
		return &Node{Op: OpCall, Name: "member " + strings.Join(get.Path, "."), Kind: kind, Form: form, Args: append([]*Node{get}, args...), Nullable: true}
	}
	kind, _ := KindOf(f.Type)
	switch scale, _ := plan.Scale(f.Type); {
	case plan.IsWide(f.Type) || f.Type == "uint64":
		n := convert(formTryWide, Decimal, intLiteral(scale))
		n.Scale, n.Type = scale, plan.WideDecimal(scale)
		return n, nil
	case kind == Decimal:
		return decimalCall("tryDecimal", []*Node{get, intLiteral(scale)})
	case kind == Float:
		return convert(formFloatMember, Float), nil
	case kind == Bool:
		return convert(formBoolMember, Bool), nil
	case kind == Int:
		return p.callOf("tryInt", []*Node{get}, nil)
	case kind == Duration:
		return p.callOf("tryDuration", []*Node{get}, nil)
	case kind == Time:
		n, err := p.callOf("tryTime", []*Node{get}, nil)
		if err != nil {
			return nil, err
		}
		n.Form = formTimeMember
		if f.Layout == time.DateOnly {
			n.Name = "date" // Node.Layout checks this name
		}
		return n, nil
	}
	return get, nil
}
