package parquet

import (
	"encoding/binary"
	"fmt"
	"iter"
	"math"
	"strings"
	"time"
	"unsafe"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding"
	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/vector/kernel"
)

// kind describes the pipeline type of a file column and how its values are stored.
type kind struct {
	columns.Kind
	// load converts the decoded values of a data or dictionary page.
	load  func(v encoding.Values, n int) columns.Values
	widen widener // set if load does nothing else, so that plain pages can be converted piecemeal
	shape *shape  // set for nested values
	// absent is true for a table's field that is not read from the file. Its value is constant, or null if that is nil.
	absent   bool
	constant *columns.Constant
}

// replaceLoad gives the kind another conversion.
func (k *kind) replaceLoad(load loader) { k.load, k.widen = load, nil }

// newKind returns the kind for a plan type.
func newKind(typ string, load func(encoding.Values, int) columns.Values) kind {
	return kind{Kind: columns.KindOf(typ), load: load}
}

// binaryStringKind returns the kind for strings that represent binary values.
func binaryStringKind(stored string, load func(encoding.Values, int) columns.Values) kind {
	return kind{Kind: columns.StoredKind("string", stored), load: load}
}

// columnKind returns the kind of a top-level column, which may be a scalar, a list or another nested value. For an
// unsupported column, the error describes the column's type. If hex is set, byte arrays without a logical type are
// read as binary instead of text.
func columnKind(c *parquet.Column, hex bool) (kind, error) {
	switch {
	case c.Leaf() && !c.Repeated():
		return leafKind(c, hex)
	case listSchemaOf(c) != nil:
		return listKind(c, hex)
	}
	return nestedKind(c, hex)
}

// scalarKind maps the type of a Parquet leaf column to a pipeline type. The logical type takes precedence over the
// physical type.
// https://github.com/apache/parquet-format/blob/master/LogicalTypes.md
func scalarKind(c *parquet.Column) (kind, error) {
	var logical pqformat.LogicalTypeValue
	if l := c.Type().LogicalType(); l != nil {
		logical = l.Value
	}
	physical := c.Type().Kind()
	switch t := logical.(type) {
	case *pqformat.StringType, *pqformat.EnumType:
		return newKind("string", loadStrings), nil
	case *pqformat.JsonType:
		return newKind("json", loadStrings), nil
	case *pqformat.UUIDType:
		return binaryStringKind(plan.UUID, formatFixed(16, columns.AppendUUID)), nil
	case *pqformat.IntType:
		name, widen := "int", kernel.Widen
		if !t.IsSigned {
			name, widen = "uint", widenUnsigned
		}
		k := columns.KindOf(fmt.Sprintf("%s%d", name, t.BitWidth))
		if physical == parquet.Int32 {
			return widenedKind(k, widen), nil
		}
		return kind{Kind: k, load: load64}, nil
	case *pqformat.DecimalType:
		k := columns.DecimalKind(int(t.Precision), int(t.Scale))
		if physical == parquet.Int32 && k.Type != "string" {
			return widenedKind(k, kernel.Widen), nil
		}
		return kind{Kind: k, load: decimalLoader(physical, k, int(t.Scale))}, nil
	case *pqformat.DateType:
		return widenedKind(columns.DateKind(), widenDates), nil
	case *pqformat.TimestampType:
		zone := plan.Local
		if t.IsAdjustedToUTC {
			zone = ""
		}
		return kind{Kind: columns.TimeKind(unitOf(t.Unit), zone), load: load64}, nil
	case *pqformat.TimeType: // a time of day, read as the duration since midnight
		zone := plan.Clock
		if t.IsAdjustedToUTC {
			zone = plan.ClockUTC
		}
		return kind{Kind: columns.DurationKind(unitOf(t.Unit), zone), load: timeOfDayLoader(physical, unitOf(t.Unit))}, nil
	case *pqformat.Float16Type:
		return newKind("float32", loadFloat16), nil
	case *pqformat.NullType:
		return newKind("string", loadNothing), nil
	case nil:
	default:
		return kind{}, fmt.Errorf("has type %s", strings.ToLower(logical.String()))
	}
	switch physical {
	case parquet.Boolean:
		return newKind("bool", loadBools), nil
	case parquet.Int32:
		return widenedKind(columns.KindOf("int32"), kernel.Widen), nil
	case parquet.Int64:
		return newKind("int64", load64), nil
	case parquet.Int96: // used only for timestamps
		return kind{Kind: columns.StoredKind("time", plan.Storage{Int96: true}.Stored("time")), load: loadInt96}, nil
	case parquet.Float:
		return widenedKind(columns.KindOf("float32"), widenFloats), nil
	case parquet.Double:
		return newKind("float64", load64), nil
	case parquet.ByteArray:
		return binaryStringKind(plan.Binary, loadStrings), nil
	}
	return kind{}, fmt.Errorf("has type %s", strings.ToLower(c.Type().String()))
}

