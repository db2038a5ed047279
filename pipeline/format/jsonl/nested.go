package jsonl

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/sdk"
)

var (
	errNull = errors.New("the list has a null element")
	errJSON = errors.New("not valid JSON")
)

// NullDocument stands for a JSON column whose document is null, because a plain null means that the row has no value.
// In a column of another type, both mean the same. Only this exact text is special.
const NullDocument = `{"runink.json":null}`

// EscapeDocument returns the text that Nested reads as the given JSON document.
func EscapeDocument[T string | []byte](document T) T {
	switch {
	case len(document) > len(NullDocument):
	case string(document) == NullDocument:
		return T("{ " + NullDocument[1:])
	case strings.TrimSpace(string(document)) == "null":
		return T(NullDocument)
	}
	return document
}

func (s *Scanner) consumeNullDocument() bool {
	found := bytes.HasPrefix(s.b[s.p:], []byte(NullDocument))
	if found {
		s.p += len(NullDocument)
	}
	return found
}

// OrNull is a suffix for the element type of Nested. It also allows null, NaN and infinite elements.
const OrNull = "?"

// Nested reads a value as compact JSON text. The value must be a list whose elements have the type elem (string,
// int64, float64 or bool), or any JSON value if elem is "". Equal lists produce identical text.
func Nested[T ~string](s *Scanner, v *T, elem string) bool {
	s.skipSpace()
	if s.err == nil && elem == "" && s.p < len(s.b) && s.consumeNullDocument() {
		*v = "null"
		return true
	}
	if s.err != nil || s.consumeNull() {
		return false
	}
	if elem == "" {
		start, spaces := s.p, s.spaces
		s.Skip()
		if s.err != nil {
			return false
		}
		raw := s.b[start:s.p]
		if s.spaces != spaces {
			var compact bytes.Buffer
			if err := json.Compact(&compact, raw); err != nil {
				s.failField(errJSON)
				return false
			}
			raw = compact.Bytes()
		}
		*v = T(s.slab.String(raw))
		return true
	}
	if s.p >= len(s.b) || s.b[s.p] != '[' {
		s.failType("a list")
		return false
	}
	s.p++
	s.list = append(s.list[:0], '[')
	for s.skipSpace(); s.err == nil && s.p < len(s.b); s.skipSpace() {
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
		s.skipSpace()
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

// element reads one list element and appends it to s.list.
func (s *Scanner) element(elem string) bool {
	elem, lenient := strings.CutSuffix(elem, OrNull)
	if lenient && s.consumeNull() {
		s.list = append(s.list, "null"...)
		return true
	}
	if start := s.p; lenient && elem == "float64" && s.NonFinite(new(float64)) {
		s.list = append(s.list, s.b[start:s.p]...)
		return true
	}
	switch elem {
	case "string":
		var v string
		if !s.String(&v) {
			return false
		}
		s.list = rawjson.AppendString(s.list, v)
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
		if s.list, err = text.AppendFloat(s.list, v, 64); err != nil {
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
		s.failField(fmt.Errorf("lists of %s are not supported", elem))
		return false
	}
	return true
}

// Parse is like Nested, for input that consists of exactly one value.
func (s *Scanner) Parse(b []byte, slab *sdk.Slab, elem string) (string, error) {
	s.Reset(b, 0, slab)
	s.lineStart, s.key = 0, nil
	var v string
	ok := Nested(s, &v, elem)
	s.skipSpace()
	if s.err == nil && (!ok || s.p < len(s.b)) {
		s.fail("expected a single value")
	}
	if re, isRowError := errors.AsType[*sdk.RowError](s.err); isRowError {
		return "", re.Err
	}
	return v, s.err
}

// AppendNested appends v, which must be JSON text. It returns an error for invalid JSON, which only a Go step can
// produce. An empty v is written as an empty list, or as null if elem is "".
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
