package registry

import (
	"encoding/json"
	"errors"
	"maps"
	"math/big"
	"slices"
	"strings"

	"github.com/runink/runink/internal/types"
)

// OnJSON is the prefix of PostgreSQL's operators on jsonb, which section 9.16 of its manual defines. They have names of their
// own, because a text would otherwise be converted to JSON to fit them.
const OnJSON = "$jsonb_"

func addJSONOperators(t table) {
	document, texts := types.JSON, types.List(types.Text)
	contains := takes(document, document).returns(types.Boolean, containsJSON)
	t.add(OnJSON+"@>", contains)
	t.add(OnJSON+"<@", swapped(contains))
	t.add(OnJSON+"?", takes(document, types.Text).returns(types.Boolean, func(a *Args) (types.Value, error) {
		found, err := findKeys(a.text(0), a.Values[1:])
		return slices.Contains(found, true), err
	}))
	t.add(OnJSON+"?|", takes(document, texts).returns(types.Boolean, func(a *Args) (types.Value, error) {
		found, err := findKeys(a.text(0), a.list(1))
		return slices.Contains(found, true), err
	}))
	t.add(OnJSON+"?&", takes(document, texts).returns(types.Boolean, func(a *Args) (types.Value, error) {
		found, err := findKeys(a.text(0), a.list(1))
		return !slices.Contains(found, false), err
	}))
	t.add(OnJSON+"-",
		takes(document, types.Text).returns(document, func(a *Args) (types.Value, error) { return removeKeys(a.text(0), a.Values[1:]) }),
		takes(document, texts).returns(document, func(a *Args) (types.Value, error) { return removeKeys(a.text(0), a.list(1)) }))
}

// decodeJSON keeps the digits of numbers.
func decodeJSON(text string) (v any, err error) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	err = decoder.Decode(&v)
	return v, err
}

func encodeJSON(v any) (types.Value, error) {
	var out strings.Builder
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(v)
	return strings.TrimSpace(out.String()), err
}

func decodeBoth(a *Args) (first, second any, err error) {
	first, err = decodeJSON(a.text(0))
	if err != nil {
		return nil, nil, err
	}
	second, err = decodeJSON(a.text(1))
	return first, second, err
}

func asArray(v any) []any {
	if elements, ok := v.([]any); ok {
		return elements
	}
	return []any{v}
}

func containsJSON(a *Args) (types.Value, error) {
	whole, part, err := decodeBoth(a)
	_, isArray := whole.([]any)
	if _, isObject := part.(map[string]any); isArray && !isObject { // Only the outermost array contains a bare scalar.
		part = asArray(part)
	}
	return hasPart(whole, part), err
}

func hasPart(whole, part any) bool {
	switch part := part.(type) {
	case map[string]any:
		members, ok := whole.(map[string]any)
		for key, value := range part {
			member, found := members[key]
			ok = ok && found && hasPart(member, value)
		}
		return ok
	case []any:
		elements, ok := whole.([]any)
		for _, value := range part {
			ok = ok && slices.ContainsFunc(elements, func(element any) bool { return hasPart(element, value) })
		}
		return ok
	case json.Number:
		number, ok := whole.(json.Number)
		return ok && areEqualNumbers(number, part)
	}
	return whole == part
}

func areEqualNumbers(a, b json.Number) bool {
	const precision = 512 // in bits; unlike a fraction, a float does not grow with its exponent
	x, _, errA := big.ParseFloat(a.String(), 10, precision, big.ToNearestEven)
	y, _, errB := big.ParseFloat(b.String(), 10, precision, big.ToNearestEven)
	return a == b || errA == nil && errB == nil && x.Cmp(y) == 0
}

// findKeys reports for each key that is not null whether it is a member's name, or a string at the top level.
func findKeys(document string, keys []types.Value) (found []bool, _ error) {
	v, err := decodeJSON(document)
	members, _ := v.(map[string]any)
	for _, key := range withoutNulls(keys) {
		_, isMember := members[key.(string)]
		found = append(found, isMember || slices.Contains(asArray(v), key))
	}
	return found, err
}

func removeKeys(document string, keys []types.Value) (types.Value, error) {
	v, err := decodeJSON(document)
	if err != nil {
		return nil, err
	}
	keys = withoutNulls(keys)
	switch v := v.(type) {
	case map[string]any:
		for _, key := range keys {
			delete(v, key.(string))
		}
		return encodeJSON(v)
	case []any:
		return encodeJSON(slices.DeleteFunc(v, func(element any) bool { return slices.Contains(keys, element) }))
	}
	return nil, errors.New("only an object or an array has keys to remove")
}

// mergeJSON unites two objects, and otherwise concatenates its arguments as arrays.
func mergeJSON(a *Args) (types.Value, error) {
	first, second, err := decodeBoth(a)
	if err != nil {
		return nil, err
	}
	members, isObject := first.(map[string]any)
	added, addsObject := second.(map[string]any)
	if !isObject || !addsObject {
		return encodeJSON(append(asArray(first), asArray(second)...))
	}
	maps.Copy(members, added)
	return encodeJSON(members)
}
