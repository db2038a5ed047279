// Package expr parses and type-checks the expressions of a plan.
//
// The syntax and the types are those of expr-lang/expr, whose parser this package uses. The result is a typed tree
// of Nodes, which package eval evaluates. Package eval can evaluate every expression that this package accepts.
//
// All integer arithmetic uses int64, and an overflow is a row error. "/" always returns a float. A null operand is a
// row error, except in "??" and "== nil", which test for null.
//
// This package never evaluates expressions.
package expr

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/expr-lang/expr/ast"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
)

// The kinds that a node can have. A value of any other kind is held in one of them; see KindFor.
const (
	Bool     = types.BooleanKind
	Int      = types.IntegerKind
	Float    = types.FloatKind
	String   = types.TextKind
	Time     = types.TimestampKind
	Duration = types.DurationKind
	Decimal  = types.DecimalKind // with Node.Scale decimal places
	JSON     = types.JSONKind    // includes lists; Node.Type gives a list's type
)

var kindNames = [...]string{Bool: "bool", Int: "int", Float: "float", String: "string", Time: "time", Duration: "duration", Decimal: "decimal", JSON: "JSON"}

// KindName returns the name that the expressions of steps have for a kind.
func KindName(k types.Kind) string { return kindNames[k] }

// KindOf returns the kind that represents a plan type in expressions.
func KindOf(typ string) (types.Kind, bool) {
	switch typ {
	case "bool":
		return Bool, true
	case "int", "int8", "int16", "int32", "int64", "uint", "uint8", "uint16", "uint32", "uint64":
		return Int, true
	case "float", "float32", "float64":
		return Float, true
	case "string":
		return String, true
	case "time":
		return Time, true
	case "duration":
		return Duration, true
	case "json":
		return JSON, true
	}
	if _, ok := plan.Scale(typ); ok {
		return Decimal, true
	}
	_, list := plan.Element(typ)
	return JSON, list
}

// Op is the operation that a node performs.
type Op string

// Operations. A binary operator has its operands in Args. Both have the same kind unless a comment says otherwise.
const (
	OpField  Op = "field"   // Name, Type, Nullable
	OpParam  Op = "param"   // Name
	OpConst  Op = "const"   // Bool, Int (also for a duration), Float, Text or Time, depending on Kind
	OpNull   Op = "null"    // a typed null
	OpNeg    Op = "neg"     // int, float
	OpNot    Op = "not"     //
	OpAdd    Op = "+"       // int, float, string, duration; time + duration
	OpSub    Op = "-"       // int, float, duration; time - duration; time - time
	OpMul    Op = "*"       // int, float; duration * float
	OpDiv    Op = "/"       // float
	OpMod    Op = "%"       // int
	OpPow    Op = "**"      // float
	OpEq     Op = "=="      //
	OpNe     Op = "!="      //
	OpLt     Op = "<"       // int, float, string, time, duration; likewise for the next three
	OpLe     Op = "<="      //
	OpGt     Op = ">"       //
	OpGe     Op = ">="      //
	OpAnd    Op = "and"     //
	OpOr     Op = "or"      //
	OpIf     Op = "if"      // condition, then, else
	OpElse   Op = "??"      // nullable value, value
	OpIsNull Op = "is null" // nullable value
	OpIn     Op = "in"      // value, then the elements
	OpMatch  Op = "matches" // string; Text is the pattern
	OpFloat  Op = "float"   // int or decimal to float
	OpScale  Op = "scale"   // int or decimal to decimal, multiplied by Int
	OpCall   Op = "call"    // Form
	OpRef    Op = "ref"     // argument Int of the enclosing SQLLet
)

// Node is a node of a typed expression tree.
type Node struct {
	Op       Op
	Kind     types.Kind
	Args     []*Node
	Name     string
	Type     string // plan type of a field, or of a call that returns a list or a wide decimal
	Scale    int    // decimal places of a decimal
	Nullable bool   // whether the value can be null
	Form     *Form  // the overload that a call uses
	Bool     bool
	Int      int64
	Float    float64
	Text     string
	Time     time.Time

	Role      Role     // for a literal argument of a function
	Rounding  Rounding // for OpFloat
	OrdersNaN bool     // for a comparison of floats: NaN equals itself, and is greater than every number
	Stored    string   // for a call of a SQL function: the plan.Field.Stored of its result
	Zoned     *bool    // for a timestamp from SQL: whether it has a time zone

	// ReliesOnGuess is true for a SQL function that converts a member to its inferred type. See ops.ErrGuess.
	ReliesOnGuess bool

	Kernel *registry.Call // for a function of package registry that has no body
	Field  *plan.Field    // for the root of a TypedTree: the column that holds the value
	// Path holds the keys of a member access such as order.items[0].name, which is represented as a call to get.
	Path []string

	canFail   bool       // whether a call's form can reject a row
	isDate    bool       // the result of a SQL function is a date
	converted bool       // a query has given this member its type
	declared  types.Type // see Typed
	standsFor *Node      // the operand that a sort key replaces
	byValue   bool       // see ComparesByValue
}

