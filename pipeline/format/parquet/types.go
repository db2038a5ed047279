package parquet

import (
	"encoding/binary"
	"fmt"
	"iter"
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
	"unsafe"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding"
	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/vector"
)

// kind is what a column of a file is to a pipeline, and how it is stored.
type kind struct {
	columns.Kind
	// load makes values of a page's or a dictionary's.
	load  func(v encoding.Values, n int) columns.Values
	lists *lists // of a column of lists
	shape *shape // of a column of other nested values
}

// kindAs returns the kind of a type of the plan.
func kindAs(typ string, load func(encoding.Values, int) columns.Values) kind {
	return kind{Kind: columns.KindOf(typ), load: load}
}

// storedAs returns the kind of texts that stand for bytes.
func storedAs(stored string, load func(encoding.Values, int) columns.Values) kind {
	return kind{Kind: columns.StoredKind("string", stored), load: load}
}

// kindOf returns what a column is to a pipeline. An error says what it is instead. With hex, bytes of
// which the file says nothing are no text.
func kindOf(c *parquet.Column, hex bool) (kind, error) {
	switch {
	case c.Leaf() && !c.Repeated():
		return leafKind(c, hex)
	case listOf(c) != nil:
		return listType(c, hex)
	}
	return nestedKind(c, hex)
}

