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
	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk/frame"
)

// Column is a field of the source, together with the conversion from the matching column of the file.
type Column struct {
	format.Column
	Form          Form
	Kind          Kind
	vectorType    vector.Type
	key           []byte // the name, encoded as a JSON object key
	inFile        bool   // the file has this column
	fallback      datum  // replaces a missing value
	missingIsNull bool   // a missing value becomes null

	convert      convert // nil if the file's values already have the field's type
	convertErr   error   // reported when a value cannot be converted
	nullMarkers  [][]byte
	inferred     bool // the type was inferred, not declared in a contract
	assumesDates bool // the column is a date only because the other files have dates
	canDefer     bool
	nanIsMissing bool // NaN counts as a missing value
	logicalTypes bool // see plan.TableOptions.LogicalTypes
}

// datum is a single value, split into the parts that a frame stores.
type datum struct {
	n  uint64
	hi int64 // nanoseconds, or the high word of a decimal
	s  string
}

// New returns column i of src. The column counts as absent from the file until Column.Bind is called.
func New(src *format.Source, i int) (*Column, error) {
	c := &Column{Column: src.Columns[i], inferred: src.Sampled != nil, canDefer: src.AcceptsDeferred, logicalTypes: src.ReadOptions.LogicalTypes}
	c.Form, c.key = FormOf(c.Field.Type), append(rawjson.AppendString(nil, c.Name), ':')
	c.vectorType = vector.TypeOf(c.Field.Type)
	c.assumesDates = IsDate(&c.Field) && slices.Contains(src.Guesses.Types, c.Name)
	var err error
	if c.PartitionValue != nil {
		// The file's own column is not read. Every row is treated as missing, with the partition value as the
		// fallback.
		var value any
		value, err = c.ParsePartitionValue()
		c.fallback, c.MissingRule = datumOf(value), ""
	} else {
		c.missingIsNull = c.Field.Nullable && c.Field.Default == nil
		c.fallback, err = fallbackOf(&c.Field)
	}
	for _, n := range src.ReadOptions.Null {
		c.nullMarkers = append(c.nullMarkers, []byte(n))
	}
	return c, err
}

// fallbackOf returns the value that replaces a missing value of f.
func fallbackOf(f *plan.Field) (datum, error) {
	if f.Default == nil {
		if f.Type == "time" && !f.Nullable {
			return datumOf(time.Time{}), nil
		}
		return datum{}, nil
	}
	v, err := rule.Value(f.Type, f.Layout, *f.Default)
	if err != nil {
		return datum{}, errs.E(errs.Invalid, "read contract", "invalid default for %s: %w", f.Name, err).WithField(f.Name)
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

// Bind binds c to the file column with the given name and kind. op is the operation to report in an error.
func (c *Column) Bind(op, name string, k Kind) error {
	c.Kind, c.inFile = k, true
	// The extremes in nanoseconds are plausible times, and the limits of pandas. Some stored plans read them as such.
	c.Kind.isAlwaysFinite = k.UnitsPerSecond == 1e9 && !c.logicalTypes
	c.nanIsMissing = k.Form.Family == "float" && slices.ContainsFunc(c.nullMarkers, func(n []byte) bool { return string(n) == "NaN" })
	var ok bool
	if c.convert, ok = conversion(&c.Kind, &c.Field); !ok {
		return errs.E(errs.Invalid, op, "column %q has type %s in the file, which cannot be converted to the contract's %s", name, k.Type, c.Field.Type).
			WithHint("declare the column as %s in the contract, and convert it with a cast step or an expression", k.Type)
	}
	if c.inferred && c.convert != nil {
		c.convert = losslessConversion(&c.Kind, c.Form, c.convert)
	}
	if c.assumesDates && k.Form.Family == "time" && !IsDate(new(k.Field(name))) {
		c.convert = wholeDays(&c.Kind)
	}
	if c.inferred && k.Type == "float32" && c.Field.Type == "float64" { // so that 19.99 stays 19.99, as in the source's other files, and does not become 19.989999771118164
		c.convert = shortestFloat
	}
	c.convertErr = conversionError{k.Type, c.Field.Type}
	if c.assumesDates {
		c.convertErr = conversionError{k.Type, "date"}
	}
	if k.Nested {
		c.convertErr = errListElement
	}
	return nil
}

// MayReject reports whether this column can cause a row to be rejected for any reason other than invalid UTF-8.
// mayHaveNulls is true if the file may contain nulls in the column.
func (c *Column) MayReject(mayHaveNulls bool) bool {
	return c.convert != nil && !c.acceptsAllNested() || c.MissingRule != "" && (mayHaveNulls || c.nanIsMissing || c.nullMarkers != nil)
}

// acceptsAllNested reports whether the field can hold the JSON text of any value of the file's nested column.
func (c *Column) acceptsAllNested() bool {
	return c.Kind.Nested && c.Kind.Type == c.Field.Type && (c.Form.Family == "json" || c.Field.NullElements)
}

// AsStored reports whether every non-null value of the column is exactly the value in the file.
func (c *Column) AsStored(mayHaveNulls bool) bool {
	return c.convert == nil && !c.nanIsMissing && c.nullMarkers == nil && (c.missingIsNull || !mayHaveNulls)
}

// conversionError is the error for a value that cannot be converted. It does not include the value.
type conversionError struct{ from, to string }

// Error implements error.
func (w conversionError) Error() string {
	return "the " + w.from + " in the file is not a valid " + w.to
}

// errListElement is the error for a list that a typed list column cannot hold.
var errListElement = errors.New("the list in the file has an element that is null, NaN, infinite or not convertible; lists in contracts and Go steps " +
	"do not allow such elements, so use the JSON type instead")

// isNullMarker reports whether b is one of the source's null markers.
func (c *Column) isNullMarker(b []byte) bool {
	return slices.ContainsFunc(c.nullMarkers, func(n []byte) bool { return bytes.Equal(n, bytes.TrimSpace(b)) })
}
