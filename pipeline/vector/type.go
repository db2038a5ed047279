package vector

import (
	"math"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/sdk/frame"
)

// Type is how a type of the plan is held in vectors and frames.
type Type struct {
	Kind     Kind
	Width    int // bytes of a number in a frame
	Unsigned bool
	Wide     bool // a frame has the second words behind the first ones
}

// TypeOf returns the type for a name of the plan.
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

// Zero returns one row with the value of a field that nothing has set: a null, or else the zero value of Go.
func Zero(f *plan.Field) *Vector {
	v := &Vector{Kind: TypeOf(f.Type).Kind, N: []int64{0}}
	if f.Nullable {
		v.SetNull(0)
	} else if v.Kind == Time {
		v.SetTime(0, time.Time{})
	}
	return v
}

// Default returns one row with what a missing value of a source's field stands for.
func Default(f *plan.Field) (*Vector, error) {
	if f.Default == nil {
		return Zero(f), nil
	}
	value, err := rule.Value(f.Type, f.Layout, *f.Default)
	if err != nil {
		return nil, errs.E(errs.Invalid, "read contract", "default of %s: %w", f.Name, err).WithField(f.Name)
	}
	v := &Vector{Kind: TypeOf(f.Type).Kind, N: []int64{0}}
	v.SetValue(0, value)
	return v, nil
}

// Codec writes and reads the columns of a schema in the form of package frame.
type Codec []codedField

type codedField struct {
	Type
	at             int
	nullable, flag bool
}

// NewCodec returns the codec of the fields in use; nil stands for all.
func NewCodec(fields []plan.Field, use []bool) (c Codec) {
	for i, f := range fields {
		if use == nil || use[i] {
			c = append(c, codedField{TypeOf(f.Type), i, f.Nullable, f.Type == "bool"})
		}
	}
	return c
}

// Append appends the columns of a batch.
func (c Codec) Append(dst []byte, b *Batch) []byte {
	for _, f := range c {
		v := b.Cols[f.at]
		if f.nullable {
			at := len(dst)
			dst = Grown(dst, at+b.Len)
			copy(dst[at:], Cast[byte](v.Null))
		}
		dst = AppendColumn(dst, v, f.Type)
	}
	return dst
}

// AppendColumn appends the values of a column of a frame. Like the frames, the machines that Runink runs on are little endian.
func AppendColumn(dst []byte, v *Vector, t Type) []byte {
	switch {
	case t.Kind == Text:
		dst = appendNarrow(dst, v.N, func(w int64) uint32 { return uint32(w & MaxText) })
		for i := range v.N {
			dst = append(dst, v.Bytes(i)...)
		}
		return dst
	case t.Kind == Time:
		dst = append(dst, Cast[byte](v.N)...)
		if len(v.Hi) == 0 {
			return Grown(dst, len(dst)+4*len(v.N))
		}
		return appendNarrow(dst, v.Hi, func(w int64) uint32 { return uint32(w) })
	case t.Wide:
		dst = append(dst, Cast[byte](v.N)...)
		return Grown(append(dst, Cast[byte](v.Hi)...), len(dst)+8*len(v.N))
	case t.Width == 8:
		return append(dst, Cast[byte](v.N)...)
	case t.Kind == Float:
		return appendNarrow(dst, v.N, func(w int64) float32 { return float32(math.Float64frombits(uint64(w))) })
	case t.Width == 4:
		return appendNarrow(dst, v.N, func(w int64) uint32 { return uint32(w) })
	case t.Width == 2:
		return appendNarrow(dst, v.N, func(w int64) uint16 { return uint16(w) })
	}
	return appendNarrow(dst, v.N, func(w int64) uint8 { return uint8(w) })
}

func appendNarrow[T uint8 | uint16 | uint32 | float32](dst []byte, words []int64, narrow func(int64) T) []byte {
	var some [256]T
	for len(words) > 0 {
		n := min(len(words), len(some))
		for i, w := range words[:n] {
			some[i] = narrow(w)
		}
		dst, words = append(dst, Cast[byte](some[:n])...), words[n:]
	}
	return dst
}

// Read makes b the rows of the next columns, for a schema of so many fields. Texts stay in the frame. The caller checks
// the error of cols before it uses b.
func (c Codec) Read(cols *frame.Cols, b *Batch, fields int) {
	b.Reset(fields, cols.Rows())
	for _, f := range c {
		var nulls []byte
		if f.nullable {
			nulls = cols.Fixed(1)
		}
		v := b.Own(f.at)
		if ReadColumn(cols, v, f.Type); cols.Err() != nil {
			return
		}
		if f.flag {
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

// ReadColumn reads what AppendColumn wrote.
func ReadColumn(cols *frame.Cols, v *Vector, t Type) {
	v.Reset(t.Kind, cols.Rows())
	if t.Kind == Text {
		lens, data := cols.Strings()
		v.BorrowData(data)
		at := 0
		for i, n := range Cast[uint32](lens) {
			v.N[i] = Span(at, int(n))
			at += int(n)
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

// MarkUnsigned sets the second words of a vector whose first words are unsigned integers.
func (v *Vector) MarkUnsigned() {
	for i, w := range v.N {
		if w < 0 {
			v.SetHigh(i, 1)
		}
	}
}
