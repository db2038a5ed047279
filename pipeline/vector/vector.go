// Package vector is the one form of rows in a worker's memory: batches of typed columns.
//
// Every value is one word, so copying, hashing and spilling need no code for each type, and the collector has no
// pointers to follow. A batch is valid during the call that receives it, and its receiver never changes it.
package vector

import (
	"fmt"
	"math"
	"slices"
	"time"
	"unsafe"

	"github.com/runink/runink/internal/plan"
)

// Kind says what the words of a vector mean.
type Kind uint8

// The kinds.
const (
	Int   Kind = iota // integers, truth values, durations and decimals: the value is Hi·2⁶⁴ + N
	Float             // N has the bits of a float64
	Time              // N has Unix seconds and Hi nanoseconds
	Text              // N has a span of Data; also lists and JSON
)

// Vector is a column of some rows. Hi and Null are empty if all their elements would be zero. A null has zero words.
type Vector struct {
	Kind Kind
	N    []int64
	Hi   []int64
	Null []bool
	Data []byte
	// Deferred, if it is set, stands for N. Only steps that ask for such columns get them.
	Deferred *Deferred

	// While N or Data is borrowed, the vector's own memory waits here.
	ownN               []int64
	ownData            []byte
	ownDeferred        *Deferred
	borrowsN, borrowsD bool
}

// A span has the offset of a text above its length.
const (
	lengthBits = 28
	// MaxText is the most bytes in one text.
	MaxText = 1<<lengthBits - 1
)

// Span returns the word of the text at Data[offset:offset+length].
func Span(offset, length int) int64 { return int64(offset)<<lengthBits | int64(length) }

// Unspan takes a span apart.
func Unspan(span int64) (offset, length int) { return int(span >> lengthBits), int(span & MaxText) }

// Len returns the number of rows.
func (v *Vector) Len() int { return len(v.N) }

// Reset gives the vector n rows with undefined words and no nulls. It keeps its memory.
func (v *Vector) Reset(kind Kind, n int) {
	if v.borrowsN {
		v.N, v.borrowsN = v.ownN, false
	}
	if v.borrowsD {
		v.Data, v.borrowsD = v.ownData, false
	}
	v.Kind, v.N, v.Hi, v.Null, v.Data = kind, Sized(v.N, n), v.Hi[:0], v.Null[:0], v.Data[:0]
	v.Deferred = nil
}

// Sized returns n elements of undefined content, in the memory of s if that is large enough.
func Sized[T any](s []T, n int) []T {
	if cap(s) < n {
		return make([]T, n, max(n, min(2*cap(s), n+n/2)))
	}
	return s[:n]
}

// Grown returns s with zeros appended up to length n.
func Grown[T any](s []T, n int) []T {
	had := len(s)
	s = extended(s, n-had)
	clear(s[had:])
	return s
}

// extended appends undefined elements. It doubles the memory, because append's smaller steps leave more garbage.
func extended[T any](s []T, more int) []T {
	n := len(s) + more
	if n <= cap(s) {
		return s[:n]
	}
	out := make([]T, n, max(n, 2*cap(s)))
	copy(out, s)
	return out
}

// BorrowWords makes n the words of the vector until the next Reset.
func (v *Vector) BorrowWords(n []int64) {
	if !v.borrowsN {
		v.ownN, v.borrowsN = v.N, true
	}
	v.N = slices.Clip(n)
}

// BorrowData makes data what the spans refer to until the next Reset.
func (v *Vector) BorrowData(data []byte) {
	if !v.borrowsD {
		v.ownData, v.borrowsD = v.Data, true
	}
	v.Data = slices.Clip(data)
}

// Cast views the memory of a slice as one of another type without pointers.
func Cast[To, From any](s []From) []To {
	var (
		to   To
		from From
	)
	n := uintptr(len(s)) * unsafe.Sizeof(from) / unsafe.Sizeof(to)
	if n == 0 {
		return nil
	}
	return unsafe.Slice((*To)(unsafe.Pointer(unsafe.SliceData(s))), n)
}

// Floats views the words of a vector of floats.
func (v *Vector) Floats() []float64 { return Cast[float64](v.N) }

// Float returns a float.
func (v *Vector) Float(i int) float64 { return math.Float64frombits(uint64(v.N[i])) }

// FloatWord returns the word of a float.
func FloatWord(f float64) int64 { return int64(math.Float64bits(f)) }

// Bit is 1 for true and 0 for false. It compiles to no branch.
func Bit(b bool) int {
	if b {
		return 1
	}
	return 0
}

// Bytes returns a text, which lives as long as the vector's rows.
func (v *Vector) Bytes(i int) []byte {
	w := v.N[i]
	from := w >> lengthBits
	return v.Data[from : from+w&MaxText]
}

// String is Bytes as a string. Whoever keeps it must clone it.
func (v *Vector) String(i int) string {
	b := v.Bytes(i)
	return unsafe.String(unsafe.SliceData(b), len(b))
}

// Time returns a time, in UTC.
func (v *Vector) Time(i int) time.Time { return time.Unix(v.N[i], v.High(i)).UTC() }

