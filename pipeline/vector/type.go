package vector

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/sdk/frame"
)

// Type describes how a plan type is represented in vectors and frames.
type Type struct {
	Kind     Kind
	Width    int // size of a number in a frame, in bytes
	Unsigned bool
	Wide     bool // a frame stores the high words after the low words
}

// TypeOf returns the Type for a plan type name.
func TypeOf(name string) Type {
	if _, list := plan.Element(name); list || name == "string" || name == "json" {
		return Type{Kind: Text}
	}
	t := Type{Width: 8, Unsigned: strings.HasPrefix(name, "uint"), Wide: plan.IsWide(name)}
	switch name {
	case "time":
		t.Kind = Time
	case "float", "float64":
		t.Kind = Float
	case "float32":
		t.Kind, t.Width = Float, 4
	case "bool":
		t.Width, t.Unsigned = 1, true
	case "int8", "uint8":
		t.Width = 1
	case "int16", "uint16":
		t.Width = 2
	case "int32", "uint32":
		t.Width = 4
	}
	return t
}

// Zero returns a one-row vector with the value of an unset field: null if the field is nullable, and Go's zero value
// otherwise.
func Zero(f *plan.Field) *Vector {
	v := &Vector{Kind: TypeOf(f.Type).Kind, N: []int64{0}}
	if f.Nullable {
		v.SetNull(0)
	} else if v.Kind == Time {
		v.SetTime(0, time.Time{})
	}
	return v
}

// Default returns a one-row vector with the value to use when a source field is missing.
func Default(f *plan.Field) (*Vector, error) {
	if f.Default == nil {
		return Zero(f), nil
	}
	value, err := rule.Value(f.Type, f.Layout, *f.Default)
	if err != nil {
		return nil, errs.E(errs.Invalid, "read contract", "invalid default for %s: %w", f.Name, err).WithField(f.Name)
	}
	v := &Vector{Kind: TypeOf(f.Type).Kind, N: []int64{0}}
	v.SetValue(0, value)
	return v, nil
}

// Codec encodes and decodes the columns of a schema in the layout of package frame.
type Codec []codedField

type codedField struct {
	Type
	column           int
	nullable, isBool bool
}

// NewCodec returns a codec for each field i for which used[i] is true, or for all fields if used is nil.
func NewCodec(fields []plan.Field, used []bool) (c Codec) {
	for i, f := range fields {
		if used == nil || used[i] {
			c = append(c, codedField{TypeOf(f.Type), i, f.Nullable, f.Type == "bool"})
		}
	}
	return c
}

// Append appends the columns of a batch.
func (c Codec) Append(dst []byte, b *Batch) []byte {
	for _, f := range c {
		v := b.Cols[f.column]
		if f.nullable {
			start := len(dst)
			dst = Grown(dst, start+b.Len)
			copy(dst[start:], Cast[byte](v.Null))
		}
		dst = AppendColumn(dst, v, f.Type)
	}
	return dst
}

// AppendColumn appends the values of v as a frame column. It relies on frames and all supported machines being
// little-endian.
func AppendColumn(dst []byte, v *Vector, t Type) []byte {
	switch {
	case t.Kind == Text:
		dst = appendNarrow[uint32](dst, v.N, MaxText)
		var spans [256]int64 // OwnTexts changes them
		for words := range slices.Chunk(v.N, len(spans)) {
			dst = OwnTexts(dst, spans[:copy(spans[:], words)], v.Data)
		}
		return dst
	case t.Kind == Time:
		dst = append(dst, Cast[byte](v.N)...)
		if len(v.Hi) == 0 {
			return Grown(dst, len(dst)+4*len(v.N))
		}
		return appendNarrow[uint32](dst, v.Hi, -1)
	case t.Wide:
		dst = append(dst, Cast[byte](v.N)...)
		return Grown(append(dst, Cast[byte](v.Hi)...), len(dst)+8*len(v.N))
	case t.Width == 8:
		return append(dst, Cast[byte](v.N)...)
	case t.Kind == Float:
		for _, f := range v.Floats() {
			dst = frame.AppendU32(dst, math.Float32bits(float32(f)))
		}
		return dst
	case t.Width == 4:
		return appendNarrow[uint32](dst, v.N, -1)
	case t.Width == 2:
		return appendNarrow[uint16](dst, v.N, -1)
	}
	return appendNarrow[uint8](dst, v.N, -1)
}

// appendNarrow appends the low bits of each word, as far as mask has them.
func appendNarrow[T uint8 | uint16 | uint32](dst []byte, words []int64, mask int64) []byte {
	var buf [256]T
	for len(words) > 0 {
		n := min(len(words), len(buf))
		for i, w := range words[:n] {
			buf[i] = T(w & mask)
		}
		dst, words = append(dst, Cast[byte](buf[:n])...), words[n:]
	}
	return dst
}

// Read decodes the next columns of cols into b. fields is the number of fields in the schema. Strings alias the
// frame. The caller must check the error of cols before it uses b.
func (c Codec) Read(cols *frame.Cols, b *Batch, fields int) {
	b.Reset(fields, cols.Rows())
	for _, f := range c {
		var nulls []byte
		if f.nullable {
			nulls = cols.Fixed(1)
		}
		v := b.Own(f.column)
		if ReadColumn(cols, v, f.Type); cols.Err() != nil {
			return
		}
		if f.isBool {
			for i, w := range v.N {
				v.N[i] = int64(Bit(w != 0))
			}
		}
		for i, null := range nulls {
			if null != 0 {
				v.SetNull(i)
			}
		}
	}
}

// ReadColumn decodes a column that was written by AppendColumn.
func ReadColumn(cols *frame.Cols, v *Vector, t Type) {
	v.Reset(t.Kind, cols.Rows())
	if t.Kind == Text {
		lens, data := cols.Strings()
		v.BorrowData(data)
		offset := 0
		for i, n := range Cast[uint32](lens) {
			v.N[i] = Span(offset, int(n))
			offset += int(n)
		}
		return
	}
	col := cols.Fixed(t.Width)
	switch {
	case t.Width == 8:
		copy(Cast[byte](v.N), col)
	case t.Kind == Float:
		for i, f := range Cast[float32](col) {
			v.N[i] = FloatWord(float64(f))
		}
	case t.Width == 4:
		widen[int32, uint32](v.N, col, t.Unsigned)
	case t.Width == 2:
		widen[int16, uint16](v.N, col, t.Unsigned)
	default:
		widen[int8, uint8](v.N, col, t.Unsigned)
	}
	if t.Kind == Time {
		for i, nsec := range Cast[uint32](cols.Fixed(4)) {
			v.SetHigh(i, int64(nsec))
		}
	}
	if t.Wide {
		for i, hi := range Cast[int64](cols.Fixed(8)) {
			v.SetHigh(i, hi)
		}
	}
	if t.Unsigned && t.Width == 8 {
		v.MarkUnsigned()
	}
}

func widen[S int8 | int16 | int32, U uint8 | uint16 | uint32](dst []int64, col []byte, unsigned bool) {
	if unsigned {
		for i, x := range Cast[U](col) {
			dst[i] = int64(x)
		}
		return
	}
	for i, x := range Cast[S](col) {
		dst[i] = int64(x)
	}
}

// MarkUnsigned sets the high words of a vector whose low words hold unsigned integers.
func (v *Vector) MarkUnsigned() {
	for i, w := range v.N {
		if w < 0 {
			v.SetHigh(i, 1)
		}
	}
}
