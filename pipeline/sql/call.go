package sql

import (
	"errors"
	"slices"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/logical"
)

// call returns a call of a function or an operator of package registry.
func call(at offset, name string, args ...*logical.Expr) *logical.Expr {
	return callAs(at, name, types.Null, args...)
}

// callAs is like call, for a function that must be told its result.
func callAs(at offset, name string, result types.Type, args ...*logical.Expr) *logical.Expr {
	c, args := resolve(name, result, args)
	switch {
	case c != nil:
	case name == registry.Cast:
		fail(at, seeTypes, "%s cannot be converted to %s", typeName(args[0].Type), typeName(result))
	default:
		mismatch(at, describeFunction(name), args...)
	}
	s := newCall(at, c, args)
	if result != types.Null && result != registry.ExactOfBody {
		s.Type = result
	}
	return s
}

func describeFunction(name string) string {
	name = strings.TrimPrefix(strings.TrimPrefix(name, registry.OnJSON), "$")
	if types.QuoteName(name) == name {
		return "function " + name
	}
	return "operator " + name
}

// resolve returns the overload for some arguments, or nil, and the arguments in the form that it needs.
func resolve(name string, result types.Type, args []*logical.Expr) (*registry.Call, []*logical.Expr) {
	c, ok := registry.Resolve(name, slicesx.Map(args, argumentType), logical.VisibleType(result))
	if !ok || c.Body == "" && name != registry.Cast && slices.ContainsFunc(args, hidesOrder) {
		if parsed := slicesx.Map(args, withLogicalType); !slices.Equal(parsed, args) {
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
func argumentType(s *logical.Expr) types.Type {
	if s.Op == logical.OpText && s.CastTo == types.Null || isTextParam(s) {
		return types.Literal
	}
	return logical.VisibleType(s.Type)
}

// kernelArgument prepares an argument that the engine casts to its parameter.
func kernelArgument(s *logical.Expr, param types.Type) *logical.Expr {
	switch {
	case s.Op == logical.OpText && param == types.Interval:
		return intervalOfText(s.Literal, s.At)
	case s.Op == logical.OpText:
		parseLiteral(s, param)
	}
	return asWritten(s)
}

// bodyArgument converts an argument, unless the engine's operations accept it as it is.
func bodyArgument(s *logical.Expr, param types.Type) *logical.Expr {
	switch {
	case s.Type == types.Null && param == types.Int64, s.Type.IsNumber() && param == types.Float64:
		return s
	case s.Type != types.Null && expr.KindFor(s.Type) == expr.KindFor(param) && (param != types.Binary || s.Type == param):
		return s
	}
	return cast(s.At, s, param)
}

// infallible records that a new call fails only if an argument does, because the binder knows their values.
func infallible(s *logical.Expr) *logical.Expr {
	s.CanFail = slices.ContainsFunc(s.Args, func(a *logical.Expr) bool { return a.CanFail })
	return s
}

func mismatch(at offset, what string, args ...*logical.Expr) {
	hint := "convert a value with CAST"
	for _, a := range args {
		switch {
		case nativeName(a.Type) != "":
			hint = nativeHint(a.Type)
		case a.Type == types.UUID:
			hint = "convert a value with CAST, as in x::uuid or x::text"
		case a.Type == types.JSON:
			hint = "convert JSON with CAST, as in x::bigint, or x::bigint[] for an array"
		case a.Type.Contains(types.StructKind):
			hint = "select a member, or build structs with the same members and types, as in struct_pack(a := s.a::text, b := NULL::bigint)"
		}
	}
	if name, ok := strings.CutPrefix(what, "function "); ok && registry.Has(name) {
		hint += "; the forms are " + strings.Join(registry.Signatures(name), ", ")
	}
	if len(args) == 0 {
		fail(at, seeFunctions, "%s needs arguments", what)
	}
	names := slicesx.Map(args, func(a *logical.Expr) string { return typeName(a.Type) })
	fail(at, hint, "%s is not defined for %s", what, strings.Join(names, " and "))
}

func newCall(at offset, c *registry.Call, args []*logical.Expr) *logical.Expr {
	if c.Body == "" && c.Result.IsNested() && !logical.IsStorable(c.Result) {
		refuse(at, "name all members, and use scalars as the keys of a map", "type %.100s", c.Result)
	}
	s, err := logical.NewCall(at, c, args)
	if invalid, ok := errors.AsType[expr.ValueError](err); ok && strings.HasPrefix(c.Name, "$") { // The query does not have this name.
		fail(at, seeFunctions, "%v", invalid)
	} else if ok {
		fail(at, seeFunctions, "%s: %v", describeFunction(c.Name), invalid)
	}
	if err != nil {
		mismatch(at, describeFunction(c.Name), args...)
	}
	return s
}
