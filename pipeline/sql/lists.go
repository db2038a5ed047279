package sql

import (
	"slices"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/logical"
)

// Package registry defines the functions of lists and maps for every type. This file computes some of them on the JSON text,
// without decoding it, for the types where that has the same result.

// comparesAsJSON reports whether the engine can compare elements of a type. Equal timestamps, intervals and nested values can
// have different texts.
func comparesAsJSON(t types.Type) bool {
	return t.IsNumber() || t == types.Boolean || t == types.Date || t == types.Text || slices.Contains([]string{"binary", "enum", "uuid"}, nativeName(t))
}

// onJSONText returns the call of a function of a list or a map, or nil if it needs the registry.
func onJSONText(at offset, name string, args []*logical.Expr) *logical.Expr {
	if len(args) == 0 || !args[0].Type.IsNested() {
		return nil
	}
	whole, element := args[0].Type, logical.ElementOf(args[0].Type)
	switch n := len(args); {
	case name == "map_keys" && n == 1 && whole.Kind == types.MapKind && logical.PartType(whole, 0) == types.Text:
		return call(at, "json_keys", args...)
	case name == "map_values" && n == 1 && whole.Kind == types.MapKind:
		return fromJSON(callAs(at, "$map_values", types.JSON, args...), logical.ListOf(element))
	case whole.Kind != types.ListKind:
		return nil
	case name == "array_length" && n == 2 && args[1].Literal == "1":
		return call(at, name, args[0])
	case name == "list_slice" && n == 3 && logical.IsInteger(logical.OrInt(args[1].Type)) && logical.IsInteger(logical.OrInt(args[2].Type)):
		return fromJSON(callAs(at, "$list_slice", types.JSON, args...), whole)
	case name == "list_append" && n == 2:
		return onJSONText(at, "list_concat", []*logical.Expr{args[0], makeList(at, []*logical.Expr{adapt(args[1], null(element, at))}, types.Null)})
	case name == "list_concat":
		lists, typ := unify(at, name, args...)
		return fromJSON(callAs(at, "$list_concat", types.JSON, lists...), typ)
	case name == "array_to_string" && n == 2 && logical.IsText(args[1].Type) && (logical.IsText(element) || logical.IsInteger(element) || element == types.Boolean || element == types.Binary):
		return callAs(at, "$list_join", types.Text, args...)
	}
	s := overElements(at, name, args)
	if s != nil && element == types.Float32 && (len(args) == 2 || s.Type == types.Float64) {
		return call(at, name, args...)
	}
	return s
}

// overElements is like onJSONText, for the functions that compute with the elements of a list.
func overElements(at offset, name string, args []*logical.Expr) *logical.Expr {
	list, element := args[0], logical.ElementOf(args[0].Type)
	switch n := len(args); {
	case n == 2 && (name == "list_contains" || name == "contains"):
		return search(at, "$list_contains", types.Boolean, list, args[1])
	case n == 2 && name == "list_position":
		return search(at, "$list_position", types.Int64, list, args[1])
	case n == 2 && name == registry.EqualsAny:
		return search(at, "$equals_any", types.Boolean, list, args[1])
	case !comparesAsJSON(element) || element.IsBig() || element.Kind == types.EnumKind:
	case n == 2 && (name == "list_has_any" || name == "list_has_all") && args[1].Type.Kind == types.ListKind && areAlikeAsJSON(element, logical.ElementOf(args[1].Type)):
		return callAs(at, "$"+name, types.Boolean, args...)
	case n != 1:
	case name == "list_sort" || name == "list_distinct":
		return fromJSON(callAs(at, "$"+name, types.JSON, list, boolLiteral(element.IsNumber(), at)), list.Type)
	case name == "list_min":
		return subscript(at, overElements(at, "list_distinct", args), logical.IntLiteral(1, at))
	case name == "list_max":
		return subscript(at, overElements(at, "list_distinct", args), logical.IntLiteral(-1, at))
	case name == "list_sum" && logical.IsInteger(element):
		return callAs(at, "$list_int_sum", types.Int64, list)
	case (name == "list_sum" || name == "list_avg") && element.IsNumber():
		return callAs(at, "$"+name, types.Float64, list)
	}
	return nil
}

func areAlikeAsJSON(a, b types.Type) bool {
	return a == b || logical.IsInteger(a) && logical.IsInteger(b)
}

// search looks for a value in a list.
func search(at offset, function string, result types.Type, list, value *logical.Expr) *logical.Expr {
	element := logical.ElementOf(list.Type)
	value = adapt(value, null(element, at))
	if typ, ok := commonType(element, value.Type); !ok || !comparesAsJSON(typ) {
		return nil
	}
	return callAs(at, function, result, list, toJSON(value))
}
