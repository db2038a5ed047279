package expr

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/expr-lang/expr/ast"

	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/expr/sqlfn"
)

// FunctionError is the error for an unknown function. Its value is the function's name.
type FunctionError string

// Error implements error.
func (e FunctionError) Error() string { return fmt.Sprintf("unknown function %q", string(e)) }

// call type-checks a function call against the function table and builds its node.
func (p *builder) call(name string, syntax []ast.Node) (*Node, error) {
	switch name {
	case ByValue:
		return p.byValue(syntax)
	case SortKey:
		return p.sortKey(syntax)
	case Typed:
		return p.typed(syntax)
	case TypedTree:
		return p.typedTree(syntax)
	}
	isSQL := strings.HasPrefix(name, sqlfn.Prefix)
	if !isSQL && !slices.ContainsFunc(functions, func(f Function) bool { return f.Name() == name }) {
		return nil, FunctionError(name)
	}
	args := make([]*Node, len(syntax))
	for i, a := range syntax {
		if _, isNil := a.(*ast.NilNode); isNil && len(syntax) == 1 && nullKinds[name] != 0 {
			return &Node{Op: OpNull, Kind: nullKinds[name], Nullable: true}, nil
		}
		x, err := p.node(a)
		if err != nil {
			return nil, err
		}
		args[i] = x
	}
	if isSQL {
		return p.sqlCall(name, args)
	}
	return p.callOf(name, args, syntax)
}

// nullKinds holds the conversions that give nil a type, as in string(nil).
var nullKinds = map[string]types.Kind{"string": String, "int": Int, "float": Float, "time": Time, "duration": Duration}

// textConversions lists the conversions that also accept a JSON value, such as an exploded element. They convert the
// value's text.
var textConversions = []string{"int", "float", "decimal", "time", "date", "duration", "tryInt", "tryFloat", "tryDecimal", "tryTime", "tryDuration"}

// callOf type-checks a call whose arguments are already built. syntax holds the arguments' syntax nodes for error
// positions, and is nil for a generated call.
func (p *builder) callOf(name string, args []*Node, syntax []ast.Node) (*Node, error) {
	f := &functions[slices.IndexFunc(functions, func(f Function) bool { return f.Name() == name })]
	switch name {
	case "isNull":
		if len(args) != 1 {
			return nil, fmt.Errorf("isNull takes one argument, not %d", len(args))
		}
		return nullTest(args[0])
	case "min", "max":
		if err := p.refuseKeyed(name, args, true); err != nil {
			return nil, err
		}
	case "coalesce":
		return coalesce(args)
	case "string":
		if len(args) == 1 && HasOwnText(p.types.Of(args[0])) {
			return p.applyKernel(registry.Cast, args[0], p.types.Of(args[0]), types.Text)
		}
	}
	if len(args) > 0 && args[0].Kind == JSON && slices.Contains(textConversions, name) {
		value, err := p.callOf("get", []*Node{args[0], {Op: OpConst, Kind: String}}, nil)
		if err != nil {
			return nil, err
		}
		args[0] = value
	}
	if n, err := decimalCall(name, args); n != nil || err != nil {
		return n, err
	}
	form, sig := f.resolveOverload(args)
	if form == nil {
		return nil, f.mismatchError(args)
	}
	n := &Node{Op: OpCall, Kind: sig.Result, Name: name, Type: listCalls[name], Form: form, Args: args, Nullable: sig.Nullable, canFail: sig.CanFail}
	for i, param := range sig.Args {
		if param.Kind == Float {
			args[i] = toFloat(args[i])
		}
		if param.Role != "" {
			var err error
			if args[i], err = checkConstantArg(args[i], param.Role, args[:i]); err != nil {
				return nil, argError(name, syntax, i, err)
			}
		}
	}
	if width := 1; (name == "padLeft" || name == "padRight") && args[width].Op == OpConst && args[width].Int > ops.MaxPad {
		return nil, argError(name, syntax, width, ops.ErrPad)
	}
	if name == "float" && len(args) == 1 && args[0].Op == OpFloat {
		args[0].Rounding = Requested
		return args[0], nil // return the OpFloat node instead of a call, because OpFloat passes a null through and an aggregate can then skip the row
	}
	return foldConstantCall(n)
}

// argError returns the error for argument i of a function, with its position if that is known.
func argError(name string, syntax []ast.Node, i int, err error) error {
	err = fmt.Errorf("%s: %w", name, err)
	if syntax == nil {
		return err
	}
	at := syntax[i].Location()
	return &PositionError{From: at.From, To: at.To, Err: err}
}

// resolveOverload returns the form that accepts args. It prefers an exact match, and otherwise converts integers and
// decimals to floats.
func (f *Function) resolveOverload(args []*Node) (*Form, Signature) {
	for _, widen := range []bool{false, true} {
		for i := range f.Forms {
			s := f.Forms[i].Signature()
			fits := len(s.Args) == len(args)
			for j := 0; fits && j < len(args); j++ {
				have, want := args[j].Kind, s.Args[j].Kind
				fits = have == want || widen && (have == Int || have == Decimal) && want == Float
			}
			if fits {
				return &f.Forms[i], s
			}
		}
	}
	return nil, Signature{}
}

