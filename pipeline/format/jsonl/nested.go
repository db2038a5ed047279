package jsonl

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/sdk"
)

var (
	errNull = errors.New("an element of the list is null")
	errJSON = errors.New("not JSON")
)

// Nested reads a value into its text without spaces between its parts: a list of elem, a
// string, int64, float64 or bool; of any type if elem is "". Equal lists have equal texts.
func Nested[T ~string](s *Scanner, v *T, elem string) bool {
	if s.space(); s.err != nil || s.null() {
		return false
	}
	if elem == "" {
		at := s.p
		if s.Skip(); s.err != nil {
			return false
		}
		raw := s.b[at:s.p]
		if bytes.ContainsAny(raw, " \t\r") {
			var short bytes.Buffer
			if err := json.Compact(&short, raw); err != nil {
				s.failField(errJSON)
				return false
			}
			raw = short.Bytes()
		}
		*v = T(s.slab.String(raw))
		return true
	}
	if s.p >= len(s.b) || s.b[s.p] != '[' {
		s.other("a list")
		return false
	}
	s.p++
	s.list = append(s.list[:0], '[')
	for s.space(); s.err == nil && s.p < len(s.b); s.space() {
		if s.b[s.p] == ']' && len(s.list) == 1 {
			s.p++
			*v = "[]"
			return true
		}
		if !s.element(elem) {
			if s.err == nil {
				s.failField(errNull)
			}
			return false
		}
		s.space()
		if s.p < len(s.b) && s.b[s.p] == ']' {
			s.p++
			*v = T(s.slab.String(append(s.list, ']')))
			return true
		}
		if s.p >= len(s.b) || s.b[s.p] != ',' {
			break
		}
		s.list = append(s.list, ',')
		s.p++
	}
	s.fail("expected , or ]")
	return false
}

// element reads one element and appends it to the list.
func (s *Scanner) element(elem string) bool {
	switch elem {
	case "string":
		var v string
		if !s.String(&v) {
			return false
		}
		s.list = AppendString(s.list, v)
	case "int64":
		var v int64
		if !s.Int64(&v, 64) {
			return false
		}
		s.list = strconv.AppendInt(s.list, v, 10)
	case "float64":
		var v float64
		if !s.Float64(&v, 64) {
			return false
		}
		var err error
		if s.list, err = AppendFloat(s.list, v, 64); err != nil {
			s.failField(err)
			return false
		}
	case "bool":
		var v bool
		if !s.Bool(&v) {
			return false
		}
		s.list = strconv.AppendBool(s.list, v)
	default:
		s.failField(fmt.Errorf("no lists of %s", elem))
		return false
	}
	return true
}

// Parse is Nested for a text that is one value.
func (s *Scanner) Parse(b []byte, slab *sdk.Slab, elem string) (string, error) {
	s.Reset(b, 0, slab)
	s.line, s.key = 0, nil
	var v string
	ok := Nested(s, &v, elem)
	if s.space(); s.err == nil && (!ok || s.p < len(s.b)) {
		s.fail("it is not one value")
	}
	if re, is := errors.AsType[*sdk.RowError](s.err); is {
		return "", re.Err
	}
	return v, s.err
}

// AppendNested appends a value that is JSON text. One that is none, which only a Go step can
// make, is an error. The empty text is an empty list, or null if elem is "".
func AppendNested(dst []byte, v, elem string) ([]byte, error) {
	switch {
	case v == "" && elem == "":
		return append(dst, "null"...), nil
	case v == "":
		return append(dst, "[]"...), nil
	case !json.Valid([]byte(v)):
		return dst, errJSON
	}
	return append(dst, v...), nil
}

// Each calls f with the text of each element of a list, or of each value of an object, until it
// returns false. A value of another type has none.
func Each(v string, f func(text string) bool) {
	walk(v, func(_ []byte, _ int, text string) bool { return f(text) })
}

// Find returns a part of a value as text: without quotes if it is a string. A path has the keys of
// objects and the places of elements, from 0 on, with points between them; "" is the value itself.
// A point may also be part of a key, where the shorter key leads nowhere. It is false where there is no such part, or null.
func Find(v, path string) (string, bool) { return valueText(partAt(v, path)) }

// FindKeys is Find for a path whose keys and places are known one by one.
func FindKeys(v string, keys []string) (string, bool) {
	part := v
	for _, key := range keys {
		part = partOf(part, key)
	}
	if part == "" && !slices.Contains(keys, "") {
		return Find(v, strings.Join(keys, ".")) // pipelines write a['b.c'] for a.b.c, too
	}
	return valueText(part)
}

// partAt returns the JSON at a path, "" if there is none.
func partAt(v, path string) string {
	if path == "" {
		return v
	}
	for end := 0; v != ""; end++ {
		point := strings.IndexByte(path[end:], '.')
		if point < 0 {
			return partOf(v, path)
		}
		end += point
		if part := partAt(partOf(v, path[:end]), path[end+1:]); part != "" {
			return part
		}
	}
	return ""
}

// partOf returns the JSON at a key of an object or a place of a list, "" if there is none.
func partOf(v, step string) (part string) {
	walk(v, func(key []byte, at int, text string) bool {
		if key != nil && string(key) == step || key == nil && strconv.Itoa(at) == step {
			part = text
		}
		return part == ""
	})
	if part == "" && step == "0" && v != "" && v[0] != '[' {
		return v // as in the lax mode of SQL/JSON, any other value is a list of one
	}
	if part == "" && strings.HasPrefix(v, "[{") && strings.Trim(step, "-0123456789") != "" && partOf(v, "1") == "" {
		return partOf(partOf(v, "0"), step) // and a list of one is that value
	}
	return part
}

// valueText returns a value without quotes if it is a string. It is false for none and for null.
func valueText(v string) (string, bool) {
	switch {
	case v == "" || v == "null":
		return "", false
	case v[0] != '"':
		return v, true
	}
	s := NewScanner(nil)
	s.Reset([]byte(v), 0, &sdk.Slab{})
	b, _ := s.quoted(&s.buf)
	return string(b), s.err == nil
}

// walk calls f with the parts of a list or an object: the key, nil in a list, the place and the
// text.
func walk(v string, f func(key []byte, at int, text string) bool) {
	if v == "" || v[0] != '[' && v[0] != '{' {
		return
	}
	s := NewScanner(nil)
	s.Reset([]byte(v), 0, &sdk.Slab{})
	s.p = 1
	for at := 0; ; at++ {
		s.space()
		if s.err != nil || s.p >= len(v) || v[s.p] == ']' || v[s.p] == '}' {
			return
		}
		var key []byte
		if v[0] == '{' {
			key, _ = s.quoted(&s.buf2)
			s.space()
			s.p++
			s.space()
		}
		from := s.p
		if s.Skip(); s.err != nil || !f(key, at, v[from:s.p]) {
			return
		}
		s.space()
		s.p++
	}
}