// Parse parses and type-checks an expression over the fields of a schema and the parameters of a plan. Parameter
// names have a leading $. Errors identify the offending part of the expression.
func Parse(src string, fields []plan.Field, params []plan.Param) (*Node, error) {
	tree, err := Tree(src, fields)
	if err != nil {
		return nil, err
	}
	p := &builder{fields: fields, params: params}
	n, err := p.node(tree.Node)
	if err != nil {
		return nil, fmt.Errorf("%q: %w", src, err)
	}
	n.byValue = p.usesTypes
	return n, nil
}

// Fields returns the distinct names of the fields that n reads, in order of appearance.
func (n *Node) Fields() []string {
	var names []string
	n.walk(func(m *Node) {
		if m.Op == OpField && !slices.Contains(names, m.Name) {
			names = append(names, m.Name)
		}
	})
	return names
}

// Walk calls f for n and all its descendants.
func (n *Node) Walk(f func(*Node)) { n.walk(f) }

func (n *Node) walk(f func(*Node)) {
	f(n)
	for _, a := range n.Args {
		a.walk(f)
	}
}

type builder struct {
	fields    []plan.Field
	params    []plan.Param
	arguments map[string]*Node // of the body that is being inlined
	types     ColumnTypes      // nil outside ByValue
	usesTypes bool             // see Node.ComparesByValue
}

func (p *builder) build(a ast.Node) (*Node, error) {
	switch a := a.(type) {
	case *ast.IntegerNode:
		return &Node{Op: OpConst, Kind: Int, Int: int64(a.Value)}, nil
	case *ast.FloatNode:
		return &Node{Op: OpConst, Kind: Float, Float: a.Value}, nil
	case *ast.BoolNode:
		return &Node{Op: OpConst, Kind: Bool, Bool: a.Value}, nil
	case *ast.StringNode:
		return &Node{Op: OpConst, Kind: String, Text: a.Value}, nil
	case *ast.IdentifierNode:
		return p.name(a.Value)
	case *ast.UnaryNode:
		return p.unary(a)
	case *ast.BinaryNode:
		return p.binary(a)
	case *ast.ConditionalNode:
		return p.conditional(a)
	case *ast.BuiltinNode:
		return p.call(a.Name, a.Arguments)
	case *ast.CallNode:
		if id, ok := a.Callee.(*ast.IdentifierNode); ok {
			return p.call(id.Value, a.Arguments)
		}
	case *ast.MemberNode:
		return p.member(a)
	case *ast.NilNode:
		return nil, fmt.Errorf("nil is allowed only with == and !=, and as one of the two results of the ?: operator")
	}
	return nil, UnsupportedError(a.String())
}

func (p *builder) name(name string) (*Node, error) {
	if arg := p.arguments[name]; arg != nil {
		return new(*arg), nil // Some operations modify their operand.
	}
	if param, ok := strings.CutPrefix(name, "$"); ok {
		for _, prm := range p.params {
			if prm.Name != param {
				continue
			}
			typ := cmp.Or(prm.Type, "string")
			k, ok := KindOf(typ)
			if !ok {
				return nil, fmt.Errorf("parameter %s has unsupported type %q", param, prm.Type)
			}
			return &Node{Op: OpParam, Kind: k, Name: param}, nil
		}
		if !isColumn(name, p.fields) {
			return nil, fmt.Errorf("unknown parameter %s", param)
		}
	}
	for _, f := range p.fields {
		if f.Name != name {
			continue
		}
		k, ok := KindOf(f.Type)
		if !ok {
			return nil, fmt.Errorf("field %s has unsupported type %q", name, f.Type)
		}
		scale, _ := plan.Scale(f.Type)
		return &Node{Op: OpField, Kind: k, Name: name, Type: f.Type, Scale: scale, Nullable: f.Nullable}, nil
	}
	return nil, fmt.Errorf("unknown field %s", name)
}

func (p *builder) unary(a *ast.UnaryNode) (*Node, error) {
	x, err := p.node(a.Node)
	if err != nil {
		return nil, err
	}
	switch op := a.Operator; {
	case (op == "!" || op == "not") && x.Kind == Bool:
		return &Node{Op: OpNot, Kind: Bool, Args: []*Node{x}}, nil
	case op == "+" && numeric(x.Kind):
		return x, nil
	case op == "-" && numeric(x.Kind):
		if x.Op == OpConst {
			x.Int, x.Float = -x.Int, -x.Float
			return x, nil
		}
		return &Node{Op: OpNeg, Kind: x.Kind, Scale: x.Scale, Args: []*Node{x}}, nil
	}
	return nil, fmt.Errorf("%s is not defined for %s", a.Operator, KindName(x.Kind))
}

