// Package ops implements the expression operations whose semantics differ from Go's operators, such as checked
// integer arithmetic, null handling and conversions. Each function works on one row, and package eval calls it for
// the rows of a batch.
//
// An operation that can fail takes a pointer to the expression's error. On failure, the operation returns a zero
// value, and stores its error through the pointer unless an earlier error is set. Nothing here allocates unless
// there is an error.
package ops

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/runink/runink/internal/types"
)

// Row errors that an expression can cause. Test for them with errors.Is.
var (
	ErrOverflow = errors.New("integer overflow")
	ErrDivide   = errors.New("division by zero")
	ErrNull     = errors.New("null")
	ErrConvert  = types.ErrConvert
	// ErrGuess marks a failure that is due to an inferred type, and so must not cost the row.
	ErrGuess = errors.New("the value differs from the sampled ones")
)

func fail(e *error, err error) {
	if *e == nil {
		*e = err
	}
}

// AddInt returns a+b.
func AddInt(e *error, a, b int64) int64 {
	c := a + b
	if (c > a) != (b > 0) && b != 0 {
		fail(e, ErrOverflow)
		return 0
	}
	return c
}

// SubInt returns a-b.
func SubInt(e *error, a, b int64) int64 {
	c := a - b
	if (c < a) != (b > 0) && b != 0 {
		fail(e, ErrOverflow)
		return 0
	}
	return c
}

// MulInt returns a*b.
func MulInt(e *error, a, b int64) int64 {
	c := a * b
	if a != 0 && (c/a != b || a == -1 && b == math.MinInt64) {
		fail(e, ErrOverflow)
		return 0
	}
	return c
}

// NegInt returns -a.
func NegInt(e *error, a int64) int64 { return SubInt(e, 0, a) }

// DivInt returns a/b, rounded towards zero.
func DivInt(e *error, a, b int64) int64 {
	switch b {
	case 0:
		fail(e, ErrDivide)
		return 0
	case -1:
		return NegInt(e, a)
	}
	return a / b
}

// Fail always fails, with the given message.
func Fail(e *error, message string) bool {
	fail(e, errors.New(message))
	return false
}

// ModInt returns the remainder of a/b, with the sign of a.
func ModInt(e *error, a, b int64) int64 {
	if b == 0 {
		fail(e, ErrDivide)
		return 0
	}
	if b == -1 {
		return 0
	}
	return a % b
}

// Signed converts an unsigned integer to the int64 that expressions compute with.
func Signed(e *error, v uint64) int64 {
	if v > math.MaxInt64 {
		fail(e, ErrOverflow)
		return 0
	}
	return int64(v)
}

// IntOf returns f without its fraction.
func IntOf(e *error, f float64) int64 {
	if !(f >= -(1<<63) && f < 1<<63) {
		fail(e, fmt.Errorf("%w %v to an integer", ErrConvert, f))
		return 0
	}
	return int64(f)
}

// IntOfString parses a decimal integer.
func IntOfString(e *error, s string) int64 {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		fail(e, fmt.Errorf("%w %.100q to an integer", ErrConvert, s))
	}
	return n
}

// FloatOfString parses a number.
func FloatOfString(e *error, s string) float64 {
	f, err := strconv.ParseFloat(s, 64)
	if err != nil || math.IsNaN(f) || math.IsInf(f, 0) {
		fail(e, fmt.Errorf("%w %.100q to a number", ErrConvert, s))
		return 0
	}
	return f
}

// Scale returns d times f.
func Scale(e *error, d time.Duration, f float64) time.Duration {
	return time.Duration(IntOf(e, float64(d)*f))
}

// FormatInt returns v in decimal.
func FormatInt(v int64) string { return strconv.FormatInt(v, 10) }

// FormatFloat returns the shortest decimal that reads back as v.
func FormatFloat(v float64) string { return strconv.FormatFloat(v, 'g', -1, 64) }

// FormatBool returns true or false.
func FormatBool(v bool) string { return strconv.FormatBool(v) }

// AbsInt returns the absolute value.
func AbsInt(e *error, v int64) int64 {
	if v < 0 {
		return NegInt(e, v)
	}
	return v
}
