package registry

import (
	"math"
	"slices"

	"github.com/runink/runink/internal/types"
)

// Type variables. Within one call, a variable stands for the common type of the arguments in its places.
var (
	anyT       = types.Type{Kind: types.VariableKind, Bits: 0}
	anyU       = types.Type{Kind: types.VariableKind, Bits: 1}
	anyValue   = types.Type{Kind: types.VariableKind, Bits: 2} // the exception: each argument keeps its own type
	anyTime    = types.Type{Kind: types.VariableKind, Bits: 3} // a timestamp
	anyInteger = types.Type{Kind: types.VariableKind, Bits: 4}
	anyNumber  = types.Type{Kind: types.VariableKind, Bits: 5}
	anyExact   = types.Type{Kind: types.VariableKind, Bits: 6} // like anyValue, for an integer or a decimal
	anyDecimal = types.Type{Kind: types.VariableKind, Bits: 7} // the same, for a decimal or an integer of 128 bits
	given      = types.Type{Kind: types.VariableKind, Bits: 8} // the result that the caller of Resolve asks for

	wideNumber = types.Type{Kind: types.VariableKind, Bits: 10} // the widest type of the kind and scale of anyNumber

	// ExactOfBody is a result whose scale and digits follow from the arithmetic in the body.
	ExactOfBody = types.Type{Kind: types.VariableKind, Bits: 9}
)

// Resolve returns the overload that needs the fewest conversions, with a concrete parameter for each argument. Among
// equals, the first wins. result matters only for the functions whose arguments do not determine it, such as Cast.
func Resolve(name string, args []types.Type, result types.Type) (_ *Call, found bool) {
	best := &Call{Name: name, Args: args}
	lowest := math.MaxInt
	for _, declared := range candidates(name, result) {
		o, ok := declared.instantiate(args)
		if !ok {
			continue
		}
		cost, ok := o.cost(args)
		if name == Cast || name == Convert {
			ok = types.Cast(args[0], result) != nil
		}
		if slices.Contains(declared.Params, anyExact) && len(args) > 1 {
			cost += costOtherKind + costWiden // more than widening two integers
		}
		if ok && cost < lowest {
			best.Overload, lowest = o, cost
		}
	}
	if best.bodyFor != nil {
		best.Body = best.bodyFor(args)
	}
	if best.Result == given {
		best.Result = result.Concrete()
	}
	return best, best.Apply != nil || best.Body != ""
}

func keepsOwnType(param, arg types.Type) bool {
	return param == anyValue || param == anyExact && arg.IsExact() || param == anyDecimal && IsHeldAsDecimal(arg)
}

// IsHeldAsDecimal reports whether bodies compute with a type as with a decimal.
func IsHeldAsDecimal(t types.Type) bool { return t.Kind == types.DecimalKind || t == types.Int(128) }

func (o Overload) instantiate(args []types.Type) (Overload, bool) {
	if len(args) != len(o.Params) && (!o.isVariadic || len(args) < len(o.Params)-1) {
		return o, false
	}
	b := bindings{anyT: types.Null, anyU: types.Null, anyTime: types.Timestamp, anyInteger: types.Null, anyNumber: types.Null}
	params := make([]types.Type, len(args))
	for i, arg := range args {
		params[i] = o.Params[min(i, len(o.Params)-1)]
		if keepsOwnType(params[i], arg) {
			params[i] = arg
		}
		if params[i] == anyExact || params[i] == anyDecimal || !b.bind(params[i], arg) || o.compares && arg.Contains(types.JSONKind) {
			return o, false
		}
	}
	for i := range params {
		params[i] = b.replace(params[i]).Concrete()
	}
	b[wideNumber] = widest(b[anyNumber])
	o.Params = params
	o.Result = b.replace(o.Result).Concrete()
	return o, b[anyInteger].Concrete().Kind == types.IntegerKind && b[anyNumber].Concrete().IsNumber()
}

// bindings holds the types that variables stand for.
type bindings map[types.Type]types.Type

func (b bindings) bind(param, arg types.Type) (ok bool) {
	if param.Kind == types.VariableKind {
		b[param], ok = types.Common(b[param], arg)
		return ok
	}
	if !param.Contains(types.VariableKind) || param.Kind != arg.Kind {
		return true
	}
	parts := arg.Members()
	for i, p := range param.Parts {
		if i >= len(parts) || !b.bind(p.Type, parts[i].Type) {
			return false
		}
	}
	return true
}

func (b bindings) replace(t types.Type) types.Type {
	if bound, ok := b[t]; ok {
		return bound
	}
	return t.MapParts(b.replace)
}

// The costs of implicit casts.
const (
	costNone = iota
	costWiden
	costOtherKind
	costParse
	costNarrow = 100
)

func (o Overload) cost(args []types.Type) (total int, ok bool) {
	for i, from := range args {
		to := o.Params[i]
		switch common, _ := types.Common(to, from); {
		case from == to, from == types.Null, from == types.Literal && to == types.Text:
			total += costNone
		case types.Cast(from, to) == nil:
			return 0, false
		case from == types.Literal && to.IsNested() && !slices.Contains(args, to): // Nothing gives the type of its parts.
			return 0, false
		case from == types.Literal && (to == types.Interval || to == types.Time) && !slices.ContainsFunc(args, isTemporal):
			return 0, false
		case from == types.Literal && to.Kind == types.IntegerKind: // It may have a fraction, which another overload keeps.
			total += costParse + costWiden
		case from == types.Literal, to == types.JSON && (from == types.Text || from.IsNested()):
			total += costParse
		case from == types.Int(128) && to.Kind == types.IntegerKind, from == types.Interval && to == types.Duration:
			total += costNarrow
		case from.Kind == to.Kind && (common == to || to.Kind == types.IntegerKind):
			total += costWiden
		case common == to:
			total += costOtherKind
		default:
			return 0, false
		}
	}
	return total, true
}

func isTemporal(t types.Type) bool {
	return t.Contains(types.DateKind, types.TimeKind, types.TimestampKind, types.IntervalKind, types.DurationKind)
}

func widest(number types.Type) types.Type {
	switch {
	case number.Kind == types.FloatKind:
		return types.Float64
	case number.Kind == types.DecimalKind:
		return types.Decimal(types.MaxDigits, int(number.Scale))
	case number.IsBig():
		return types.Int(128)
	}
	return types.Int64
}
