package expr

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/expr/ops"
)

// A decimal is computed as an unscaled integer, and its node records the scale (the number of decimal places). Once
// both operands have the same scale, addition and comparison are integer operations.

// power returns 10 to the power of digits, which must not exceed plan.MaxDigits.
func power(digits int) int64 {
	p := int64(1)
	for range digits {
		p *= 10
	}
	return p
}

// anyDecimal reports whether n is a decimal that satisfies match, or is a decimal computed from such a decimal.
func (n *Node) anyDecimal(match func(*Node) bool) bool {
	return n.Kind == Decimal && (match(n) || slices.ContainsFunc(n.Args, func(a *Node) bool { return a.anyDecimal(match) }))
}

// wide reports whether the node's values need a wide decimal.
func (n *Node) wide() bool {
	return n.anyDecimal(func(m *Node) bool { return m.Scale > plan.MaxDigits || plan.IsWide(m.Type) })
}

// HasDecimalProduct reports whether the node is a decimal that is computed from a product. A product can have as many
// digits as both factors together.
func (n *Node) HasDecimalProduct() bool {
	return n.anyDecimal(func(m *Node) bool { return m.Op == OpMul })
}

// toDecimal converts an integer or a numeric literal to a decimal. It returns other nodes unchanged.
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

// rescale increases the scale of a decimal.
func rescale(n *Node, scale int) *Node {
	if scale-n.Scale > plan.MaxDigits { // the factor must fit in an int64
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

// unify converts two numbers to the same kind, and two decimals to the same scale.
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

// product builds the product of two numbers, at least one of which is a decimal.
func product(l, r *Node) (*Node, error) {
	l, r = toDecimal(l), toDecimal(r)
	if l.Kind == Float || r.Kind == Float {
		return &Node{Op: OpMul, Kind: Float, Args: []*Node{toFloat(l), toFloat(r)}}, nil
	}
	if l.Scale+r.Scale > plan.WideDigits {
		return nil, fmt.Errorf("the product has %d decimal places, but the limit is %d; round one operand first", l.Scale+r.Scale, plan.WideDigits)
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

func intLiteral(v int) *Node { return &Node{Op: OpConst, Kind: Int, Int: int64(v)} }

// scaleArg returns the number of decimal places from a function argument, which must be a literal.
func scaleArg(n *Node) (int, error) {
	if n.Op != OpConst || n.Kind != Int || n.Int < 0 || n.Int > plan.WideDigits {
		return 0, fmt.Errorf("the number of decimal places must be a literal from 0 to %d", plan.WideDigits)
	}
	return int(n.Int), nil
}

// decimalCall type-checks the functions that accept or return decimals. It returns nil if the general rules apply to
// the call.
func decimalCall(name string, args []*Node) (*Node, error) {
	call := func(f *Form, kind types.Kind, scale int, args ...*Node) *Node {
		n := &Node{Op: OpCall, Name: name, Kind: kind, Scale: scale, Form: f, Args: args}
		sig := f.Signature()
		n.canFail, n.Nullable = sig.CanFail, sig.Nullable
		return n
	}
	if name == "decimal" {
		if len(args) != 2 {
			return nil, fmt.Errorf("decimal takes a value and a number of decimal places, as in decimal(price, 2)")
		}
		scale, err := scaleArg(args[1])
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
			return roundToScale(call, toDecimal(x), scale), nil
		}
		return nil, fmt.Errorf("decimal takes a number or a string, not %s", KindName(args[0].Kind))
	}
	if name == "tryDecimal" {
		if len(args) != 2 || args[0].Kind != String {
			return nil, fmt.Errorf("tryDecimal takes a string and a number of decimal places, as in tryDecimal(price, 2)")
		}
		scale, err := scaleArg(args[1])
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
		return call(formFormat, String, 0, args[0], intLiteral(args[0].Scale)), nil
	case name == "int" && len(args) == 1:
		n := call(formWhole, Int, 0, args[0], intLiteral(args[0].Scale))
		n.canFail = args[0].wide()
		return n, nil
	case name == "round" && len(args) <= 2:
		scale := 0
		if len(args) == 2 {
			var err error
			if scale, err = scaleArg(args[1]); err != nil {
				return nil, err
			}
		}
		return roundToScale(call, args[0], scale), nil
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

// needsWide reports whether decimal(x, scale) returns a wide decimal. That is the case if scale exceeds
// plan.MaxDigits, or if x is a string literal with more digits than that. Users write a wide decimal constant as a
// string, as in decimal("12345678901234567890", 0).
func needsWide(x *Node, scale int) bool {
	if scale > plan.MaxDigits || x.Op != OpConst {
		return scale > plan.MaxDigits
	}
	n, err := text.WideDecimal([]byte(x.Text), scale)
	return err == nil && !n.Fits(plan.MaxDigits)
}

// roundToScale converts a decimal to the given scale, rounding it if necessary.
func roundToScale(call func(*Form, types.Kind, int, ...*Node) *Node, n *Node, scale int) *Node {
	if n.Scale <= scale {
		return rescale(n, scale)
	}
	return call(formRound, Decimal, scale, n, intLiteral(n.Scale-scale))
}

// intForm returns the integer overload of the named function.
func intForm(name string) *Form {
	for i := range functions {
		if functions[i].Name() != name {
			continue
		}
		for k := range functions[i].Forms {
			if f := &functions[i].Forms[k]; f.Signature().Args[0].Kind == Int {
				return f
			}
		}
	}
	panic("no form of " + name + " takes integers")
}
