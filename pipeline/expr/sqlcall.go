package expr

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/sqlfn"
)

// The bodies in package registry call the functions of package sqlfn, and of the following ones, which have their own rules.
// All of them follow SQL's rules for nulls, also within their arguments.
const (
	// SQLTry names sql_try(x), which is null where x fails.
	SQLTry = sqlfn.Prefix + "try"
	// SQLFinite names sql_finite(t), which is null where t is an infinite time.
	SQLFinite = sqlfn.Prefix + "finite"
	// sql_as(x, shape) converts a JSON value or a member to the type that the text of a plan.Shape describes.
	sqlAs = sqlfn.Prefix + "as"
	// sql_checked_as is like sql_as, for a member whose declared type was guessed.
	sqlCheckedAs = sqlfn.Prefix + "checked_as"
	// sql_ordered(a < b) is a comparison in which NaN equals itself, and is greater than every number.
	sqlOrdered = sqlfn.Prefix + "ordered"
	// sql_mod(a, b) is the remainder of two decimals.
	sqlMod = sqlfn.Prefix + "mod"
	// sql_zoned(t, true) makes a sink store a timestamp as an instant, and sql_zoned(t, false) without a zone.
	sqlZoned = sqlfn.Prefix + "zoned"
)

// Names that only nodes have.
const (
	// SQLLet gives its last argument. The others are the values of the OpRef nodes within it.
	SQLLet    = sqlfn.Prefix + "let"
	sqlKernel = sqlfn.Prefix + "kernel"
)

const (
	sqlToNested = sqlfn.Prefix + "to_nested"
)

// IsSQLCall reports whether n is a call of a function of package sqlfn, or of SQLTry. Such a call has no Form.
func (n *Node) IsSQLCall() bool { return n.Op == OpCall && n.Form == nil }

// AcceptsInfinity reports whether n is a call that gives the right result for an infinite time on its own.
func (n *Node) AcceptsInfinity() bool {
	if n.IsSQLCall() {
		return sqlfn.Find(n.Name).AcceptsInfinity()
	}
	return n.Op == OpCall && n.Form.AcceptsInfinity
}

// HasNullElements reports whether n is a nested value from SQL, whose elements may be null.
func (n *Node) HasNullElements() bool {
	return n.Kind == JSON && (n.IsSQLCall() || n.Field != nil || slices.ContainsFunc(n.Args, (*Node).HasNullElements))
}

func (p *builder) sqlCall(name string, args []*Node) (*Node, error) {
	switch {
	case (name == SQLTry || name == SQLFinite) && len(args) == 1:
		x := args[0]
		return &Node{Op: OpCall, Name: name, Kind: x.Kind, Type: x.PlanType(), Scale: x.Scale, Nullable: true, Args: []*Node{PropagateNulls(x)}, isDate: x.Layout() != ""}, nil
	case name == sqlOrdered && len(args) == 1:
		args[0].OrdersNaN = true
		return args[0], nil
	case name == sqlZoned && len(args) == 2 && args[0].Kind == Time:
		args[0].Zoned = &args[1].Bool
		return args[0], nil
	case (name == sqlAs || name == sqlCheckedAs) && len(args) == 2:
		n, err := p.convertJSON(args[0], ParseShape(args[1].Text), name == sqlAs)
		if err == nil && name == sqlCheckedAs {
			n.ReliesOnGuess = true
		}
		return n, err
	case name == sqlMod && len(args) == 2:
		if l, r := unify(args[0], args[1]); l.Kind == Decimal && r.Kind == Decimal {
			return &Node{Op: OpMod, Kind: Decimal, Scale: l.Scale, Args: []*Node{l, r}}, nil
		}
	}
	return sqlFunction(name, args...)
}

var kindOfLetter = map[byte]types.Kind{'b': Bool, 'i': Int, 'f': Float, 't': String, 'w': Time, 's': Duration, 'j': JSON, 'd': Decimal}

// ValueError is the error for a literal pattern, format or time zone that is not valid.
type ValueError struct{ error }