// typeOf is the table of types: the logical type decides, else the physical one.
// https://github.com/apache/parquet-format/blob/master/LogicalTypes.md
func typeOf(c *parquet.Column) (kind, error) {
	var logical pqformat.LogicalTypeValue
	if l := c.Type().LogicalType(); l != nil {
		logical = l.Value
	}
	physical := c.Type().Kind()
	switch t := logical.(type) {
	case *pqformat.StringType, *pqformat.EnumType:
		return kindAs("string", texts), nil
	case *pqformat.JsonType:
		return kindAs("json", texts), nil
	case *pqformat.UUIDType:
		return storedAs(plan.UUID, written(16, columns.AppendUUID)), nil
	case *pqformat.IntType:
		name := "int"
		if !t.IsSigned {
			name = "uint"
		}
		load := longs
		if physical == parquet.Int32 {
			load = ints
			if !t.IsSigned {
				load = uints
			}
		}
		return kindAs(fmt.Sprintf("%s%d", name, t.BitWidth), load), nil
	case *pqformat.DecimalType:
		k := columns.DecimalKind(int(t.Precision), int(t.Scale))
		return kind{Kind: k, load: decimals(physical, k, int(t.Scale))}, nil
	case *pqformat.DateType:
		return kind{Kind: columns.Kind{Type: "time", Form: columns.FormOf("time"), Second: 1, Layout: time.DateOnly}, load: days}, nil
	case *pqformat.TimestampType:
		zone := plan.Local
		if t.IsAdjustedToUTC {
			zone = ""
		}
		return kind{Kind: columns.TimeKind(unitOf(t.Unit), zone), load: longs}, nil
	case *pqformat.TimeType: // of day: how long ago midnight was
		zone := plan.Clock
		if t.IsAdjustedToUTC {
			zone = plan.ClockUTC
		}
		return kind{Kind: columns.DurationKind(unitOf(t.Unit), zone), load: sinceMidnight(physical, unitOf(t.Unit))}, nil
	case *pqformat.Float16Type:
		return kindAs("float32", halves), nil
	case *pqformat.NullType:
		return kindAs("string", func(encoding.Values, int) columns.Values { return columns.Values{} }), nil
	case nil:
	default:
		return kind{}, fmt.Errorf("has the type %s", strings.ToLower(logical.String()))
	}
	switch physical {
	case parquet.Boolean:
		return kindAs("bool", bools), nil
	case parquet.Int32:
		return kindAs("int32", ints), nil
	case parquet.Int64:
		return kindAs("int64", longs), nil
	case parquet.Int96: // only ever a timestamp
		return kind{Kind: columns.StoredKind("time", plan.Storage{Int96: true}.Stored("time")), load: julian}, nil
	case parquet.Float:
		return kindAs("float32", floats), nil
	case parquet.Double:
		return kindAs("float64", longs), nil
	case parquet.ByteArray:
		return storedAs(plan.Binary, texts), nil
	}
	return kind{}, fmt.Errorf("has the type %s", strings.ToLower(c.Type().String()))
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

// raw views values of 8 bytes, which the library holds in the order of this machine.
func raw(v encoding.Values) []uint64 {
	b, _ := v.Data()
	if len(b) < 8 {
		return nil
	}
	return unsafe.Slice((*uint64)(unsafe.Pointer(unsafe.SliceData(b))), len(b)/8)
}

func longs(v encoding.Values, _ int) columns.Values { return columns.Values{N: raw(v)} }

// widened makes 8 bytes of each value of 4.
func widened(in []int32, wide func(int32) uint64) columns.Values {
	n := make([]uint64, len(in))
	for i, x := range in {
		n[i] = wide(x)
	}
	return columns.Values{N: n}
}

func ints(v encoding.Values, _ int) columns.Values {
	return widened(v.Int32(), func(x int32) uint64 { return uint64(int64(x)) })
}

func uints(v encoding.Values, _ int) columns.Values {
	return widened(v.Int32(), func(x int32) uint64 { return uint64(uint32(x)) })
}

func days(v encoding.Values, _ int) columns.Values {
	return widened(v.Int32(), func(x int32) uint64 { return uint64(int64(x) * 86400) })
}

func floats(v encoding.Values, _ int) columns.Values {
	f := v.Float()
	n := make([]uint64, len(f))
	for i, x := range f {
		n[i] = math.Float64bits(float64(x))
	}
	return columns.Values{N: n}
}

func bools(v encoding.Values, count int) columns.Values {
	b := v.Boolean()
	n := make([]uint64, min(count, len(b)*8))
	for i := range n {
		n[i] = uint64(b[i/8] >> (i % 8) & 1)
	}
	return columns.Values{N: n}
}

func sinceMidnight(physical parquet.Kind, unit time.Duration) func(encoding.Values, int) columns.Values {
	return func(v encoding.Values, count int) columns.Values {
		in := columns.Values{}
		if physical == parquet.Int32 {
			in = ints(v, count)
		} else {
			in.N = append(in.N, raw(v)...)
		}
		return durations(in.N, unit)
	}
}

// julianEpoch is the Julian day of 1970-01-01.
const julianEpoch = 2440588

// julian reads INT96: nanoseconds of the day, then the Julian day.
func julian(v encoding.Values, _ int) columns.Values {
	in := v.Int96()
	out := columns.Values{N: make([]uint64, len(in)), Nsec: make([]uint32, len(in))}
	for i, x := range in {
		ns := int64(uint64(x[1])<<32 | uint64(x[0]))
		out.N[i] = uint64((int64(int32(x[2]))-julianEpoch)*86400 + ns/1e9)
		out.Nsec[i] = uint32(ns % 1e9)
	}
	return out
}

func texts(v encoding.Values, _ int) columns.Values {
	data, ends := v.Data()
	bits := uint64(0)
	for _, w := range vector.Cast[uint64](data) {
		bits |= w
	}
	for _, c := range data[len(data)&^7:] {
		bits |= uint64(c)
	}
	within := func(end uint32) bool { return int(end) < len(data) && !utf8.RuneStart(data[end]) }
	return columns.Values{Data: data, Ends: ends, Plain: bits&0x8080808080808080 == 0 || utf8.Valid(data) && !slices.ContainsFunc(ends, within)}
}

// written makes text of values of a fixed width.
func written(width int, write func(dst, b []byte) []byte) func(encoding.Values, int) columns.Values {
	return func(v encoding.Values, _ int) columns.Values {
		b, _ := v.Data()
		out := columns.Values{Ends: []uint32{0}, Plain: true}
		for ; len(b) >= width; b = b[width:] {
			out.Data = write(out.Data, b[:width])
			out.Ends = append(out.Ends, uint32(len(out.Data)))
		}
		return out
	}
}

// halves reads floats of 16 bits (IEEE 754, binary16).
func halves(v encoding.Values, _ int) columns.Values {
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

// decimals reads decimals of a kind, counted in their last digit.
func decimals(physical parquet.Kind, k columns.Kind, scale int) func(encoding.Values, int) columns.Values {
	switch {
	case k.Type == "string":
	case physical == parquet.Int32:
		return ints
	case physical == parquet.Int64:
		return longs
	}
	return func(v encoding.Values, count int) (out columns.Values) {
		if out.Reset(&k); k.Type != "string" {
			out.N = make([]uint64, 0, count)
		}
		for b := range byteValues(v) {
			if k.Type == "string" {
				out.AppendDigits(columns.Signed(b), scale)
			} else if w, ok := columns.BigEndian(b); !ok || !out.AppendDecimal(w, k.Form) {
				panic("a decimal has more digits than its column says") // take makes an error of it
			}
		}
		return out
	}
}

// byteValues yields values that are bytes of any length, or of one. It panics for others.
func byteValues(v encoding.Values) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		if v.Kind() == encoding.ByteArray {
			data, ends := v.ByteArray()
			for i := 1; i < len(ends) && yield(data[ends[i-1]:ends[i]]); i++ {
			}
			return
		}
		for data, width := v.FixedLenByteArray(); width > 0 && len(data) >= width && yield(data[:width]); {
			data = data[width:]
		}
	}
}
