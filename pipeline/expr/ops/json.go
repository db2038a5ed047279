package ops

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/sdk"
)

// Get returns the text of the member of v at a path such as user.name or items.0.price. It returns false if the
// member is missing or null.
func Get(v sdk.JSON, path string) (string, bool) { return rawjson.Find(string(v), path) }

// GetKeys returns a variant of Get for keys that may contain dots. The returned function ignores its path argument.
func GetKeys(keys []string) func(sdk.JSON, string) (string, bool) {
	return func(v sdk.JSON, _ string) (string, bool) { return rawjson.FindKeys(string(v), keys) }
}

// Count returns the number of elements in a list or keys in an object. It returns 1 for a non-null scalar.
func Count(v sdk.JSON) int64 {
	if isScalar(v) {
		return 1
	}
	n := int64(0)
	rawjson.Each(string(v), func(string) bool {
		n++
		return true
	})
	return n
}

// Includes reports whether list contains x.
func Includes[T string | int64 | float64 | bool](list sdk.JSON, x T) bool {
	want := Element(x)
	found := false
	rawjson.Each(string(list), func(e string) bool {
		found = e == want
		return !found
	})
	return found
}

// Element encodes a list element as JSON.
func Element(x any) string {
	switch x := x.(type) {
	case string:
		return string(rawjson.AppendString(nil, x))
	case float64:
		if b, err := text.AppendFloat(nil, x, 64); err == nil {
			return string(b)
		}
		return Element(text.NonFinite(x))
	}
	return fmt.Sprint(x)
}

// JoinList joins the elements of a list with sep.
func JoinList(v sdk.JSON, sep string) string {
	if isScalar(v) {
		v = "[" + v + "]"
	}
	var parts []string
	rawjson.Each(string(v), func(e string) bool {
		part, _ := rawjson.Find(e, "")
		parts = append(parts, part)
		return true
	})
	return strings.Join(parts, sep)
}

// Split returns the parts of s between separators as a list. The empty string gives an empty list.
func Split(s, sep string) sdk.JSON {
	if s == "" {
		return "[]"
	}
	list := []byte{'['}
	for i, part := range strings.Split(s, sep) {
		if i > 0 {
			list = append(list, ',')
		}
		list = rawjson.AppendString(list, part)
	}
	return sdk.JSON(append(list, ']'))
}

// JSONOfString parses JSON text.
func JSONOfString(e *error, s string) sdk.JSON {
	var compact bytes.Buffer
	if json.Compact(&compact, []byte(s)) != nil || compact.String() == "null" || !utf8.ValidString(s) {
		fail(e, fmt.Errorf("%w %.100q to JSON: %w", ErrConvert, s, errors.New("invalid JSON value")))
		return ""
	}
	return sdk.JSON(compact.String())
}

// FormatJSON returns the text of v.
func FormatJSON(v sdk.JSON) string { return string(v) }

// Values returns the values of an object as a list. A list is returned unchanged, and a non-null scalar becomes a
// one-element list.
func Values(v sdk.JSON) sdk.JSON {
	if isScalar(v) {
		return "[" + v + "]"
	}
	var parts []string
	rawjson.Each(string(v), func(part string) bool {
		parts = append(parts, part)
		return true
	})
	return sdk.JSON("[" + strings.Join(parts, ",") + "]")
}

func isScalar(v sdk.JSON) bool { return v != "" && v[0] != '[' && v[0] != '{' && v != "null" }

// FloatMember parses a float member of a list or a struct.
func FloatMember(s string) (float64, bool) {
	f, err := text.FloatOrNonFinite([]byte(s), 64)
	return f, err == nil
}

// BoolMember parses a boolean member of a list or a struct.
func BoolMember(s string) (value, ok bool) { return s == "true", s == "true" || s == "false" }