// High returns the second word of a row.
func (v *Vector) High(i int) int64 {
	if len(v.Hi) == 0 {
		return 0
	}
	return v.Hi[i]
}

// IsNull reports whether a row has no value.
func (v *Vector) IsNull(i int) bool { return len(v.Null) > 0 && v.Null[i] }

// SetHigh sets the second word of a row.
func (v *Vector) SetHigh(i int, hi int64) {
	if len(v.Hi) == 0 {
		if hi == 0 {
			return
		}
		v.Hi = Grown(v.Hi, len(v.N))
	}
	v.Hi[i] = hi
}

// SetNull takes the value of a row away.
func (v *Vector) SetNull(i int) {
	if len(v.Null) == 0 {
		v.Null = Grown(v.Null, len(v.N))
	}
	v.Null[i], v.N[i] = true, 0
	v.SetHigh(i, 0)
}

// SetUint sets an unsigned integer.
func (v *Vector) SetUint(i int, x uint64) {
	v.N[i] = int64(x)
	v.SetHigh(i, int64(x>>63))
}

// SetTime sets a time.
func (v *Vector) SetTime(i int, t time.Time) {
	v.N[i] = t.Unix()
	v.SetHigh(i, int64(t.Nanosecond()))
}

// SetString copies a text into the vector.
func (v *Vector) SetString(i int, s string) {
	at := len(v.Data)
	v.Data = append(v.Data, s...)
	v.EndText(i, at)
}

// SetBytes copies a text into the vector.
func (v *Vector) SetBytes(i int, b []byte) {
	at := len(v.Data)
	v.Data = append(v.Data, b...)
	v.EndText(i, at)
}

// EndText makes what was appended to Data from an offset on the text of a row. It panics with a *LongTextError if that
// is more than MaxText.
func (v *Vector) EndText(i, from int) {
	n := len(v.Data) - from
	if n > MaxText {
		panic(&LongTextError{n})
	}
	v.N[i] = Span(from, n)
}

// LongTextError says that a step has made a text of more than MaxText bytes.
type LongTextError struct{ Bytes int }

// Error gives the limit.
func (e *LongTextError) Error() string {
	return fmt.Sprintf("a value has %d bytes, and the limit is %d", e.Bytes, MaxText)
}

// Set copies row k of src to row i.
func (v *Vector) Set(i int, src *Vector, k int) {
	if src.IsNull(k) {
		v.SetNull(i)
		return
	}
	if len(v.Null) > 0 {
		v.Null[i] = false
	}
	if v.Kind == Text {
		v.SetBytes(i, src.Bytes(k))
		return
	}
	v.N[i] = src.N[k]
	v.SetHigh(i, src.High(k))
}

// SetValue sets a string, bool, int64, uint64, plan.Wide, float64, time.Time or time.Duration, or a null for nil.
func (v *Vector) SetValue(i int, value any) {
	switch x := value.(type) {
	case nil:
		v.SetNull(i)
	case string:
		v.SetString(i, x)
	case bool:
		v.N[i] = int64(Bit(x))
	case int64:
		v.N[i] = x
	case uint64:
		v.SetUint(i, x)
	case plan.Wide:
		v.SetWide(i, x)
	case float64:
		v.N[i] = FloatWord(x)
	case time.Time:
		v.SetTime(i, x)
	case time.Duration:
		v.N[i] = int64(x)
	default:
		panic(fmt.Sprintf("a vector holds no %T", value))
	}
}

// Resize cuts the vector to n rows, or appends rows of zero words.
func (v *Vector) Resize(n int) {
	v.N = resized(v.N, n)
	if len(v.Hi) > 0 {
		v.Hi = resized(v.Hi, n)
	}
	if len(v.Null) > 0 {
		v.Null = resized(v.Null, n)
	}
}

func resized[T any](s []T, n int) []T {
	if n <= len(s) {
		return s[:n]
	}
	return Grown(s, n)
}

// Repeat makes the vector n copies of the first row of src.
func (v *Vector) Repeat(src *Vector, n int) {
	v.Reset(src.Kind, n)
	v.BorrowData(src.Data)
	fill(v.N, src.N[0])
	if hi := src.High(0); hi != 0 {
		v.Hi = fill(Sized(v.Hi, n), hi)
	}
	if src.IsNull(0) {
		v.Null = fill(Sized(v.Null, n), true)
	}
}

func fill[T any](s []T, x T) []T {
	for i := range s {
		s[i] = x
	}
	return s
}

// Count makes the vector the n integers from first on.
func (v *Vector) Count(first uint64, n int) {
	v.Reset(Int, n)
	for i := range v.N {
		v.N[i] = int64(first) + int64(i)
	}
}

// Size returns the bytes that the rows take, with all of Data.
func (v *Vector) Size() int64 { return int64(8*(len(v.N)+len(v.Hi)) + len(v.Null) + len(v.Data)) }

// TextSize returns the bytes of the texts of some rows; nil stands for all.
func (v *Vector) TextSize(rows []int32) (n int) {
	if v.Kind != Text {
		return 0
	}
	if rows == nil {
		for _, w := range v.N {
			n += int(w & MaxText)
		}
	}
	for _, i := range rows {
		n += int(v.N[i] & MaxText)
	}
	return n
}
