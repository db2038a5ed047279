package registry

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/ops"
)

func addLists(t table) {
	list := types.List(anyT)
	index := types.Int64
	t.add("list_value", takes(anyT).orMore().orNull().returns(list, allArguments))

	t.add("list_extract", takes(list, index).returns(anyT, func(a *Args) (types.Value, error) { return elementAt(a.list(0), a.int(1)), nil }))
	t.add("array_length", takes(list, index).returns(types.Int64, lengthOfDimension))
	t.add("$first_occurrences", takes(list).comparing().returns(list, firstOccurrences))
	t.add("list_first", takes(list).returns(anyT, func(a *Args) (types.Value, error) { return elementAt(a.list(0), 1), nil }))
	t.add("list_last", takes(list).returns(anyT, func(a *Args) (types.Value, error) { return elementAt(a.list(0), -1), nil }))
	t.add("list_slice", takes(list, index, index).returns(list, func(a *Args) (types.Value, error) { return slice(a.list(0), a.int(1), a.int(2)), nil }))
	t.add("array_pop_back", takes(list).returns(list, func(a *Args) (types.Value, error) { return slice(a.list(0), 1, -2), nil }))
	t.add("array_pop_front", takes(list).returns(list, func(a *Args) (types.Value, error) { return slice(a.list(0), 2, -1), nil }))
	t.add("list_select array_select", takes(list, types.List(index)).returns(list, bounded(selectElements)))
	t.add("list_where array_where", takes(list, types.List(types.Boolean)).returns(list, maskElements))

	t.add("list_contains contains", takes(list, anyT).comparing().returns(types.Boolean, func(a *Args) (types.Value, error) { return position(a) > 0, nil }))
	t.add("list_position list_indexof array_indexof", takes(list, anyT).orNull().comparing().returns(index, positionOrNull))
	t.add("list_has_any array_has_any &&", takes(list, list).comparing().returns(types.Boolean, func(a *Args) (types.Value, error) {
		return slices.Contains(areInFirst(a), true), nil
	}))
	hasAll := takes(list, list).comparing().returns(types.Boolean, func(a *Args) (types.Value, error) { return !slices.Contains(areInFirst(a), false), nil })
	t.add("list_has_all array_has_all @>", hasAll)
	t.add("<@", swapped(hasAll))

	concat := func(a *Args) (types.Value, error) { return flatten(a.Values), nil }
	t.add("+", takes(list, list).orMore().orNull().returns(list, concat))
	t.add("||", takes(list, list).returns(list, concat))
	t.add("list_concat list_cat concat", takes(list, list).orMore().orNull().returns(list, concat))
	t.add("flatten", takes(types.List(list)).returns(list, func(a *Args) (types.Value, error) { return flatten(a.list(0)), nil }))
	t.add("list_append array_push_back", takes(list, anyT).orNull().returns(list, func(a *Args) (types.Value, error) {
		return slices.Concat(a.list(0), a.Values[1:]), nil
	}))
	prepend := takes(anyT, list).orNull().returns(list, func(a *Args) (types.Value, error) { return slices.Concat(a.Values[:1], a.list(1)), nil })
	t.add("list_prepend array_prepend", prepend)
	t.add("array_push_front", swapped(prepend))
	t.add("array_remove", takes(list, anyT).orNull().comparing().returns(list, removeElements))
	t.add("list_resize array_resize", takes(list, index).orNull().returns(list, bounded(resize)), takes(list, index, anyT).orNull().returns(list, bounded(resize)))
	t.add("repeat", takes(list, index).returns(list, bounded(repeatList)))

	t.add("list_reverse array_reverse", takes(list).returns(list, reverse))
	for _, params := range [][]types.Type{{list}, {list, types.Text}, {list, types.Text, types.Text}} {
		t.add("list_sort array_sort", takes(params...).comparing().returns(list, sortList(1)))
		t.add("list_grade_up array_grade_up grade_up", takes(params...).comparing().returns(types.List(index), func(a *Args) (types.Value, error) { return grade(a, 1) }))
	}
	t.add("list_reverse_sort array_reverse_sort", takes(list).comparing().returns(list, sortList(-1)), takes(list, types.Text).comparing().returns(list, sortList(-1)))
	t.add("list_distinct array_distinct", takes(list).comparing().returns(list, func(a *Args) (types.Value, error) { return distinct(a), nil }))
	t.add("list_unique array_unique", takes(list).comparing().returns(types.Int64, func(a *Args) (types.Value, error) { return int64(len(distinct(a))), nil }))
	t.add("list_intersect array_intersect", takes(list, list).orNull().comparing().returns(list, intersect))
	t.add("array_to_string", takes(list, types.Text).returns(types.Text, joinElements))
}