func (f *Function) mismatchError(args []*Node) error {
	var argKinds []string
	for _, a := range args {
		argKinds = append(argKinds, KindName(a.Kind))
	}
	var accepted []string
	for i := range f.Forms {
		accepted = append(accepted, "("+f.Forms[i].Signature().formatArgs()+")")
	}
	return fmt.Errorf("%s takes %s, not (%s)", f.Name(), strings.Join(accepted, " or "), strings.Join(argKinds, ", "))
}

func (s Signature) formatArgs() string {
	var list []string
	for _, k := range s.Args {
		list = append(list, k.String())
	}
	return strings.Join(list, ", ")
}

var templateGroup = lazyregexp.New(`\$([0-9]+)`)

// checkConstantArg validates an argument that must be a literal. earlierArgs holds the preceding arguments.
func checkConstantArg(n *Node, role Role, earlierArgs []*Node) (*Node, error) {
	if n.Op != OpConst {
		return nil, fmt.Errorf("expected a %s, not a column or a computed value", role)
	}
	n = &Node{Op: OpConst, Kind: n.Kind, Role: role, Text: n.Text, Int: n.Int}
	switch role {
	case Pattern:
		_, err := regexp.Compile(n.Text)
		return n, err
	case Group:
		return n, checkGroupNumber(n.Int, earlierArgs)
	case Template:
		for _, m := range templateGroup().FindAllStringSubmatch(n.Text, -1) {
			var group int64
			if _, err := fmt.Sscan(m[1], &group); err != nil {
				return nil, err
			}
			if err := checkGroupNumber(group, earlierArgs); err != nil {
				return nil, err
			}
		}
		// Add braces, because package regexp would read $1x as a group named 1x.
		n.Text = templateGroup().ReplaceAllString(n.Text, "$${$1}")
	case Layout:
		if err := text.CheckLayout(n.Text); err != nil {
			return nil, err
		}
	case Zone:
		_, err := types.Zone(n.Text)
		return n, err
	case Unit:
		if !slices.Contains(ops.Units, n.Text) {
			return nil, fmt.Errorf("unknown unit %q; use one of %s", n.Text, strings.Join(ops.Units, ", "))
		}
	}
	return n, nil
}

// checkGroupNumber verifies that the pattern among the preceding arguments has the given capture group.
func checkGroupNumber(group int64, earlierArgs []*Node) error {
	for _, b := range earlierArgs {
		if b.Role != Pattern {
			continue
		}
		re, err := regexp.Compile(b.Text)
		if err != nil {
			return err
		}
		if group < 0 || group > int64(re.NumSubexp()) {
			return fmt.Errorf("the pattern has no capture group %d; it has %d (groups are enclosed in parentheses)", group, re.NumSubexp())
		}
	}
	return nil
}

// foldConstantCall parses literal timestamps and durations at compile time, so that a mistake is a compile error
// instead of a row error.
func foldConstantCall(n *Node) (*Node, error) {
	for _, a := range n.Args {
		if a.Op != OpConst {
			return n, nil
		}
	}
	var err error
	out := &Node{Op: OpConst, Kind: n.Kind, Name: n.Name}
	switch f := n.Form.Call.(type) {
	case func(*error, string) time.Time:
		if out.Time = f(&err, n.Args[0].Text); err != nil {
			err = fmt.Errorf("%w; write it as 2024-01-31 or 2024-01-31 18:30:00", err)
		}
	case func(*error, string, ops.Layout) time.Time:
		out.Time = f(&err, n.Args[0].Text, ops.Layout(n.Args[1].Text))
	case func(*error, string) time.Duration:
		out.Int = int64(f(&err, n.Args[0].Text))
	default:
		return n, nil
	}
	return out, err
}

// nullTest builds a test of whether n is null. Testing a non-nullable value is allowed, because the next input file
// may have missing values.
func nullTest(n *Node) (*Node, error) {
	return &Node{Op: OpIsNull, Kind: Bool, Args: []*Node{n}}, nil
}

// orElse builds l ?? r.
func orElse(l, r *Node) (*Node, error) {
	l, r = unify(l, r)
	if l.Kind != r.Kind {
		return nil, fmt.Errorf("?? is not defined for %s and %s; both sides must have the same type", KindName(l.Kind), KindName(r.Kind))
	}
	return &Node{Op: OpElse, Kind: l.Kind, Type: resultType(l, r), Scale: l.Scale, Nullable: l.Nullable && r.Nullable, Args: []*Node{l, r}}, nil
}

func coalesce(args []*Node) (*Node, error) {
	if len(args) < 2 {
		return nil, fmt.Errorf("coalesce takes two or more arguments, not %d", len(args))
	}
	n := args[0]
	for _, a := range args[1:] {
		var err error
		if n, err = orElse(n, a); err != nil {
			return nil, fmt.Errorf("coalesce takes arguments of the same type, not %s and %s", KindName(args[0].Kind), KindName(a.Kind))
		}
	}
	n.Name = "coalesce"
	return n, nil
}
