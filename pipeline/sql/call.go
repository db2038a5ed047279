package sql

import (
	"errors"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/vector"
)

// call returns a call of a function or an operator of package registry.
func call(at offset, name string, args ...*scalar) *scalar {
	return callAs(at, name, types.Null, args...)
}

// callAs is like call, for a function that must be told its result.
func callAs(at offset, name string, result types.Type, args ...*scalar) *scalar {
	c, args := resolve(name, result, args)
	switch {
	case c != nil:
	case name == registry.Cast:
		fail(at, seeTypes, "%s cannot be converted to %s", typeName(args[0].typ), typeName(result))
	default:
		mismatch(at, describeFunction(name), args...)
	}
	s := newCall(at, c, args)
	if result != types.Null && result != registry.ExactOfBody {
		s.typ = result
	}
	return s
}

func describeFunction(name string) string {
	name = strings.TrimPrefix(name, "$")
	if types.QuoteName(name) == name {
		return "function " + name
	}
	return "operator " + name
}

// resolve returns the overload for some arguments, or nil, and the arguments in the form that it needs.
func resolve(name string, result types.Type, args []*scalar) (*registry.Call, []*scalar) {
	c, ok := registry.Resolve(name, mapAll(args, argumentType), visibleType(result))
	if !ok || c.Body == "" && name != registry.Cast && slices.ContainsFunc(args, hidesOrder) {
		if parsed := mapAll(args, withLogicalType); !slices.Equal(parsed, args) {
			return resolve(name, result, parsed)
		}
		return nil, args
	}
	converted := slices.Clone(args)
	for i, a := range args {
		switch {
		case c.Body == "":
			converted[i] = kernelArgument(a, c.Params[i])
		case name != registry.Convert:
			converted[i] = bodyArgument(a, c.Params[i])
		}
	}
	if !slices.Equal(converted, args) {
		return resolve(name, result, converted)
	}
	return c, args
}

// argumentType leaves the type of a string literal open.
func argumentType(s *scalar) types.Type {
	if s.op == opText && s.precise == types.Null || isTextParam(s) {
		return types.Literal
	}
	return visibleType(s.typ)
}

// kernelArgument prepares an argument that the engine casts to its parameter.
func kernelArgument(s *scalar, param types.Type) *scalar {
	switch {
	case s.op == opText && param == types.Interval:
		return intervalOfText(s.literal, s.at)
	case s.op == opText:
		parseLiteral(s, param)
	}
	return asWritten(s)
}

// bodyArgument converts an argument, unless the engine's operations accept it as it is.
func bodyArgument(s *scalar, param types.Type) *scalar {
	switch {
	case s.typ == types.Null && param == types.Int64, s.typ.IsNumber() && param == types.Float64:
		return s
	case s.typ != types.Null && expr.KindFor(s.typ) == expr.KindFor(param) && (param != types.Binary || s.typ == param):
		return s
	}
	return cast(s.at, s, param)
}

// newCall takes the properties of a call from the node that the engine will build for it.
func newCall(at offset, c *registry.Call, args []*scalar) *scalar {
	if c.Body == "" && c.Result.IsNested() && !isStorable(c.Result) {
		refuse(at, "name all members, and use scalars as the keys of a map", "type %.100s", c.Result)
	}
	n, err := expr.NewCall(c, mapAll(args, standIn))
	if invalid, ok := errors.AsType[expr.ValueError](err); ok {
		fail(at, seeFunctions, "%s: %v", describeFunction(c.Name), invalid)
	}
	if err != nil {
		mismatch(at, describeFunction(c.Name), args...)
	}
	s := &scalar{call: c, typ: c.Result, planType: n.PlanType(), at: at}
	if n.HasDecimalProduct() {
		s.planType = plan.WideDecimal(n.Scale)
	}
	if c.Result == registry.ExactOfBody || c.Result == types.Float64 && n.Kind == expr.Decimal { // The engine takes 1e3 for a decimal next to one.
		s.typ = exactResult(s.planType, args)
	}
	s.returnsNull = expr.PropagateNulls(n).Nullable
	s.canFail = n.FailsOnValues() && !c.Infallible || c.Volatile // Moving or copying a volatile call would change the result too.
	s.setArgs(args)
	s.canFail = s.canFail && !s.constant // It would fail for every row, so moving it rejects no other rows.
	return s
}

func exactResult(planType string, args []*scalar) types.Type {
	scale, _ := plan.Scale(planType)
	if scale == 0 && !slices.ContainsFunc(args, func(a *scalar) bool { return a.typ.Kind != types.IntegerKind }) {
		return types.Int(128)
	}
	return types.Decimal(types.MaxDigits, scale)
}

// standIn returns the node of a literal, which some operations require, and a field for any other argument.
func standIn(s *scalar) *expr.Node {
	if s.spelling == "" || s.op == opParam {
		return expr.NodeFor(expr.OpField, planTypeOf(s))
	}
	n, err := expr.Parse(s.spelling, nil, nil)
	if err != nil {
		fail(s.at, seeTypes, "%v", err)
	}
	return n
}

func planTypeOf(s *scalar) string {
	if s.planType != "" {
		return s.planType
	}
	return carrierOf(s.typ).planType
}

// infallible records that a new call fails only if an argument does, because the binder knows their values.
func infallible(s *scalar) *scalar {
	s.canFail = slices.ContainsFunc(s.args, func(a *scalar) bool { return a.canFail })
	return s
}

func mismatch(at offset, what string, args ...*scalar) {
	hint := "convert a value with CAST"
	for _, a := range args {
		switch {
		case nativeName(a.typ) != "":
			hint = nativeHint(a.typ)
		case a.typ == types.JSON:
			hint = "convert JSON with CAST, as in x::bigint, or x::bigint[] for an array"
		case a.typ.Contains(types.StructKind):
			hint = "select a member, or build structs with the same members and types, as in struct_pack(a := s.a::text, b := NULL::bigint)"
		}
	}
	if name, ok := strings.CutPrefix(what, "function "); ok && registry.Has(name) {
		hint += "; the forms are " + strings.Join(registry.Signatures(name), ", ")
	}
	if len(args) == 0 {
		fail(at, seeFunctions, "%s needs arguments", what)
	}
	names := mapAll(args, func(a *scalar) string { return typeName(a.typ) })
	fail(at, hint, "%s is not defined for %s", what, strings.Join(names, " and "))
}

func isKnownValue(s *scalar) bool {
	return s.constant && s.size <= maxParts && !s.contains(func(part *scalar) bool { return part.op == opParam })
}

// evaluateWord returns the value of a constant, if the engine holds that in one word and it does not depend on a parameter.
func evaluateWord(s *scalar) (_ int64, ok bool) {
	if !isKnownValue(s) {
		return 0, false
	}
	var scope eval.Scope
	v := new(eval.Compiler).Value(constantNode(s), false)(&scope, scope.Begin(&vector.Batch{Len: 1}))
	return v.N[0], scope.Errors() == nil && v.High(0) == 0
}

func constantNode(s *scalar) *expr.Node {
	if s.call == nil {
		return standIn(s)
	}
	n, err := expr.NewCall(s.call, mapAll(s.args, constantNode))
	if err != nil {
		fail(s.at, seeFunctions, "%v", err)
	}
	return n
}
