// Package vector defines the only in-memory representation of rows in a worker: batches of typed columns.
//
// Every value is represented by a 64-bit word, so copying, hashing and spilling need no type-specific code, and the
// garbage collector has no pointers to follow. A batch is valid only during the call that receives it, and the
// receiver must not modify it.
package vector

import (
	"fmt"
	"math"
	"slices"
	"time"
	"unsafe"

	"github.com/runink/runink/internal/plan"
)

// Kind determines how the words of a vector are interpreted.
type Kind uint8

// Vector kinds.
const (
	Int   Kind = iota // integers, booleans, durations and decimals: the value is Hi·2⁶⁴ + N
	Float             // N holds the bits of a float64
	Time              // N holds Unix seconds and Hi holds nanoseconds
	Text              // strings, lists and JSON: N holds a span of Data
)

// Vector is one column of a batch. N holds the low word of each row and Hi the high word. Hi and Null may be empty
// if all their elements would be zero. The words of a null are zero.
type Vector struct {
	Kind Kind
	N    []int64
	Hi   []int64
	Null []bool
	Data []byte
	// Deferred, if set, takes the place of N. Only steps that opt in receive deferred columns.
	Deferred *Deferred

	// While N or Data is borrowed, these fields keep the vector's own buffers.
	ownN                  []int64
	ownData               []byte
	ownDeferred           *Deferred
	borrowsN, borrowsData bool
}

// A span packs a string's offset into the high bits of a word and its length into the low bits.
const (
	lengthBits = 28
	// MaxText is the maximum length of a string in bytes.
	MaxText = 1<<lengthBits - 1
)

// Span returns the word that refers to the string at Data[offset:offset+length].
func Span(offset, length int) int64 { return int64(offset)<<lengthBits | int64(length) }

// Unspan returns the offset and length of a span.
func Unspan(span int64) (offset, length int) { return int(span >> lengthBits), int(span & MaxText) }

// Len returns the number of rows.
func (v *Vector) Len() int { return len(v.N) }

// Reset gives the vector n rows with undefined words and no nulls. It reuses the vector's memory.
func (v *Vector) Reset(kind Kind, n int) {
	if v.borrowsN {
		v.N, v.borrowsN = v.ownN, false
	}
	if v.borrowsData {
		v.Data, v.borrowsData = v.ownData, false
	}
	v.Kind, v.N, v.Hi, v.Null, v.Data = kind, Sized(v.N, n), v.Hi[:0], v.Null[:0], v.Data[:0]
	v.Deferred = nil
}

// Sized returns a slice of n elements with undefined contents, reusing the memory of s if it is large enough.
func Sized[T any](s []T, n int) []T {
	if cap(s) < n {
		return Allocate[T](n, max(n, min(2*cap(s), n+n/2)))
	}
	return s[:n]
}

// Zeros returns n zeros, in the memory of s if it is large enough. New memory is left untouched, so the page faults
// fall to the workers that fill it.
func Zeros[T any](s []T, n int) []T {
	if cap(s) < n {
		return allocateUntouched[T](n, n)
	}
	clear(s[:n])
	return s[:n]
}

// Grown extends s with zeros to length n.
func Grown[T any](s []T, n int) []T {
	oldLen := len(s)
	s = extended(s, n-oldLen)
	clear(s[oldLen:])
	return s
}

// extended extends s by count elements with undefined contents. It doubles the capacity, because the smaller growth
// steps of append produce more garbage.
func extended[T any](s []T, count int) []T {
	n := len(s) + count
	if n <= cap(s) {
		return s[:n]
	}
	out := Allocate[T](n, max(n, 2*cap(s)))
	copy(out, s)
	return out
}

// BorrowWords makes the vector use words as its N until the next Reset.
func (v *Vector) BorrowWords(words []int64) {
	if !v.borrowsN {
		v.ownN, v.borrowsN = v.N, true
	}
	v.N = slices.Clip(words)
}

// BorrowData makes the vector's spans refer to data until the next Reset.
func (v *Vector) BorrowData(data []byte) {
	if !v.borrowsData {
		v.ownData, v.borrowsData = v.Data, true
	}
	v.Data = slices.Clip(data)
}

// Cast reinterprets a slice as a slice of another type without copying. The types must not contain pointers.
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

// Floats returns the words of a float vector as a []float64, without copying.
func (v *Vector) Floats() []float64 { return Cast[float64](v.N) }

// Float returns the float in row i.
func (v *Vector) Float(i int) float64 { return math.Float64frombits(uint64(v.N[i])) }

// FloatWord returns the word that represents f.
func FloatWord(f float64) int64 { return int64(math.Float64bits(f)) }