func sqlFunction(name string, args ...*Node) (*Node, error) {
	f := sqlfn.Find(name)
	if f == nil {
		return nil, FunctionError(name)
	}
	params, result, _ := strings.Cut(f.Signature, ">")
	params, repeats := strings.CutSuffix(params, "+")
	if len(args) < len(params) || len(args) > len(params) && !repeats {
		return nil, fmt.Errorf("%s does not take %d arguments", name, len(args))
	}
	n := &Node{Op: OpCall, Name: name, Kind: kindOfLetter[result[0]], Nullable: f.Traits&sqlfn.ReturnsNull != 0, canFail: f.Traits&sqlfn.CanFail != 0}
	for i, a := range args {
		want, specific := kindOfLetter[params[min(i, len(params)-1)]]
		if want == Float {
			a = toFloat(a)
		}
		if specific && a.Kind != want || !specific && (a.Kind != args[0].Kind || a.Scale != args[0].Scale) {
			return nil, fmt.Errorf("argument %d of %s cannot be %s", i+1, name, KindName(a.Kind))
		}
		a = PropagateNulls(a)
		n.Args, n.Nullable = append(n.Args, a), n.Nullable || a.Nullable
	}
	var err error
	switch {
	case result == "a":
		n.Kind, n.Scale = args[0].Kind, args[0].Scale
	case result == "x":
		n.Kind, n.Stored = String, plan.Bytes
	case result == "d":
		n.Scale, err = scaleArg(args[1])
		n.Type = plan.WideDecimal(n.Scale)
	case f.Prepare != nil && args[1].Op != OpConst:
		n.canFail = true
	case f.Prepare != nil:
		if _, err = f.Prepare(args[1].Text); err != nil {
			err = ValueError{err}
		}
	}
	return n, err
}

// ParseShape is the inverse of plan.Shape.String. Invalid text gives the shape of any JSON value.
func ParseShape(text string) plan.Shape {
	list := plan.Field{Type: "json", Stored: plan.List + "(" + text + ")"}
	if s := list.Shape(); len(s.Of) == 1 {
		return s.Of[0]
	}
	return plan.Shape{Type: "json"}
}

// NestedType returns the plan type of a column whose values have a nested shape.
func NestedType(s plan.Shape) string {
	if s.Type == plan.List {
		if kind, _ := KindOf(s.Of[0].Type); (kind == Bool || kind == Int || kind == Float || kind == String) && s.Of[0].Type != "uint64" {
			return "[]" + (&Node{Kind: kind}).PlanType()
		}
	}
	return "json"
}

// convertJSON builds sql_as. Unless a file's schema guarantees the type, a value of another type fails its row.
func (p *builder) convertJSON(x *Node, to plan.Shape, trustsColumn bool) (*Node, error) {
	if x.Op == OpCall && x.Path == nil && x.Kind != JSON && x.Args[0].Path != nil {
		x = x.Args[0] // The column has TypedMembers.
	}
	kind, _ := KindOf(to.Type)
	m, declared := x.Member(p.fields)
	declared, x.converted = trustsColumn && declared && m.Unknown == "" && m.Shape.String() == to.String(), true
	var err error
	switch {
	case kind == JSON && x.Kind == JSON:
		x, err = sqlFunction(sqlfn.Prefix+"nested", x)
	case kind == JSON:
		x, err = sqlFunction(sqlToNested, x)
	case declared:
		return p.typedMember(x, &to.Field)
	case x.Kind == JSON:
		x, err = sqlFunction(sqlfn.Prefix+"json_text", x)
	}
	switch scale, _ := plan.Scale(to.Type); {
	case err != nil || kind == String:
		return x, err
	case kind == JSON:
		x.Type, x.canFail = NestedType(to), !declared
	case kind == Decimal || to.Type == "uint64":
		return sqlFunction(sqlfn.Prefix+"to_decimal", x, intLiteral(scale))
	case to.Layout == time.DateOnly:
		x, err = sqlFunction(sqlfn.Prefix+"to_exact_date", x)
	case kind == Time:
		x, err = sqlFunction(sqlfn.Prefix+"to_member_time", x)
	case kind == Int:
		return sqlFunction(sqlfn.Prefix+"to_exact_int", x)
	default:
		x, err = sqlFunction(sqlfn.Prefix+"to_"+KindName(kind), x)
	}
	if err == nil {
		x.Stored, x.isDate = to.Stored+to.StoredAs(x.Type), to.Layout == time.DateOnly
	}
	return x, err
}
