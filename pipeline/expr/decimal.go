package expr

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/format/text"
)

// A decimal calculates as an integer of its last digit, and its node says how many digits it has
// behind the point: sums and comparisons are those of integers once both sides have as many.

// power is 10 to a number of digits that a decimal can have.
func power(digits int) int64 {
	p := int64(1)
	for range digits {
		p *= 10
	}
	return p
}

// anyDecimal reports whether a decimal, or one that it is calculated from, is such.
func (n *Node) anyDecimal(such func(*Node) bool) bool {
	return n.Kind == Decimal && (such(n) || slices.ContainsFunc(n.Args, func(a *Node) bool { return a.anyDecimal(such) }))
}

// wide reports whether only a wide decimal holds the values of a node.
func (n *Node) wide() bool {
	return n.anyDecimal(func(m *Node) bool { return m.Scale > plan.MaxDigits || plan.IsWide(m.Type) })
}

// Multiplies reports whether the node is a decimal that a product goes into, so that it can have the digits of two.
func (n *Node) Multiplies() bool { return n.anyDecimal(func(m *Node) bool { return m.Op == OpMul }) }

// toDecimal makes a decimal of an integer, or of a number that stands in the expression.
func toDecimal(n *Node) *Node {
	switch {
	case n.Kind == Int && n.Op == OpConst:
		return &Node{Op: OpConst, Kind: Decimal, Int: n.Int}
	case n.Kind == Int:
		return &Node{Op: OpScale, Kind: Decimal, Int: 1, Nullable: n.Nullable, Args: []*Node{n}}
	case n.Kind != Float || n.Op != OpConst:
		return n
	}
	digits := strconv.FormatFloat(n.Float, 'f', -1, 64)
	for scale := range plan.MaxDigits + 1 {
		if v, err := text.Decimal([]byte(digits), scale); err == nil {
			return &Node{Op: OpConst, Kind: Decimal, Int: v, Scale: scale}
		}
	}
	return n
}

// rescale gives a decimal more digits behind the point.
func rescale(n *Node, scale int) *Node {
	if scale-n.Scale > plan.MaxDigits { // a factor is one word
		n = rescale(n, scale-plan.MaxDigits)
	}
	factor := power(scale - n.Scale)
	switch {
	case n.Scale == scale:
		return n
	case n.Op == OpConst && (n.Int*factor)/factor == n.Int:
		return &Node{Op: OpConst, Kind: Decimal, Int: n.Int * factor, Scale: scale}
	case n.Op == OpScale && (n.Int*factor)/factor == n.Int:
		return &Node{Op: OpScale, Kind: Decimal, Int: n.Int * factor, Scale: scale, Nullable: n.Nullable, Args: n.Args}
	}
	return &Node{Op: OpScale, Kind: Decimal, Int: factor, Scale: scale, Nullable: n.Nullable, Args: []*Node{n}}
}

// unify makes two numbers the same kind, and two decimals equally long.
func unify(l, r *Node) (*Node, *Node) {
	if l.Kind == Decimal {
		r = toDecimal(r)
	} else if r.Kind == Decimal {
		l = toDecimal(l)
	}
	switch {
	case l.Kind == Decimal && r.Kind == Decimal:
		scale := max(l.Scale, r.Scale)
		return rescale(l, scale), rescale(r, scale)
	case numeric(l.Kind) && numeric(r.Kind) && l.Kind != r.Kind:
		return toFloat(l), toFloat(r)
	}
	return l, r
}

// product multiplies two numbers of which one is a decimal.
func product(l, r *Node) (*Node, error) {
	l, r = toDecimal(l), toDecimal(r)
	if l.Kind == Float || r.Kind == Float {
		return &Node{Op: OpMul, Kind: Float, Args: []*Node{toFloat(l), toFloat(r)}}, nil
	}
	if l.Scale+r.Scale > plan.WideDigits {
		return nil, fmt.Errorf("the product has %d digits behind the point, and a decimal has %d at most; round one side first", l.Scale+r.Scale, plan.WideDigits)
	}
	return &Node{Op: OpMul, Kind: Decimal, Scale: l.Scale + r.Scale, Args: []*Node{l, r}}, nil
}

var (
	formDecimal     = &Form{Call: ops.DecimalOf}
	formDecimalText = &Form{Call: ops.DecimalOfString}
	formTryDecimal  = &Form{Call: ops.TryDecimal}
	formWide        = &Form{Call: ops.WideOf}
	formWideText    = &Form{Call: ops.WideOfString}
	formTryWide     = &Form{Call: ops.TryWide}
	formRound       = &Form{Call: ops.RoundUnits, Wide: ops.RoundWide}
	formFormat      = &Form{Call: ops.FormatDecimal, Wide: ops.FormatWide}
	formWhole       = &Form{Call: ops.WholeUnits, Wide: ops.WholeWide}
)

