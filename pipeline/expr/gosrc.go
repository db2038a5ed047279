package expr

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
)

// GoSource is an expression as Go.
type GoSource struct {
	// Expr is a Go expression of the node's type: bool, int64, float64, string, time.Time
	// or time.Duration. It refers to row (a pointer to the struct), err (a variable of type
	// error) and the names the Namer gives.
	Expr string
	// Setup holds statements to run once for each worker, before the first row.
	Setup []string
}

// Namer says how Go code reaches what an expression names.
type Namer interface {
	Field(name string) string // "row.Delay"
	Param(name string) string // "p.minDelay"
	Fresh() string            // a name not used before
}

// Go makes Go source of n. A null is an error of the row.
func (n *Node) Go(names Namer) GoSource {
	g := &goGen{names: names}
	g.out.Expr = g.expr(n)
	return g.out
}

// GoPointer is Go with a pointer to the value, nil for a null.
func (n *Node) GoPointer(names Namer) GoSource {
	g := &goGen{names: names}
	g.out.Expr = g.pointer(n)
	return g.out
}

type goGen struct {
	names Namer
	out   GoSource
}

var goTypes = [...]string{"", "bool", "int64", "float64", "string", "time.Time", "time.Duration", "int64", "sdk.JSON"}

// GoType returns the Go type that a kind calculates with.
func (k Kind) GoType() string { return goTypes[k] }

// GoType returns the Go type of a column's values.
func GoType(typ string) string {
	switch typ {
	case "time":
		return "time.Time"
	case "duration":
		return "time.Duration"
	case "json":
		return "sdk.JSON"
	}
	if elem, ok := plan.Element(typ); ok {
		return "sdk.List[" + elem + "]"
	}
	if scale, ok := plan.Scale(typ); ok {
		return fmt.Sprintf("sdk.Decimal[sdk.P%d]", scale)
	}
	return typ
}

// convert makes the calculating type of a field's Go value.
func convert(typ, v string) string {
	switch typ {
	case "int64", "float64", "string", "bool", "time", "duration":
		return v
	case "float32":
		return "float64(" + v + ")"
	case "uint", "uint64":
		return "ops.Signed(&err, uint64(" + v + "))"
	case "json":
		return v
	}
	if _, list := plan.Element(typ); list {
		return "sdk.JSON(" + v + ")"
	}
	return "int64(" + v + ")"
}

func (g *goGen) args(list []*Node) []string {
	out := make([]string, len(list))
	for i, a := range list {
		out[i] = g.expr(a)
	}
	return out
}

func (g *goGen) expr(n *Node) string {
	switch n.Op {
	case OpField:
		v := g.names.Field(n.Name)
		if n.Nullable {
			v = fmt.Sprintf("ops.Value(&err, %s, %q)", v, n.Name)
		}
		return convert(n.Type, v)
	case OpParam:
		return g.names.Param(n.Name)
	case OpConst:
		if n.Kind == Pattern {
			return g.pattern("regexp.MustCompile", n.Text)
		}
		return constant(n)
	case OpIf:
		a := g.args(n.Args)
		return fmt.Sprintf("func() %s { if %s { return %s }; return %s }()", n.Kind.GoType(), a[0], a[1], a[2])
	case OpNull:
		return g.strict(n, "the value")
	case OpElse:
		left, right := n.Args[0], g.expr(n.Args[1])
		if left.Op == OpField {
			v := g.names.Field(left.Name)
			return fmt.Sprintf("func() %s { if %s != nil { return %s }; return %s }()", n.Kind.GoType(), v, convert(left.Type, "*"+v), right)
		}
		return fmt.Sprintf("func() %s { if p := %s; p != nil { return *p }; return %s }()", n.Kind.GoType(), g.pointer(left), right)
	case OpIsNull:
		if a := n.Args[0]; a.Op == OpField {
			return "(" + g.names.Field(a.Name) + " == nil)"
		}
		return "(" + g.pointer(n.Args[0]) + " == nil)"
	case OpMatch:
		return g.pattern("ops.MustMatcher", n.Text) + ".MatchString(" + g.expr(n.Args[0]) + ")"
	case OpIn:
		return g.in(n)
	case OpCall:
		if n.Nullable {
			return g.strict(n, "the result of "+n.Name)
		}
		return g.call(n, g.args(n.Args))
	}
	a := g.args(n.Args)
	if len(a) == 1 {
		switch {
		case n.Op == OpNot:
			return "!" + a[0]
		case n.Op == OpFloat && n.Args[0].Kind == Decimal:
			return fmt.Sprintf("ops.ToFloatBy(%d)(%s)", n.Args[0].Unit(), a[0])
		case n.Op == OpFloat:
			return "float64(" + a[0] + ")"
		case n.Op == OpScale:
			return fmt.Sprintf("ops.MulInt(&err, %s, %d)", a[0], n.Int)
		case n.Kind == Int || n.Kind == Decimal:
			return "ops.NegInt(&err, " + a[0] + ")"
		}
		return "(-" + a[0] + ")"
	}
	return g.binary(n, a)
}

func constant(n *Node) string {
	switch n.Kind {
	case Bool:
		return strconv.FormatBool(n.Bool)
	case Int, Decimal:
		return "int64(" + strconv.FormatInt(n.Int, 10) + ")"
	case Duration:
		return "time.Duration(" + strconv.FormatInt(n.Int, 10) + ")"
	case Time:
		return fmt.Sprintf("time.Unix(%d, %d).UTC()", n.Time.Unix(), n.Time.Nanosecond())
	case Group:
		return strconv.FormatInt(n.Int, 10)
	case Float:
		// Not a Go constant: Go refuses to compile constant arithmetic that overflows.
		return "ops.F(" + strconv.FormatFloat(n.Float, 'g', -1, 64) + ")"
	}
	return strconv.Quote(n.Text)
}

