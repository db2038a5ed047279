package rawjson

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"unsafe"
)

// Each calls f with the JSON text of each element of a list, or each value of an object, until f returns false. It
// does nothing for other types.
func Each(v string, f func(text string) bool) {
	walk(v, func(_, text string) bool { return f(text) })
}

// Find returns the value at path in v as text, unquoted if it is a string. A path consists of object keys and
// zero-based list indexes, separated by dots, and "" selects v itself. A key may itself contain a dot: if a.b does
// not select a nested value, Find tries the single key "a.b". Find returns false if the value does not exist or is
// null.
func Find(v, path string) (string, bool) { return valueText(valueAtPath(v, path)) }

// FindKeys is like Find, for a path that is already split into keys and indexes.
func FindKeys(v string, keys []string) (string, bool) {
	part := v
	for _, key := range keys {
		part = childValue(part, key)
	}
	if part == "" && !slices.Contains(keys, "") {
		return Find(v, strings.Join(keys, ".")) // pipelines also write a['b.c'] for a.b.c
	}
	return valueText(part)
}

// valueAtPath returns the JSON at path, or "" if there is none.
func valueAtPath(v, path string) string {
	if path == "" {
		return v
	}
	for end := 0; v != ""; end++ {
		dot := strings.IndexByte(path[end:], '.')
		if dot < 0 {
			return childValue(v, path)
		}
		end += dot
		if part := valueAtPath(childValue(v, path[:end]), path[end+1:]); part != "" {
			return part
		}
	}
	return ""
}

// childValue returns the JSON at an object key or a list index, or "" if there is none.
func childValue(v, step string) (part string) {
	index := 0
	walk(v, func(key, text string) bool {
		if v[0] == '{' && key == step || v[0] == '[' && strconv.Itoa(index) == step {
			part = text
		}
		index++
		return part == ""
	})
	if part == "" && step == "0" && v != "" && v[0] != '[' {
		return v // as in the lax mode of SQL/JSON, a value that is not a list acts as a single-element list
	}
	if part == "" && strings.HasPrefix(v, "[{") && strings.Trim(step, "-0123456789") != "" && childValue(v, "1") == "" {
		return childValue(childValue(v, "0"), step) // also as in lax mode, a single-element list acts as its element
	}
	return part
}

// valueText returns v, unquoted if it is a string. It returns false if v is empty or null.
func valueText(v string) (string, bool) {
	switch {
	case v == "" || v == "null":
		return "", false
	case v[0] != '"':
		return v, true
	case len(v) > 1 && strings.IndexByte(v, '\\') < 0:
		return v[1 : len(v)-1], true
	}
	var text string
	err := json.Unmarshal([]byte(v), &text)
	return text, err == nil
}

// walk calls f for each element of a list or member of an object, with its key (empty in a list) and its JSON text.
// The text was validated when it was read, so walk only looks for the ends of values.
func walk(v string, f func(key, text string) bool) {
	view := func(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
	switch b := unsafe.Slice(unsafe.StringData(v), len(v)); {
	case strings.HasPrefix(v, "["):
		Elements(b, func(value []byte) bool { return f("", view(value)) })
	case strings.HasPrefix(v, "{"):
		Members(b, func(name, value []byte) bool {
			key, _ := valueText(view(name))
			return f(key, view(value))
		})
	}
}