func isNull(v types.Value) bool { return v == nil }

func withoutNulls(list []types.Value) []types.Value {
	return slicesx.Without(list, isNull)
}

// slice counts from 1, or back from -1, and includes both ends.
func slice[T any](list []T, from, to int64) []T {
	n := int64(len(list))
	if from < 0 {
		from += n + 1
	}
	if to < 0 {
		to += n + 1
	}
	start := min(max(from, 1)-1, n)
	return list[start:min(max(to, start), n)]
}

func elementAt(list []types.Value, i int64) types.Value {
	if one := slice(list, i, i); len(one) == 1 {
		return one[0]
	}
	return nil
}

var errNullElement = errors.New("the list must not have a null element")

func selectElements(a *Args) (types.Value, error) {
	return types.MapValues(a.list(1), func(i types.Value) (types.Value, error) {
		if i == nil {
			return nil, errNullElement
		}
		return elementAt(a.list(0), max(i.(int64), 0)), nil
	})
}

func maskElements(a *Args) (types.Value, error) {
	var kept []types.Value
	for i, keep := range a.list(1) {
		if keep == nil {
			return nil, errNullElement
		}
		if keep.(bool) {
			kept = append(kept, elementAt(a.list(0), int64(i+1)))
		}
	}
	return kept, nil
}

// equalsSecond reports whether a value is the second argument.
func (a *Args) equalsSecond(v types.Value) bool { return a.Params[1].Compare(v, a.Values[1]) == 0 }

// position returns the place of the second argument in the first, or 0.
func position(a *Args) int64 { return int64(slices.IndexFunc(a.list(0), a.equalsSecond) + 1) }

func positionOrNull(a *Args) (types.Value, error) {
	if i := position(a); i > 0 {
		return i, nil
	}
	return nil, nil
}

// membership returns the test whether a value is in a list argument.
func (a *Args) membership(i int) func(types.Value) bool {
	element := a.Params[i].Element()
	keys := map[string]bool{}
	for _, v := range a.list(i) {
		keys[string(element.AppendKey(nil, v))] = true
	}
	return func(v types.Value) bool { return keys[string(element.AppendKey(nil, v))] }
}

func areInFirst(a *Args) (found []bool) {
	isInFirst := a.membership(0)
	for _, v := range withoutNulls(a.list(1)) {
		found = append(found, isInFirst(v))
	}
	return found
}

func flatten(lists []types.Value) (all []types.Value) {
	for _, list := range withoutNulls(lists) {
		all = append(all, list.([]types.Value)...)
	}
	return all
}

func removeElements(a *Args) (types.Value, error) {
	if a.Values[0] == nil {
		return nil, nil
	}
	return slicesx.Without(a.list(0), a.equalsSecond), nil
}

func repeat[T any](items []T, count int64) ([]T, error) {
	if err := ops.CheckSize(count, len(items)*elementSize); err != nil {
		return nil, err
	}
	return slices.Repeat(items, int(max(count, 0))), nil
}

func repeatList(a *Args) (types.Value, error) { return repeat(a.list(0), a.int(1)) }