func (g *goGen) binary(n *Node, a []string) string {
	left := n.Args[0].Kind
	infix := func(op string) string { return "(" + a[0] + " " + op + " " + a[1] + ")" }
	switch n.Op {
	case OpAnd:
		return infix("&&")
	case OpOr:
		return infix("||")
	case OpDiv:
		return infix("/")
	case OpMod:
		return "ops.ModInt(&err, " + a[0] + ", " + a[1] + ")"
	case OpPow:
		return "math.Pow(" + a[0] + ", " + a[1] + ")"
	case OpAdd, OpSub, OpMul:
		switch {
		case n.Kind == Int || n.Kind == Decimal:
			name := map[Op]string{OpAdd: "AddInt", OpSub: "SubInt", OpMul: "MulInt"}[n.Op]
			return "ops." + name + "(&err, " + a[0] + ", " + a[1] + ")"
		case n.Kind == Time && n.Op == OpAdd:
			return a[0] + ".Add(" + a[1] + ")"
		case n.Kind == Time:
			return a[0] + ".Add(-(" + a[1] + "))"
		case left == Time:
			return a[0] + ".Sub(" + a[1] + ")"
		case n.Kind == Duration && n.Op == OpMul:
			return "ops.Scale(&err, " + a[0] + ", " + a[1] + ")"
		case n.Kind == Duration:
			name := map[Op]string{OpAdd: "AddInt", OpSub: "SubInt"}[n.Op]
			return "time.Duration(ops." + name + "(&err, int64(" + a[0] + "), int64(" + a[1] + ")))"
		case n.Kind == Float && n.Op == OpMul:
			// The conversion keeps compilers from fusing it with an addition, which would
			// round differently (Go specification, "Floating-point operators").
			return "float64" + infix("*")
		}
		return infix(string(n.Op))
	}
	if left == Time {
		switch n.Op {
		case OpEq:
			return a[0] + ".Equal(" + a[1] + ")"
		case OpNe:
			return "!" + a[0] + ".Equal(" + a[1] + ")"
		}
		return "(" + a[0] + ".Compare(" + a[1] + ") " + string(n.Op) + " 0)"
	}
	return infix(string(n.Op))
}

func (g *goGen) in(n *Node) string {
	if len(n.Args) == 1 {
		return "false"
	}
	v := g.names.Fresh()
	k := n.Args[0].Kind
	var alts []string
	for _, e := range n.Args[1:] {
		if k == Time {
			alts = append(alts, v+".Equal("+g.expr(e)+")")
		} else {
			alts = append(alts, v+" == "+g.expr(e))
		}
	}
	return fmt.Sprintf("func(%s %s) bool { return %s }(%s)", v, k.GoType(), strings.Join(alts, " || "), g.expr(n.Args[0]))
}

func (g *goGen) call(n *Node, args []string) string {
	if n.fails {
		args = append([]string{"&err"}, args...)
	}
	return n.Form.Go + "(" + strings.Join(args, ", ") + ")"
}

// pattern returns the variable of a regular expression that a function has compiled.
func (g *goGen) pattern(compile, text string) string {
	re := g.names.Fresh()
	g.out.Setup = append(g.out.Setup, fmt.Sprintf("%s := %s(%s)", re, compile, strconv.Quote(text)))
	return re
}

// strict is a value whose null is an error of the row.
func (g *goGen) strict(n *Node, name string) string {
	return fmt.Sprintf("ops.Value(&err, %s, %q)", g.pointer(n), name)
}

// pointer is an expression that points to n's value, nil for a null.
func (g *goGen) pointer(n *Node) string {
	typ := n.Kind.GoType()
	switch {
	case !n.Nullable:
		return "ops.Ptr(" + g.expr(n) + ", true)"
	case n.Op == OpNull:
		return "(*" + typ + ")(nil)"
	case n.Op == OpField:
		v := g.names.Field(n.Name)
		if convert(n.Type, "v") == "v" {
			return v
		}
		return fmt.Sprintf("ops.Map(%s, func(v %s) %s { return %s })", v, GoType(n.Type), typ, convert(n.Type, "v"))
	case n.Op == OpFloat && n.Args[0].Kind == Decimal:
		return fmt.Sprintf("ops.Map(%s, ops.ToFloatBy(%d))", g.pointer(n.Args[0]), n.Args[0].Unit())
	case n.Op == OpFloat:
		return "ops.Map(" + g.pointer(n.Args[0]) + ", ops.ToFloat)"
	case n.Op == OpScale:
		return fmt.Sprintf("ops.Map(%s, ops.ScaleBy(&err, %d))", g.pointer(n.Args[0]), n.Int)
	case n.Op == OpIf:
		return fmt.Sprintf("func() *%s { if %s { return %s }; return %s }()", typ, g.expr(n.Args[0]), g.pointer(n.Args[1]), g.pointer(n.Args[2]))
	case n.Op == OpElse:
		return fmt.Sprintf("func() *%s { if p := %s; p != nil { return p }; return %s }()", typ, g.pointer(n.Args[0]), g.pointer(n.Args[1]))
	}
	if !n.Args[0].Nullable {
		return "ops.Ptr(" + g.call(n, g.args(n.Args)) + ")"
	}
	first, args := g.pointer(n.Args[0]), append([]string{"*p"}, g.args(n.Args[1:])...)
	return fmt.Sprintf("func() *%s { if p := %s; p != nil { return ops.Ptr(%s) }; return nil }()", typ, first, g.call(n, args))
}
