package sql

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/registry"
)

// templateOr binds an operation by its template if it has one for the arguments. Such a plan runs on release 0.4, and
// checkpoints find their state by the template's text. Otherwise it calls typed, which returns nil if the registry does
// not have the operation either.
func templateOr(args []*scalar, template, typed func() *scalar) *scalar {
	if needRegistry(args) {
		return typed()
	}
	var s *scalar
	refusal := attempt(func() { s = template() })
	if refusal == nil {
		return s
	}
	if s := typed(); s != nil {
		return s
	}
	panic(bailout{refusal})
}

func needRegistry(args []*scalar) bool {
	return slices.ContainsFunc(args, func(s *scalar) bool { return s.typ.needsRegistry() })
}

// genericOperations lists the templates that only cast, compare or select their arguments, and so work for any type.
var genericOperations = strings.Fields("coalesce if try nullif concat concat_ws extract list_extract struct_extract || = <> < <= > >=")

// operation binds a function or an operator.
func operation(at offset, name string, args []*scalar, template func(args []*scalar) *scalar) *scalar {
	if s := templateOr(args, func() *scalar { return template(args) }, func() *scalar { return tryTyped(at, name, types.Null, args...) }); s != nil {
		return s
	}
	if slices.Contains(genericOperations, name) {
		return template(args)
	}
	labels := mapAll(args, enumAsText)
	if needRegistry(labels) {
		mismatch(at, name, args...)
	}
	return template(labels)
}

func enumAsText(s *scalar) *scalar {
	if s.typ.logical.Kind == types.EnumKind {
		return cast(s.at, s, textType)
	}
	return s
}

// typed calls a function of the registry.
func typed(at offset, name string, args ...*scalar) *scalar {
	return typedAs(at, name, types.Null, args...)
}

// typedAs is like typed, for a function that must be told its result.
func typedAs(at offset, name string, result types.Type, args ...*scalar) *scalar {
	s := tryTyped(at, name, result, args...)
	switch {
	case s != nil:
	case name == registry.Cast:
		fail(at, seeTypes, "%s cannot be converted to %s", args[0].typ, result)
	default:
		mismatch(at, strings.TrimPrefix(name, "$"), args...)
	}
	return s
}

// tryTyped is like typedAs, but returns nil if no overload fits.
func tryTyped(at offset, name string, result types.Type, args ...*scalar) *scalar {
	args = mapAll(args, writtenInterval)
	if slices.ContainsFunc(args, func(s *scalar) bool { return !isKnownTo(name, s.typ) }) {
		return nil
	}
	argTypes := mapAll(args, (*scalar).logicalType)
	o, ok := registry.Resolve(name, argTypes, result)
	if !ok {
		return nil
	}
	parts := []string{quoted(name), quoted(o.Result.String())}
	for i, arg := range args {
		if o.Params[i] == types.Interval && name != registry.Cast && (isTextParam(arg) || arg.op == opText && isBareNumber(arg.literal)) {
			return nil // It would count seconds.
		}
		if arg.op == opText {
			checkLiteral(arg, o.Params[i])
		}
		parts = append(parts, quoted(argTypes[i].String()), placeholders(i, 1))
	}
	typ := valueTypeOf(o.Result)
	if o.Result.IsNested() && len(shapeOf(typ.carrier()).Of) == 0 {
		refuse(at, "name all members, and use scalars as the keys of a map", "type %.100s", o.Result)
	}
	s := call(at, name, expr.TypedCall+"("+strings.Join(parts, ", ")+")", args...)
	s.function = name
	return s.as(typ)
}

// isKnownTo reports whether a value has all the information that a function of the registry needs.
func isKnownTo(function string, t valueType) bool {
	if t == intervalType { // A duration does not keep days and hours apart.
		return function != "day" && function != "hour" && function != "date_trunc"
	}
	return t.native == "" && !t.hidesNative || t == binaryType || function == registry.Cast
}

// writtenInterval gives a duration the days and hours with which it was written.
func writtenInterval(s *scalar) *scalar {
	if s.asWritten == nil {
		return s
	}
	return s.asWritten()
}

func checkLiteral(s *scalar, t types.Type) {
	_, err := t.Parse(s.literal)
	switch {
	case err == nil:
	case t == types.Date || t.Kind == types.TimestampKind:
		fail(s.at, timeHint, "%q is not a valid %s", s.literal, valueTypeOf(t))
	case t == types.Interval:
		fail(s.at, intervalHint, "%q is not a valid interval", s.literal)
	default:
		fail(s.at, seeTypes, "%v", err)
	}
}

const timeHint = "write a date as 2024-05-31, and a timestamp as 2024-05-31 18:05:00"

func typedCast(at offset, s *scalar, to types.Type) *scalar {
	if to.IsNested() && (s.typ.native == "array" || s.typ.native == "record") {
		s = cast(at, s, jsonType)
	}
	return typedAs(at, registry.Cast, to, unpadded(s))
}

// partOf selects a member or an element by a template, because the text of a nested value holds its parts as they are.
func partOf(whole *scalar, typ types.Type, template func(carrier *scalar) *scalar) *scalar {
	s := template(whole.as(whole.typ.carrier()))
	if t := valueTypeOf(typ); t.needsRegistry() {
		return s.described(t)
	}
	return s
}
