package registry

import (
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/stored"
)

// Functions that the binder calls for SQL's own syntax.
const (
	Cast       = "$cast"
	Convert    = "$convert"    // like Cast, but exists only where the engine has the conversion, and checks no range
	Difference = "$difference" // gives the interval between two timestamps
	SortKey    = "$sort_key"   // gives binary values that are equal and ordered as the arguments are
	// Encode gives the JSON text that a list holds for a value. Decode is its inverse, for each text of a list.
	Encode    = "$encode"
	Decode    = "$decode"
	EqualsAny = "$any"
	// Sortable gives a text that has the order of its argument, and from which FromSortable restores it.
	Sortable       = "$sortable"
	FromSortable   = "$from_sortable"
	TryCast        = "$try_cast"        // makes each part that cannot be converted null
	PartIndex      = "$part_index"      // finds the part of a date that its first argument names among the others
	SimilarPattern = "$similar_pattern" // translates a pattern of PostgreSQL's SIMILAR TO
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
	case name == TryCast:
		return []Overload{takes(anyValue).infallible().returns(result, func(a *Args) (types.Value, error) { return types.TryCast(a.Values[0], a.Params[0], result), nil })}
	case name == FromSortable:
		return []Overload{takes(types.Text).returns(result, fromSortable)}
	case name == Convert:
		o := takes(result).inlines(result, "")
		o.bodyFor = func(args []types.Type) Body { return conversionBody(args[0], result) }
		return []Overload{o}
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
	t.add(Sortable, takes(anyT).returns(types.Text, func(a *Args) (types.Value, error) {
		return fmt.Sprintf("%x %s", a.Params[0].AppendKey(nil, a.Values[0]), a.Params[0].AppendJSON(nil, a.Values[0], stored.Format)), nil
	}))
	t.add(EqualsAny, takes(types.List(anyT), anyT).orNull().comparing().returns(types.Boolean, equalsAny))
	t.add(Difference, checkedBinary(difference))
	t.add("$elapsed", unary(types.Elapsed))
	t.add("normalized_interval", checkedUnary(func(s types.Span) (types.Span, error) {
		days := int64(s.Days) + s.Micros/types.Day
		return types.NewSpan(int64(s.Months)+days/types.DaysPerMonth, days%types.DaysPerMonth, s.Micros%types.Day)
	}))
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
	t.add("num_nonnulls", takes(anyValue, anyValue).orMore().orNull().returns(types.Int64, func(a *Args) (types.Value, error) {
		return int64(len(withoutNulls(a.Values))), nil
	}))
	t.add("num_nulls", takes(anyValue, anyValue).orMore().orNull().returns(types.Int64, func(a *Args) (types.Value, error) {
		return int64(len(a.Values) - len(withoutNulls(a.Values))), nil
	}))
}

func fromSortable(a *Args) (types.Value, error) {
	_, text, _ := strings.Cut(a.text(0), " ")
	return a.Result.ParseJSON(text, stored.Parse)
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