// coerceLiteral converts the string literal n to a timestamp or a duration if it is compared with an operand of that
// type, as SQL does.
func (p *builder) coerceLiteral(n, operand *Node) (*Node, error) {
	if n.Op != OpConst || n.Kind != String || operand.Kind != Time && operand.Kind != Duration {
		return n, nil
	}
	if i := plan.FieldIndex(p.fields, operand.Name); i >= 0 && operand.Op == OpField {
		if clock, ok := TimeOfDay(&p.fields[i], n.Text); ok {
			n = &Node{Op: OpConst, Kind: String, Text: clock.String()}
		}
	}
	return p.callOf(KindName(operand.Kind), []*Node{n}, nil)
}

func numeric(k types.Kind) bool { return k == Int || k == Float || k == Decimal }

func (p *builder) binary(a *ast.BinaryNode) (*Node, error) {
	op := a.Operator
	_, lnil := a.Left.(*ast.NilNode)
	_, rnil := a.Right.(*ast.NilNode)
	if lnil || rnil {
		return p.isNull(a, lnil)
	}
	l, err := p.node(a.Left)
	if err != nil {
		return nil, err
	}
	if op == "in" || op == "not in" {
		return p.in(l, a.Right)
	}
	r, err := p.node(a.Right)
	if err != nil {
		return nil, err
	}
	typeErr := fmt.Errorf("%s is not defined for %s and %s", op, KindName(l.Kind), KindName(r.Kind))
	newNode := func(op Op, k types.Kind, l, r *Node) (*Node, error) {
		return &Node{Op: op, Kind: k, Args: []*Node{l, r}}, nil
	}
	switch op {
	case "and", "&&", "or", "||":
		if l.Kind != Bool || r.Kind != Bool {
			return nil, typeErr
		}
		if op == "and" || op == "&&" {
			return newNode(OpAnd, Bool, l, r)
		}
		return newNode(OpOr, Bool, l, r)
	case "==", "!=", "<", "<=", ">", ">=":
		operands := []*Node{l, r}
		if err := p.keyOperands(operands, op != "==" && op != "!="); err != nil {
			return nil, err
		}
		l, r = operands[0], operands[1]
		if l, err = p.coerceLiteral(l, r); err != nil {
			return nil, err
		}
		if r, err = p.coerceLiteral(r, l); err != nil {
			return nil, err
		}
		l, r = unify(l, r)
		l, r = matchFloat32(l, r), matchFloat32(r, l)
		if l.Kind != r.Kind || (l.Kind == Bool || l.Kind == JSON) && op != "==" && op != "!=" {
			for _, k := range []types.Kind{l.Kind, r.Kind} {
				if (k == Time || k == Duration) && (l.Kind == String || r.Kind == String) {
					return nil, fmt.Errorf("%w; convert the string to a %s with %s(…)", typeErr, KindName(k), KindName(k))
				}
			}
			return nil, typeErr
		}
		return newNode(Op(op), Bool, l, r)
	case "/", "**", "^":
		if !numeric(l.Kind) || !numeric(r.Kind) {
			return nil, typeErr
		}
		if op == "^" {
			op = "**"
		}
		return newNode(Op(op), Float, toFloat(l), toFloat(r))
	case "%":
		if l.Kind != Int || r.Kind != Int {
			return nil, typeErr
		}
		return newNode(OpMod, Int, l, r)
	case "contains", "startsWith", "endsWith":
		if l.Kind != String || r.Kind != String {
			return nil, typeErr
		}
		return &Node{Op: OpCall, Kind: Bool, Name: op, Form: textOperators[op], Args: []*Node{l, r}}, nil
	case "matches":
		if l.Kind != String || r.Kind != String {
			return nil, typeErr
		}
		if r.Op != OpConst {
			return nil, fmt.Errorf("the pattern of matches must be a string literal")
		}
		if _, err := regexp.Compile(r.Text); err != nil {
			return nil, err
		}
		return &Node{Op: OpMatch, Kind: Bool, Text: r.Text, Args: []*Node{l}}, nil
	case "??":
		return orElse(l, r)
	case "+", "-", "*":
		return p.arithmetic(Op(op), l, r, typeErr)
	}
	return nil, UnsupportedError("operator " + op)
}

