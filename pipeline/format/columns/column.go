package columns

import (
	"bytes"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/sdk/frame"
)

// Column is a field of the source, and how a column of the file becomes it.
type Column struct {
	format.Column
	Form  Form
	Kind  Kind
	key   []byte // its name as the key of a JSON object
	there bool   // the file has it
	fresh datum  // what a missing value stands for
	null  bool   // a missing value is null

	convert convert // nil where the values of the file are of the field's type
	wrong   error   // why a value does not convert
	nulls   [][]byte
	guessed bool // no contract has chosen the type
	defers  bool
	nan     bool // NaN is a missing value
}

// datum is one value in the parts that a frame has.
type datum struct {
	n  uint64
	hi int64 // nanoseconds, or the second word of a decimal
	s  string
}

// New returns column i of a source, which the file does not have until From says so.
func New(src *format.Source, i int) (*Column, error) {
	c := &Column{Column: src.Columns[i], guessed: src.Sampled != nil, defers: src.Defers}
	c.Form, c.key = FormOf(c.Field.Type), append(jsonl.AppendString(nil, c.Name), ':')
	var err error
	if c.Given != nil {
		// The file's own column is not read, so every row takes the path of a missing value, which is the folder's here.
		var value any
		value, err = c.GivenValue()
		c.fresh, c.Missing = datumOf(value), ""
	} else {
		c.null = c.Field.Nullable && c.Field.Default == nil
		c.fresh, err = freshOf(&c.Field)
	}
	for _, n := range src.Reading.Null {
		c.nulls = append(c.nulls, []byte(n))
	}
	return c, err
}

// freshOf is the value of a field where nothing was read.
func freshOf(f *plan.Field) (datum, error) {
	if f.Default == nil {
		if f.Type == "time" && !f.Nullable {
			return datumOf(time.Time{}), nil
		}
		return datum{}, nil
	}
	v, err := rule.Value(f.Type, f.Layout, *f.Default)
	if err != nil {
		return datum{}, errs.E(errs.Invalid, "read contract", "default of %s: %w", f.Name, err).WithField(f.Name)
	}
	return datumOf(v), nil
}

func datumOf(v any) datum {
	switch v := v.(type) {
	case string:
		return datum{s: v}
	case bool:
		if v {
			return datum{n: 1}
		}
	case int64:
		return datum{n: uint64(v)}
	case uint64:
		return datum{n: v}
	case plan.Wide:
		return datum{n: uint64(v.Low), hi: v.High}
	case float64:
		return datum{n: math.Float64bits(v)}
	case time.Time:
		return datum{n: frame.SecOf(v), hi: int64(frame.NsecOf(v))}
	case time.Duration:
		return datum{n: uint64(v)}
	}
	return datum{}
}

// From takes the column's values from one of the file, of the name and kind. The error is one of operation op.
func (c *Column) From(op, name string, k Kind) error {
	c.Kind, c.there = k, true
	c.nan = k.Form.Family == "float" && slices.ContainsFunc(c.nulls, func(n []byte) bool { return string(n) == "NaN" })
	var ok bool
	if c.convert, ok = conversion(&c.Kind, &c.Field); !ok {
		return errs.E(errs.Invalid, op, "column %q is of type %s in the file, which does not convert to the contract's %s", name, k.Type, c.Field.Type).
			WithHint("let the contract say %s, and change it with the step cast or an expression", k.Type)
	}
	if c.guessed && c.convert != nil {
		c.convert = keepingDigits(&c.Kind, c.Form, c.convert)
	}
	if c.guessed && k.Type == "float32" && c.Field.Type == "float64" { // other files of the source have 19.99, not 19.989999771118164
		c.convert = shortestFloat
	}
	c.wrong = wrongType{k.Type, c.Field.Type}
	if k.Nested {
		c.wrong = errGap
	}
	return nil
}

// MayReject reports whether a row can be rejected for this column, apart from bytes that are no text. nulls says that the
// file may have some.
func (c *Column) MayReject(nulls bool) bool {
	return c.convert != nil || c.Missing != "" && (nulls || c.nan || c.nulls != nil)
}

// AsStored reports whether all values that are not null are those of the file.
func (c *Column) AsStored(nulls bool) bool {
	return c.convert == nil && !c.nan && c.nulls == nil && (c.null || !nulls)
}

// wrongType is the error of a value that does not convert. It quotes none.
type wrongType struct{ from, to string }

// Error implements error.
func (w wrongType) Error() string { return "the " + w.from + " of the file is no valid " + w.to }

// errGap is the error of a list that a pipeline cannot hold.
var errGap = errors.New("the list of the file has an element that is null, NaN or infinite, or does not convert; the list of a contract or a Go step takes none, but their type JSON does")

// missing reports whether a text of the file stands for a missing value.
func (c *Column) missing(b []byte) bool {
	return slices.ContainsFunc(c.nulls, func(n []byte) bool { return bytes.Equal(n, bytes.TrimSpace(b)) })
}
