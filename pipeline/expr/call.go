package expr

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/expr-lang/expr/ast"

	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/format/text"
)

// FunctionError is the name of a function that expressions do not have.
type FunctionError string

// Error says so.
func (e FunctionError) Error() string { return fmt.Sprintf("there is no function %q", string(e)) }

// call types a function by its table entry.
func (p *builder) call(name string, list []ast.Node) (*Node, error) {
	if !slices.ContainsFunc(functions, func(f Function) bool { return f.Name() == name }) {
		return nil, FunctionError(name)
	}
	args := make([]*Node, len(list))
	for i, a := range list {
		x, err := p.node(a)
		if err != nil {
			return nil, err
		}
		args[i] = x
	}
	return p.callOf(name, args, list)
}

// readsText are the conversions that take a value of JSON, such as an exploded element, as they take its text.
var readsText = []string{"int", "float", "decimal", "time", "date", "duration", "tryInt", "tryFloat", "tryDecimal", "tryTime", "tryDuration"}

// callOf types a function whose values are known; list are their places, nil where they have none.
func (p *builder) callOf(name string, args []*Node, list []ast.Node) (*Node, error) {
	f := &functions[slices.IndexFunc(functions, func(f Function) bool { return f.Name() == name })]
	switch name {
	case "isNull":
		if len(args) != 1 {
			return nil, fmt.Errorf("isNull takes one value, not %d", len(args))
		}
		return nullTest(args[0])
	case "coalesce":
		return coalesce(args)
	}
	if len(args) > 0 && args[0].Kind == JSON && slices.Contains(readsText, name) {
		value, err := p.callOf("get", []*Node{args[0], {Op: OpConst, Kind: String}}, nil)
		if err != nil {
			return nil, err
		}
		args[0], p.version4 = value, true
	}
	if n, err := decimalCall(name, args); n != nil || err != nil {
		return n, err
	}
	form, sig := f.pick(args)
	if form == nil {
		return nil, f.misfit(args)
	}
	n := &Node{Op: OpCall, Kind: sig.Result, Name: name, Type: listCalls[name], Form: form, Args: args, Nullable: sig.Nullable, fails: sig.CanFail}
	for i, k := range sig.Args {
		if k == Float {
			args[i] = toFloat(args[i])
		}
		if k >= Pattern {
			var err error
			if args[i], err = settle(args[i], k, args[:i]); err != nil {
				return nil, wrongArg(name, list, i, err)
			}
		}
	}
	if width := 1; (name == "padLeft" || name == "padRight") && args[width].Op == OpConst && args[width].Int > ops.MaxPad {
		return nil, wrongArg(name, list, width, ops.ErrPad)
	}
	if name == "float" && len(args) == 1 && args[0].Op == OpFloat {
		args[0].Rounding = Requested
		return args[0], nil // a conversion passes a null on, so aggregates can leave it out
	}
	if name == "duration" && strings.Contains(args[0].Text, "d") {
		p.version4 = true
	}
	return constantCall(n)
}

// wrongArg says what is wrong with value i of a function, at its place if it has one.
func wrongArg(name string, list []ast.Node, i int, err error) error {
	err = fmt.Errorf("%s: %w", name, err)
	if list == nil {
		return err
	}
	at := list[i].Location()
	return &PartError{From: at.From, To: at.To, Err: err}
}

// pick returns the form that takes such values: exactly, else with integers and decimals as
// floats.
func (f *Function) pick(args []*Node) (*Form, Signature) {
	for _, widen := range []bool{false, true} {
		for i := range f.Forms {
			s := f.Forms[i].Signature()
			fits := len(s.Args) == len(args)
			for j := 0; fits && j < len(args); j++ {
				have, want := args[j].Kind, s.Args[j]
				switch {
				case want == Group:
					want = Int
				case want >= Pattern:
					want = String
				}
				fits = have == want || widen && (have == Int || have == Decimal) && want == Float
			}
			if fits {
				return &f.Forms[i], s
			}
		}
	}
	return nil, Signature{}
}