func (p *builder) arithmetic(op Op, l, r *Node, typeErr error) (*Node, error) {
	if op == OpMul && (l.Kind == Decimal && numeric(r.Kind) || r.Kind == Decimal && numeric(l.Kind)) {
		return product(l, r)
	}
	l, r = unify(l, r)
	k := types.NullKind
	switch {
	case numeric(l.Kind) && l.Kind == r.Kind:
		k = l.Kind
	case op == OpAdd && l.Kind == String && r.Kind == String:
		k = String
	case op != OpMul && l.Kind == Duration && r.Kind == Duration:
		k = Duration
	case op == OpAdd && l.Kind == Duration && r.Kind == Time:
		l, r, k = r, l, Time
	case op != OpMul && l.Kind == Time && r.Kind == Duration:
		k = Time
	case op == OpSub && l.Kind == Time && r.Kind == Time:
		k = Duration
	case op == OpMul && numeric(l.Kind) && r.Kind == Duration:
		l, r, k = r, toFloat(l), Duration
	case op == OpMul && l.Kind == Duration && numeric(r.Kind):
		r, k = toFloat(r), Duration
	default:
		return nil, typeErr
	}
	return &Node{Op: op, Kind: k, Scale: l.Scale, Args: []*Node{l, r}}, nil
}

func (p *builder) isNull(a *ast.BinaryNode, leftNil bool) (*Node, error) {
	operand := a.Left
	if leftNil {
		operand = a.Right
	}
	n, err := p.node(operand)
	if err != nil {
		return nil, err
	}
	if a.Operator != "==" && a.Operator != "!=" {
		return nil, fmt.Errorf("nil can be compared only with == and !=, not with %s", a.Operator)
	}
	test, err := nullTest(n)
	if err != nil {
		return nil, err
	}
	if a.Operator == "!=" {
		return &Node{Op: OpNot, Kind: Bool, Args: []*Node{test}}, nil
	}
	return test, nil
}

func (p *builder) in(l *Node, right ast.Node) (*Node, error) {
	list, ok := right.(*ast.ArrayNode)
	if !ok {
		return p.inList(l, right)
	}
	operands := []*Node{l}
	for _, e := range list.Nodes {
		x, err := p.node(e)
		if err != nil {
			return nil, err
		}
		operands = append(operands, x)
	}
	if err := p.keyOperands(operands, false); err != nil {
		return nil, err
	}
	l = operands[0]
	n, scale := &Node{Op: OpIn, Kind: Bool, Args: []*Node{l}}, l.Scale
	for _, element := range operands[1:] {
		x, err := p.coerceLiteral(element, l)
		if err != nil {
			return nil, err
		}
		switch l.Kind {
		case Float:
			x = matchFloat32(toFloat(x), l)
		case Decimal:
			x = toDecimal(x)
			scale = max(scale, x.Scale)
		}
		if x.Kind != l.Kind {
			return nil, fmt.Errorf("in: list element has type %s, but the left side has type %s", KindName(x.Kind), KindName(l.Kind))
		}
		n.Args = append(n.Args, x)
	}
	if l.Kind == Decimal {
		for i, a := range n.Args {
			n.Args[i] = rescale(a, scale)
		}
	}
	return n, nil
}

func (p *builder) conditional(a *ast.ConditionalNode) (*Node, error) {
	cond, err := p.node(a.Cond)
	if err != nil {
		return nil, err
	}
	var arms [2]*Node
	null := -1
	for i, e := range []ast.Node{a.Exp1, a.Exp2} {
		if _, ok := e.(*ast.NilNode); ok && null < 0 {
			null = i
		} else if arms[i], err = p.node(e); err != nil {
			return nil, err
		}
	}
	if null >= 0 {
		arms[null] = &Node{Op: OpNull, Kind: arms[1-null].Kind, Type: arms[1-null].Type, Scale: arms[1-null].Scale, Nullable: true}
	}
	yes, no := unify(arms[0], arms[1])
	if cond.Kind != Bool || yes.Kind != no.Kind {
		return nil, fmt.Errorf("?: requires a condition and two values of the same type, got %s, %s and %s", KindName(cond.Kind), KindName(yes.Kind), KindName(no.Kind))
	}
	return &Node{Op: OpIf, Kind: yes.Kind, Type: resultType(yes, no), Scale: yes.Scale, Nullable: yes.Nullable || no.Nullable, Args: []*Node{cond, yes, no}}, nil
}

// Equal reports whether two expressions are structurally equal, and so compute the same value.
func (n *Node) Equal(m *Node) bool {
	return n.HasOperationOf(m) && slices.EqualFunc(n.Args, m.Args, (*Node).Equal)
}

// HasOperationOf is like Equal, but ignores the arguments.
func (n *Node) HasOperationOf(m *Node) bool {
	return n.Op == m.Op && n.Kind == m.Kind && n.Name == m.Name && n.Scale == m.Scale && n.Form == m.Form && n.Nullable == m.Nullable && n.Rounding == m.Rounding && n.OrdersNaN == m.OrdersNaN &&
		n.Bool == m.Bool && n.Int == m.Int && math.Float64bits(n.Float) == math.Float64bits(m.Float) && n.Text == m.Text && n.Time.Equal(m.Time)
}
