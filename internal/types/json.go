package types

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"strings"
)

// AppendJSON appends a value as compact JSON. format gives the text of each scalar, such as Type.Format does. NaN and
// the infinities become strings.
func (t Type) AppendJSON(dst []byte, v Value, format func(Type, Value) string) []byte {
	f, _ := v.(float64)
	switch {
	case v == nil:
		return append(dst, "null"...)
	case t == JSON, t == Boolean, t.IsNumber() && !math.IsNaN(f) && !math.IsInf(f, 0):
		return append(dst, format(t, v)...)
	case t.IsNumber():
		return appendJSONString(dst, strings.Replace(strings.TrimPrefix(fmt.Sprint(f), "+"), "Inf", "Infinity", 1))
	case !t.IsNested():
		return appendJSONString(dst, format(t, v))
	}
	brackets := "{}"
	if t.Kind == ListKind {
		brackets = "[]"
	}
	dst = append(dst, brackets[0])
	for m, part := range t.elements(v) {
		if t.Kind == MapKind {
			of, entry := t.Members(), part.([]Value)
			m = Member{format(of[0].Type, entry[0]), of[1].Type}
			part = entry[1]
		}
		if t.Kind != ListKind {
			dst = append(appendJSONString(dst, m.Name), ':')
		}
		dst = append(m.Type.AppendJSON(dst, part, format), ',')
	}
	return append(bytes.TrimSuffix(dst, []byte(",")), brackets[1])
}

func appendJSONString(dst []byte, text string) []byte {
	dst = append(dst, '"')
	for _, b := range []byte(text) {
		switch i := strings.IndexByte("\"\\\b\f\n\r\t", b); {
		case i >= 0:
			dst = append(dst, '\\', `"\bfnrt`[i])
		case b < ' ':
			dst = fmt.Appendf(dst, `\u%04x`, b)
		default:
			dst = append(dst, b)
		}
	}
	return append(dst, '"')
}

// ParseJSON is the inverse of AppendJSON. parse reads the text of each scalar, such as Type.Parse does. A member that a
// struct lacks is an error.
func (t Type) ParseJSON(text string, parse func(Type, string) (Value, error)) (Value, error) {
	inner, isString := enclosed(text, `""`)
	switch {
	case text == "null":
		return nil, nil
	case t == JSON:
		return text, nil
	case t.IsNested():
		item := func(t Type, text string) (Value, error) { return t.ParseJSON(text, parse) }
		return notation{listBrackets: []string{"[]"}, mapSeparator: ':', item: item}.parse(t, text)
	case !isString:
		return parse(t, text)
	case strings.Contains(inner, `\`):
		if err := json.Unmarshal([]byte(text), &inner); err != nil {
			return nil, fmt.Errorf("%w: %w", t.cannotHold(text), err)
		}
	}
	return parse(t, inner)
}