// Bit returns 1 for true and 0 for false. It compiles to branchless code.
func Bit(b bool) int {
	if b {
		return 1
	}
	return 0
}

// Bytes returns the string in row i. The result is valid as long as the vector's rows are.
func (v *Vector) Bytes(i int) []byte {
	w := v.N[i]
	from := w >> lengthBits
	return v.Data[from : from+w&MaxText]
}

// String is like Bytes, but returns a string that aliases the vector's memory. Clone the string to retain it.
func (v *Vector) String(i int) string {
	b := v.Bytes(i)
	return unsafe.String(unsafe.SliceData(b), len(b))
}

// Time returns the timestamp in row i, in UTC.
func (v *Vector) Time(i int) time.Time { return time.Unix(v.N[i], v.High(i)).UTC() }

// High returns the high word of row i.
func (v *Vector) High(i int) int64 {
	if len(v.Hi) == 0 {
		return 0
	}
	return v.Hi[i]
}

// IsNull reports whether row i is null.
func (v *Vector) IsNull(i int) bool { return len(v.Null) > 0 && v.Null[i] }

// NonNull returns those of the given rows that are not null. It reuses dst, which may be the memory of rows.
func (v *Vector) NonNull(dst, rows []int32) []int32 {
	if len(v.Null) == 0 {
		return rows
	}
	dst = Sized(dst, len(rows))
	n := 0
	for _, row := range rows {
		dst[n] = row
		n += Bit(!v.Null[row])
	}
	return dst[:n]
}

// SetHigh sets the high word of row i.
func (v *Vector) SetHigh(i int, hi int64) {
	if len(v.Hi) == 0 {
		if hi == 0 {
			return
		}
		v.Hi = Grown(v.Hi, len(v.N))
	}
	v.Hi[i] = hi
}

// SetNull sets row i to null.
func (v *Vector) SetNull(i int) {
	if len(v.Null) == 0 {
		v.Null = Grown(v.Null, len(v.N))
	}
	v.Null[i], v.N[i] = true, 0
	v.SetHigh(i, 0)
}

// SetUint sets row i to an unsigned integer.
func (v *Vector) SetUint(i int, x uint64) {
	v.N[i] = int64(x)
	v.SetHigh(i, int64(x>>63))
}

// SetTime sets row i to a timestamp.
func (v *Vector) SetTime(i int, t time.Time) {
	v.N[i] = t.Unix()
	v.SetHigh(i, int64(t.Nanosecond()))
}

// SetString sets row i to a copy of s.
func (v *Vector) SetString(i int, s string) {
	start := len(v.Data)
	v.Data = append(v.Data, s...)
	v.EndText(i, start)
}

// SetBytes sets row i to a copy of b.
func (v *Vector) SetBytes(i int, b []byte) {
	start := len(v.Data)
	v.Data = append(v.Data, b...)
	v.EndText(i, start)
}

// EndText sets row i to the bytes that were appended to Data starting at offset from. It panics with a
// *LongTextError if there are more than MaxText bytes.
func (v *Vector) EndText(i, from int) {
	n := len(v.Data) - from
	if n > MaxText {
		panic(&LongTextError{n})
	}
	v.N[i] = Span(from, n)
}

// LongTextError reports that a step produced a string of more than MaxText bytes.
type LongTextError struct{ Bytes int }

// Error implements error.
func (e *LongTextError) Error() string {
	return fmt.Sprintf("value of %d bytes exceeds the limit of %d", e.Bytes, MaxText)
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

// SetValue sets row i to a string, bool, int64, uint64, plan.Wide, float64, time.Time or time.Duration, or to null
// if value is nil.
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
		panic(fmt.Sprintf("unsupported vector value of type %T", value))
	}
}

// Resize truncates the vector to n rows, or extends it with rows whose words are zero.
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

// Repeat sets the vector to n copies of the first row of src.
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
	const byHand = 64 // Beyond these, copying is faster.
	for i := range s[:min(len(s), byHand)] {
		s[i] = x
	}
	for n := byHand; n < len(s); {
		n += copy(s[n:], s[:n])
	}
	return s
}

// Count sets the vector to n consecutive integers starting at first.
func (v *Vector) Count(first uint64, n int) {
	v.Reset(Int, n)
	for i := range v.N {
		v.N[i] = int64(first) + int64(i)
	}
}

// Size returns the size of the rows in bytes, including all of Data.
func (v *Vector) Size() int64 { return int64(8*(len(v.N)+len(v.Hi)) + len(v.Null) + len(v.Data)) }

// TextSize returns the total length of the strings in the given rows, or in all rows if rows is nil.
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