func unitOf(u pqformat.TimeUnit) time.Duration {
	switch u.Value.(type) {
	case *pqformat.MilliSeconds:
		return time.Millisecond
	case *pqformat.MicroSeconds:
		return time.Microsecond
	}
	return time.Nanosecond
}

// asUint64s reinterprets 8-byte values as a []uint64 without copying. The library stores them in native byte order.
func asUint64s(v encoding.Values) []uint64 {
	b, _ := v.Data()
	if len(b) < 8 {
		return nil
	}
	return unsafe.Slice((*uint64)(unsafe.Pointer(unsafe.SliceData(b))), len(b)/8)
}

func loadNothing(encoding.Values, int) columns.Values { return columns.Values{} }

func load64(v encoding.Values, _ int) columns.Values { return columns.Values{N: asUint64s(v)} }

func loadBools(v encoding.Values, count int) columns.Values {
	b := v.Boolean()
	n := make([]uint64, min(count, len(b)*8))
	for i := range n {
		n[i] = uint64(b[i/8] >> (i % 8) & 1)
	}
	return columns.Values{N: n}
}

func timeOfDayLoader(physical parquet.Kind, unit time.Duration) func(encoding.Values, int) columns.Values {
	return func(v encoding.Values, count int) columns.Values {
		in := columns.Values{}
		if physical == parquet.Int32 {
			in = widener(kernel.Widen).load(v, count)
		} else {
			in.N = append(in.N, asUint64s(v)...)
		}
		return toDurations(in.N, unit)
	}
}

// julianEpoch is the Julian day of 1970-01-01.
const julianEpoch = 2440588

// loadInt96 converts INT96 timestamps, which hold the nanoseconds of the day followed by the Julian day.
func loadInt96(v encoding.Values, _ int) columns.Values {
	in := v.Int96()
	out := columns.Values{N: make([]uint64, len(in)), Nsec: make([]uint32, len(in))}
	for i, x := range in {
		ns := int64(uint64(x[1])<<32 | uint64(x[0]))
		out.N[i] = uint64((int64(int32(x[2]))-julianEpoch)*86400 + ns/1e9)
		out.Nsec[i] = uint32(ns % 1e9)
	}
	return out
}

func loadStrings(v encoding.Values, _ int) columns.Values {
	data, offsets := v.Data()
	return columns.Values{Data: data, Offsets: offsets, ValidUTF8: columns.AllValidUTF8(data, offsets)}
}

// formatFixed returns a load function that formats fixed-width values as strings.
func formatFixed(width int, write func(dst, b []byte) []byte) func(encoding.Values, int) columns.Values {
	return func(v encoding.Values, _ int) columns.Values {
		b, _ := v.Data()
		out := columns.Values{Offsets: []uint32{0}, ValidUTF8: true}
		for ; len(b) >= width; b = b[width:] {
			out.Data = write(out.Data, b[:width])
			out.Offsets = append(out.Offsets, uint32(len(out.Data)))
		}
		return out
	}
}

// loadFloat16 converts 16-bit floats (IEEE 754 binary16).
func loadFloat16(v encoding.Values, _ int) columns.Values {
	b, _ := v.Data()
	out := columns.Values{}
	for ; len(b) >= 2; b = b[2:] {
		h := binary.LittleEndian.Uint16(b)
		exp, frac := int(h>>10&31), float64(h&1023)
		f := math.Ldexp(1+frac/1024, exp-15)
		switch {
		case exp == 0:
			f = math.Ldexp(frac/1024, -14)
		case exp == 31 && frac == 0:
			f = math.Inf(1)
		case exp == 31:
			f = math.NaN()
		}
		if h>>15 == 1 {
			f = -f
		}
		out.N = append(out.N, math.Float64bits(f))
	}
	return out
}

// decimalLoader returns a load function for decimals of kind k, which are stored as unscaled integers.
func decimalLoader(physical parquet.Kind, k columns.Kind, scale int) func(encoding.Values, int) columns.Values {
	if k.Type != "string" && physical == parquet.Int64 {
		return load64
	}
	return func(v encoding.Values, count int) (out columns.Values) {
		out.Reset(&k)
		if k.Type != "string" {
			out.N = make([]uint64, 0, count)
		}
		for b := range byteValues(v) {
			if k.Type == "string" {
				out.AppendDigits(columns.Signed(b), scale)
			} else if w, ok := columns.BigEndian(b); !ok || !out.AppendDecimal(w, k.Form) {
				panic("decimal exceeds the precision of its column") // chunk.acquire converts the panic to an error
			}
		}
		return out
	}
}

// byteValues iterates over variable-length or fixed-length byte array values. It panics for other types.
func byteValues(v encoding.Values) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		if v.Kind() == encoding.ByteArray {
			data, offsets := v.ByteArray()
			for i := 1; i < len(offsets) && yield(data[offsets[i-1]:offsets[i]]); i++ {
			}
			return
		}
		for data, width := v.FixedLenByteArray(); width > 0 && len(data) >= width && yield(data[:width]); {
			data = data[width:]
		}
	}
}
