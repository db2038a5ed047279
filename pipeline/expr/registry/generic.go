package registry

import (
	"slices"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/stored"
)

// Functions that the binder calls for SQL's own syntax.
const (
	Cast    = "$cast"
	SortKey = "$sort_key" // gives binary values that are equal and ordered as the arguments are
	Pack    = "$pack"     // makes a struct of its arguments
	// Encode gives the JSON text that a list holds for a value. Decode is its inverse, for each text of a list.
	Encode    = "$encode"
	Decode    = "$decode"
	EqualsAny = "$equals_any"
	// These take an interval apart, and put it together, so that an aggregate can sum its fields.
	Months   = "$months"
	Days     = "$days"
	Micros   = "$micros"
	Interval = "$interval"
)

func candidates(name string, result types.Type) []Overload {
	switch {
	case name == Cast:
		return []Overload{takes(result).returns(result, firstArgument)}
	case name == Pack && result.Kind == types.StructKind:
		var params []types.Type
		for _, m := range result.Parts {
			params = append(params, m.Type)
		}
		return []Overload{takes(params...).orNull().returns(result, allArguments)}
	case name == Decode && result.Kind == types.ListKind:
		return []Overload{takes(types.List(types.Text)).returns(result, decodeEach)}
	}
	return functions()[name]
}

func allArguments(a *Args) (types.Value, error) { return a.Values, nil }

func decodeEach(a *Args) (types.Value, error) {
	return types.MapValues(a.list(0), func(text types.Value) (types.Value, error) {
		if text == nil {
			return nil, nil
		}
		return a.Result.Element().ParseJSON(text.(string), stored.Parse)
	})
}

func addGeneric(t table) {
	t.add(SortKey, takes(anyT).returns(types.Binary, func(a *Args) (types.Value, error) {
		return a.Params[0].AppendKey(nil, a.Values[0]), nil
	}))
	t.add(Encode, takes(anyT).returns(types.Text, func(a *Args) (types.Value, error) {
		return string(a.Params[0].AppendJSON(nil, a.Values[0], stored.Format)), nil
	}))
	t.add(EqualsAny, takes(types.List(anyT), anyT).orNull().comparing().returns(types.Boolean, equalsAny))
	t.add(Months, unary(func(s types.Span) int64 { return int64(s.Months) }))
	t.add(Days, unary(func(s types.Span) int64 { return int64(s.Days) }))
	t.add(Micros, unary(func(s types.Span) int64 { return s.Micros }))
	t.add(Interval, takes(types.Int64, types.Int64, types.Int64).returns(types.Interval, func(a *Args) (types.Value, error) {
		return types.NewSpan(a.int(0), a.int(1), a.int(2))
	}))
	t.add("greatest", takes(anyT, anyT).orMore().orNull().comparing().returns(anyT, func(a *Args) (types.Value, error) {
		return extreme(a.Result, a.Values, 1), nil
	}))
	t.add("least", takes(anyT, anyT).orMore().orNull().comparing().returns(anyT, func(a *Args) (types.Value, error) {
		return extreme(a.Result, a.Values, -1), nil
	}))
	t.add("typeof", takes(anyValue).orNull().returns(types.Text, func(a *Args) (types.Value, error) { return a.Params[0].String(), nil }))
	t.add("num_nonnulls", takes(anyValue, anyValue).orMore().orNull().returns(types.Int64, func(a *Args) (types.Value, error) {
		return int64(len(withoutNulls(a.Values))), nil
	}))
	t.add("num_nulls", takes(anyValue, anyValue).orMore().orNull().returns(types.Int64, func(a *Args) (types.Value, error) {
		return int64(len(a.Values) - len(withoutNulls(a.Values))), nil
	}))
}

// equalsAny is null if a null might be the match.
func equalsAny(a *Args) (types.Value, error) {
	list, sought := a.list(0), a.Values[1]
	if sought != nil && position(a) > 0 {
		return true, nil
	}
	if a.Values[0] == nil || len(list) > 0 && sought == nil || slices.ContainsFunc(list, isNull) {
		return nil, nil
	}
	return false, nil
}

// extreme returns the greatest value that is not null, or the least if sign is -1.
func extreme(t types.Type, values []types.Value, sign int) (best types.Value) {
	for _, v := range values {
		if v != nil && (best == nil || sign*t.Compare(v, best) > 0) {
			best = v
		}
	}
	return best
}