func number(v int) *Node { return &Node{Op: OpConst, Kind: Int, Int: int64(v)} }

// digits reads the number of digits behind the point that a function is given.
func digits(n *Node) (int, error) {
	if n.Op != OpConst || n.Kind != Int || n.Int < 0 || n.Int > plan.WideDigits {
		return 0, fmt.Errorf("the number of digits behind the point must stand here itself, from 0 to %d", plan.WideDigits)
	}
	return int(n.Int), nil
}

// decimalCall types the functions that take or make decimals; nil leaves it to the others.
func decimalCall(name string, args []*Node) (*Node, error) {
	call := func(f *Form, kind Kind, scale int, args ...*Node) *Node {
		n := &Node{Op: OpCall, Name: name, Kind: kind, Scale: scale, Form: f, Args: args}
		sig := f.Signature()
		n.fails, n.Nullable = sig.CanFail, sig.Nullable
		return n
	}
	if name == "decimal" {
		if len(args) != 2 {
			return nil, fmt.Errorf("decimal takes a value and a number of digits, as in decimal(price, 2)")
		}
		scale, err := digits(args[1])
		if err != nil {
			return nil, err
		}
		switch x := args[0]; {
		case x.Kind == String && needsWide(x, scale):
			n := call(formWideText, Decimal, scale, x, args[1])
			n.Type = plan.WideDecimal(scale)
			return n, nil
		case x.Kind == String:
			return call(formDecimalText, Decimal, scale, x, args[1]), nil
		case x.Kind == Float && needsWide(x, scale):
			return call(formWide, Decimal, scale, x, args[1]), nil
		case x.Kind == Float:
			return call(formDecimal, Decimal, scale, x, args[1]), nil
		case x.Kind == Int || x.Kind == Decimal:
			return rounded(call, toDecimal(x), scale), nil
		}
		return nil, fmt.Errorf("decimal takes a number or a text, not a %s", args[0].Kind)
	}
	if name == "tryDecimal" {
		if len(args) != 2 || args[0].Kind != String {
			return nil, fmt.Errorf("tryDecimal takes a text and a number of digits, as in tryDecimal(price, 2)")
		}
		scale, err := digits(args[1])
		if err != nil {
			return nil, err
		}
		if scale > plan.MaxDigits {
			return call(formTryWide, Decimal, scale, args...), nil
		}
		return call(formTryDecimal, Decimal, scale, args...), nil
	}
	if len(args) == 0 || args[0].Kind != Decimal && (len(args) < 2 || args[1].Kind != Decimal) {
		return nil, nil
	}
	switch {
	case name == "string" && len(args) == 1:
		return call(formFormat, String, 0, args[0], number(args[0].Scale)), nil
	case name == "int" && len(args) == 1:
		n := call(formWhole, Int, 0, args[0], number(args[0].Scale))
		n.fails = args[0].wide()
		return n, nil
	case name == "round" && len(args) <= 2:
		scale := 0
		if len(args) == 2 {
			var err error
			if scale, err = digits(args[1]); err != nil {
				return nil, err
			}
		}
		return rounded(call, args[0], scale), nil
	case (name == "min" || name == "max") && len(args) == 2:
		l, r := unify(args[0], args[1])
		if l.Kind == Decimal {
			return call(intForm(name), Decimal, l.Scale, l, r), nil
		}
	case name == "abs" && len(args) == 1:
		return call(intForm(name), Decimal, args[0].Scale, args[0]), nil
	case name == "sign" && len(args) == 1:
		return call(intForm(name), Int, 0, args[0]), nil
	}
	return nil, nil
}

// needsWide reports whether the function decimal makes a wide one: for many digits behind the point, or of a long number in
// quotes, which is how an expression writes one.
func needsWide(x *Node, scale int) bool {
	if scale > plan.MaxDigits || x.Op != OpConst {
		return scale > plan.MaxDigits
	}
	n, err := text.WideDecimal([]byte(x.Text), scale)
	return err == nil && !n.Fits(plan.MaxDigits)
}

// rounded gives a decimal that many digits behind the point.
func rounded(call func(*Form, Kind, int, ...*Node) *Node, n *Node, scale int) *Node {
	if n.Scale <= scale {
		return rescale(n, scale)
	}
	return call(formRound, Decimal, scale, n, number(n.Scale-scale))
}

// intForm is the form of a function that takes integers.
func intForm(name string) *Form {
	for i := range functions {
		if functions[i].Name() != name {
			continue
		}
		for k := range functions[i].Forms {
			if f := &functions[i].Forms[k]; f.Signature().Args[0] == Int {
				return f
			}
		}
	}
	panic("no form of " + name + " takes integers")
}
