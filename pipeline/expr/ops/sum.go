package ops

import (
	"errors"
	"fmt"
)

// ErrSum marks a sum of integers or decimals that does not fit its type. It fails the run, because a sum without some of
// its rows would be wrong.
var ErrSum = errors.New("the sum does not fit")

// AddWide returns the low 64 bits of a+b and counts in carry how often they wrapped around, so that the order of the rows
// does not decide whether a sum fits. The sum fits 64 bits if the carry is 0 at its end.
func AddWide(carry *int64, a, b int64) int64 {
	c := a + b
	switch {
	case b > 0 && c < a:
		*carry++
	case b < 0 && c > a:
		*carry--
	}
	return c
}

// SumError returns an ErrSum if the sum of a column has a carry or err is an overflow, and else err.
func SumError(column string, carry int64, err error) error {
	if carry != 0 || errors.Is(err, ErrOverflow) {
		return fmt.Errorf("%s: %w 64 bits, or the 18 digits of a decimal", column, ErrSum)
	}
	return err
}