func (f *Function) misfit(args []*Node) error {
	var have []string
	for _, a := range args {
		have = append(have, a.Kind.String())
	}
	var takes []string
	for i := range f.Forms {
		takes = append(takes, "("+f.Forms[i].Signature().takes()+")")
	}
	return fmt.Errorf("%s takes %s, not (%s)", f.Name(), strings.Join(takes, " or "), strings.Join(have, ", "))
}

func (s Signature) takes() string {
	var list []string
	for _, k := range s.Args {
		list = append(list, k.String())
	}
	return strings.Join(list, ", ")
}

var templateGroup = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`\$([0-9]+)`) })

// settle checks a value that must stand in the expression itself; before are the function's
// values in front of it.
func settle(n *Node, k Kind, before []*Node) (*Node, error) {
	if n.Op != OpConst {
		return nil, fmt.Errorf("the %s must stand here itself; a column or a calculation is not possible", k)
	}
	n = &Node{Op: OpConst, Kind: k, Text: n.Text, Int: n.Int}
	switch k {
	case Pattern:
		_, err := regexp.Compile(n.Text)
		return n, err
	case Group:
		return n, inPattern(n.Int, before)
	case Template:
		for _, m := range templateGroup().FindAllStringSubmatch(n.Text, -1) {
			var group int64
			if _, err := fmt.Sscan(m[1], &group); err != nil {
				return nil, err
			}
			if err := inPattern(group, before); err != nil {
				return nil, err
			}
		}
		// Package regexp would take $1x for a group of the name 1x.
		n.Text = templateGroup().ReplaceAllString(n.Text, "$${$1}")
	case Layout:
		if err := text.CheckLayout(n.Text); err != nil {
			return nil, err
		}
	case Zone:
		_, err := ops.Zone(n.Text)
		return n, err
	case Unit:
		if !slices.Contains(ops.Units, n.Text) {
			return nil, fmt.Errorf("%q is no unit; write one of %s", n.Text, strings.Join(ops.Units, ", "))
		}
	}
	return n, nil
}

// inPattern checks the number of a group of the pattern among a function's values.
func inPattern(group int64, before []*Node) error {
	for _, b := range before {
		if b.Kind != Pattern {
			continue
		}
		re, err := regexp.Compile(b.Text)
		if err != nil {
			return err
		}
		if group < 0 || group > int64(re.NumSubexp()) {
			return fmt.Errorf("the pattern has no group %d; it has %d, each in round brackets", group, re.NumSubexp())
		}
	}
	return nil
}

// constantCall reads times and durations that are written in the expression once, now: a
// mistake in them is not a matter of rows.
func constantCall(n *Node) (*Node, error) {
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

// nullTest makes the test whether n is null. A value that never is may be tested, because the next file may have gaps.
func nullTest(n *Node) (*Node, error) {
	return &Node{Op: OpIsNull, Kind: Bool, Args: []*Node{n}}, nil
}

// orElse makes l ?? r.
func orElse(l, r *Node) (*Node, error) {
	l, r = unify(l, r)
	if l.Kind != r.Kind {
		return nil, fmt.Errorf("?? does not fit %s and %s; both sides need one type", l.Kind, r.Kind)
	}
	return &Node{Op: OpElse, Kind: l.Kind, Type: resultType(l, r), Scale: l.Scale, Nullable: l.Nullable && r.Nullable, Args: []*Node{l, r}}, nil
}

func coalesce(args []*Node) (*Node, error) {
	if len(args) < 2 {
		return nil, fmt.Errorf("coalesce takes two or more values, not %d", len(args))
	}
	n := args[0]
	for _, a := range args[1:] {
		var err error
		if n, err = orElse(n, a); err != nil {
			return nil, fmt.Errorf("coalesce takes values of one type, not %s and %s", args[0].Kind, a.Kind)
		}
	}
	n.Name = "coalesce"
	return n, nil
}
