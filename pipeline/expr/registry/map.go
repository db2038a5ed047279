package registry

import (
	"fmt"
	"slices"

	"github.com/runink/runink/internal/types"
)

// The places in an entry of a map.
const (
	entryKey = iota
	entryValue
)

func addMaps(t table) {
	m := types.Map(anyT, anyU)
	keys, values := types.List(anyT), types.List(anyU)
	t.add("map", takes(keys, values).returns(m, makeMap))

	t.add("map_keys", takes(m).returns(keys, func(a *Args) (types.Value, error) { return ofEntries(a, entryKey), nil }))
	t.add("map_values", takes(m).returns(values, func(a *Args) (types.Value, error) { return ofEntries(a, entryValue), nil }))
	t.add("map_entries", takes(m).returns(types.List(m.Element()), firstArgument))
	t.add("map_from_entries", takes(types.List(m.Element())).returns(m, func(a *Args) (types.Value, error) {
		return a.Values[0], a.Result.CheckKeys(a.list(0))
	}))
	t.add("map_extract element_at", takes(m, anyT).orNull().returns(values, func(a *Args) (types.Value, error) {
		if a.Values[0] == nil {
			return nil, nil
		}
		return lookUp(a), nil
	}))
	t.add("map_extract_value", takes(m, anyT).returns(anyU, func(a *Args) (types.Value, error) { return elementAt(lookUp(a), 1), nil }))
	t.add("map_contains contains", takes(m, anyT).returns(types.Boolean, func(a *Args) (types.Value, error) { return lookUp(a) != nil, nil }))
	t.add("map_contains_value", takes(m, anyU).comparing().returns(types.Boolean, func(a *Args) (types.Value, error) {
		return slices.ContainsFunc(ofEntries(a, entryValue), a.equalsSecond), nil
	}))
	t.add("map_concat", takes(m, m, m).orMore().orNull().returns(m, concatMaps))
}

func makeMap(a *Args) (types.Value, error) {
	keys, values := a.list(0), a.list(1)
	if len(keys) != len(values) {
		return nil, fmt.Errorf("a map has %d keys, but %d values", len(keys), len(values))
	}
	entries := make([]types.Value, len(keys))
	for i := range entries {
		entries[i] = []types.Value{keys[i], values[i]}
	}
	return entries, a.Result.CheckKeys(entries)
}

func ofEntries(a *Args, place int) (all []types.Value) {
	for _, entry := range a.list(0) {
		all = append(all, entry.([]types.Value)[place])
	}
	return all
}

// lookUp returns a list with the value of a key, or nil.
func lookUp(a *Args) []types.Value {
	i := slices.IndexFunc(ofEntries(a, entryKey), a.equalsSecond)
	if i < 0 {
		return nil
	}
	return a.list(0)[i].([]types.Value)[entryValue:]
}

// concatMaps keeps the first place and the last value of each key.
func concatMaps(a *Args) (types.Value, error) {
	if len(withoutNulls(a.Values)) == 0 {
		return nil, nil
	}
	keyType := a.Result.Members()[entryKey].Type
	places := map[string]int{}
	var entries []types.Value
	for _, entry := range flatten(a.Values) {
		key := string(keyType.AppendKey(nil, entry.([]types.Value)[entryKey]))
		if i, ok := places[key]; ok {
			entries[i] = entry
			continue
		}
		places[key] = len(entries)
		entries = append(entries, entry)
	}
	return entries, nil
}
