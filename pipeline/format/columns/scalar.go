package columns

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/sdk/frame"
)

// ErrTypeMismatch means that a part of a nested value has another JSON type than its shape requires.
var ErrTypeMismatch = errors.New("type mismatch")

// ShapeError returns the error for a part of a nested value that does not have its shape.
func ShapeError(s plan.Shape, cause error) error {
	return fmt.Errorf("value does not match the file's column type %s: %w%s", s, cause, castHint)
}

// AppendScalar appends a JSON value to the two arrays of a frame column. Numbers may be quoted, as they are in map keys.
func AppendScalar(fixed, extra []byte, form *Form, layout string, value []byte) (_, _ []byte, err error) {
	if form.Family == "string" && value[0] != '"' {
		return fixed, extra, ErrTypeMismatch
	}
	if form.Family != "json" {
		if value, err = Unquote(value); err != nil {
			return fixed, extra, err
		}
	}
	switch form.Family {
	case "string", "json":
		return frame.AppendU32(fixed, uint32(len(value))), append(extra, value...), nil
	case "time":
		if layout == time.DateOnly && len(value) == len(layout) { // The parser of ISO 8601 is much faster.
			layout = ""
		}
		t, err := text.NestedTime(value, layout)
		return frame.AppendU64(fixed, frame.SecOf(t)), frame.AppendU32(extra, frame.NsecOf(t)), err
	case "decimal":
		w, err := text.WideDecimal(value, form.Scale)
		if form.Wide {
			extra = frame.AppendU64(extra, uint64(w.High))
		} else if !w.Fits(plan.MaxDigits) {
			err = cmp.Or(err, errors.New("too many digits"))
		}
		return frame.AppendU64(fixed, uint64(w.Low)), extra, err
	}
	n, err := parseWord(*form, value)
	return frame.AppendU64(fixed, n)[:len(fixed)+form.Width()], extra, err
}

// parseWord parses a value of at most 64 bits and returns its frame representation.
func parseWord(form Form, value []byte) (uint64, error) {
	switch form.Family {
	case "int":
		n, err := text.Int(value, form.Bits)
		return uint64(n), err
	case "uint":
		return text.Uint(value, form.Bits)
	case "duration":
		d, err := text.Duration(value)
		return uint64(d), err
	case "float":
		f, err := text.FloatOrNonFinite(value, form.Bits)
		if form.Bits == 32 {
			return uint64(math.Float32bits(float32(f))), err
		}
		return math.Float64bits(f), err
	}
	yes, err := text.Bool(value)
	if yes {
		return 1, err
	}
	return 0, err
}

// Unquote returns the contents of a JSON string, and any other JSON value unchanged.
func Unquote(value []byte) ([]byte, error) {
	switch {
	case value[0] != '"' || len(value) < 2:
		return value, nil
	case bytes.IndexByte(value, '\\') < 0:
		return value[1 : len(value)-1], nil
	}
	s, err := Unquoted(value)
	return []byte(s), err
}