// bounded checks the size of a list whose elements share their memory, before the list is stored.
func bounded(apply Kernel) Kernel {
	return func(a *Args) (types.Value, error) {
		v, err := apply(a)
		if err != nil || v == nil {
			return nil, err
		}
		size := 0
		for _, element := range v.([]types.Value) {
			size += len(a.Result.Element().Format(element))
			if err := ops.CheckSize(1, size); err != nil {
				return nil, err
			}
		}
		return v, nil
	}
}

func resize(a *Args) (types.Value, error) {
	length, _ := a.Values[1].(int64) // Null counts as 0.
	if length < 0 {
		return nil, errors.New("the length must not be negative")
	}
	if a.Values[0] == nil {
		return nil, nil
	}
	resized, err := repeat([]types.Value{elementAt(a.Values, 3)}, length)
	if err != nil {
		return nil, err
	}
	copy(resized, a.list(0))
	return resized, nil
}

func reverse(a *Args) (types.Value, error) {
	list := slices.Clone(a.list(0))
	slices.Reverse(list)
	return list, nil
}

// grade returns the places of a list's elements in sorted order. The other arguments are words of ORDER BY.
func grade(a *Args, direction int) ([]types.Value, error) {
	nullDirection := 1
	for _, word := range a.Values[1:] {
		switch strings.ToUpper(word.(string)) {
		case "ASC", "NULLS LAST":
		case "DESC":
			direction = -1
		case "NULLS FIRST":
			nullDirection = -1
		default:
			return nil, fmt.Errorf("%q is not ASC, DESC, NULLS FIRST or NULLS LAST", word)
		}
	}
	list := a.list(0)
	places := make([]types.Value, len(list))
	for i := range places {
		places[i] = int64(i + 1)
	}
	slices.SortStableFunc(places, func(i, k types.Value) int {
		x, y := list[i.(int64)-1], list[k.(int64)-1]
		order := a.Params[0].Element().Compare(x, y)
		if x == nil || y == nil {
			return nullDirection * order
		}
		return direction * order
	})
	return places, nil
}

func sortList(direction int) Kernel {
	return func(a *Args) (types.Value, error) {
		places, err := grade(a, direction)
		if err != nil {
			return nil, err
		}
		return selectElements(&Args{Values: []types.Value{a.Values[0], places}})
	}
}

// distinct returns the sorted elements of the first argument, without nulls and duplicates.
func distinct(a *Args) []types.Value {
	element := a.Params[0].Element()
	list := withoutNulls(a.list(0))
	slices.SortStableFunc(list, element.Compare)
	return slices.CompactFunc(list, func(x, y types.Value) bool { return element.Compare(x, y) == 0 })
}

func intersect(a *Args) (types.Value, error) {
	if a.Values[0] == nil {
		return nil, nil
	}
	isInSecond := a.membership(1)
	return slices.DeleteFunc(distinct(a), func(v types.Value) bool { return !isInSecond(v) }), nil
}

func joinElements(a *Args) (types.Value, error) {
	if err := ops.CheckSize(int64(len(a.list(0))), len(a.text(1))); err != nil {
		return nil, err
	}
	var texts []string
	for _, v := range withoutNulls(a.list(0)) {
		texts = append(texts, a.Params[0].Element().Format(v))
	}
	if texts == nil && len(a.list(0)) > 0 {
		return nil, nil
	}
	return strings.Join(texts, a.text(1)), nil
}

func lengthOfDimension(a *Args) (types.Value, error) {
	t, v := a.Params[0], a.Values[0]
	for dimension := int64(1); t.Kind == types.ListKind && v != nil; dimension++ {
		list := v.([]types.Value)
		if dimension == a.int(1) {
			return int64(len(list)), nil
		}
		t, v = t.Element(), elementAt(list, 1)
	}
	return nil, nil
}

func firstOccurrences(a *Args) (types.Value, error) {
	seen := map[string]bool{}
	var kept []types.Value
	for _, v := range a.list(0) {
		if key := string(a.Result.Element().AppendKey(nil, v)); !seen[key] {
			seen[key] = true
			kept = append(kept, v)
		}
	}
	return kept, nil
}
