package sqldb

import (
	"errors"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
)

// Measured is how many rows of a source are asked what a column holds, where its type in the database allows more than any
// type of the engine. A later row that does not fit is rejected.
const Measured = 1_000_000

// Layouts of times without a zone, as databases write them.
const (
	DateLayout   = "2006-01-02"
	SecondLayout = "2006-01-02 15:04:05"
	TimeLayout   = "2006-01-02 15:04:05.999999"
)

// Exact returns the engine's type for exact numbers: one that holds them with all digits, or else text. greatest is the
// greatest absolute value as the database writes it, and scale the number of digits behind the point.
func Exact(greatest string, scale int) string {
	whole, _, _ := strings.Cut(greatest, ".")
	_, err := strconv.ParseInt(whole, 10, 64)
	switch digits := len(strings.TrimLeft(whole, "0")) + scale; {
	case err != nil && !errors.Is(err, strconv.ErrRange), digits > plan.WideDigits: // NaN, Infinity, or no value at all
		return "string"
	case err == nil && scale == 0:
		return "int64"
	default:
		return plan.DecimalOf(digits, scale)
	}
}
