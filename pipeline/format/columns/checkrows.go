package columns

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/sdk"
	"github.com/runink/runink/sdk/frame"
)

// IsDate reports whether f is a time field that is written as a date only.
func IsDate(f *plan.Field) bool { return f.Type == "time" && f.Layout == time.DateOnly }

// DayOf converts a Unix time in seconds to days since 1970, rounding down.
func DayOf(sec int64) int64 {
	if sec < 0 {
		sec -= 86399
	}
	return sec / 86400
}

// CheckRows implements format.Columnar.CheckRows. The check is needed because a value may not fit the type in
// plan.Field.Stored, and a Go step can produce invalid JSON. Trailing columns that need no check are not decoded.
func CheckRows(columns []byte, rows int, fields []plan.Field) ([]error, error) {
	for len(fields) > 0 && !needsCheck(&fields[len(fields)-1]) {
		fields = fields[:len(fields)-1]
	}
	c := frame.NewCols(columns, uint32(rows))
	r := rowChecker{rows: rows}
	for i := range fields {
		if r.field, r.nulls = &fields[i], nil; r.field.Nullable {
			r.nulls = c.Fixed(1)
		}
		switch form := FormOf(r.field.Type); form.Family {
		case "string":
			c.Strings()
		case "json", "list":
			lens, data := c.Strings()
			if r.field.NullElements {
				form.Elem = "" // the list may have null elements, so check only that it is valid JSON
			}
			r.checkNested(lens, data, form.Elem)
		case "time":
			sec, nsec := c.Fixed(8), c.Fixed(4)
			r.checkTimes(sec, nsec)
		case "duration":
			r.checkDurations(c.Fixed(8))
		case "decimal":
			low, high := c.Fixed(8), c.Fixed(form.ExtraWidth())
			r.checkDecimals(low, high)
		default:
			c.Fixed(form.Width())
		}
	}
	if err := c.Err(); err != nil {
		return nil, fmt.Errorf("read columns: %w", err)
	}
	return r.rowErrors, nil
}

func needsCheck(f *plan.Field) bool {
	_, list := plan.Element(f.Type)
	return list || f.Type == "json" || f.Type == "time" || f.Stored != "" && f.Type != "string"
}

// rowChecker collects the first error of each row.
type rowChecker struct {
	rows      int
	rowErrors []error
	lists     ListReader

	field *plan.Field // the column being checked
	nulls []byte
}

// reject records an error for the row, unless the value is only the placeholder for a null.
func (r *rowChecker) reject(row int, err error) {
	if r.nulls != nil && r.nulls[row] != 0 {
		return
	}
	if r.rowErrors == nil {
		r.rowErrors = make([]error, r.rows)
	}
	if r.rowErrors[row] == nil {
		r.rowErrors[row] = &sdk.RowError{Field: r.field.Name, Err: err}
	}
}

func (r *rowChecker) checkNested(lens, data []byte, elem string) {
	for k := range len(lens) / 4 {
		if n := frame.Len(lens, k); n > 0 {
			if _, err := r.lists.parse(data[:n], elem); err != nil {
				r.reject(k, err)
			}
			data = data[n:]
		}
	}
}

func (r *rowChecker) checkTimes(sec, nsec []byte) {
	if IsDate(r.field) {
		for k := range len(nsec) / 4 {
			if s := int64(frame.U64(sec, k)); (s < math.MinInt32*86400 || s >= (math.MaxInt32+1)*86400) && !types.AreInfinite(s) {
				r.reject(k, errYear)
			}
		}
		return
	}
	// A format may write milliseconds even if the stored unit is seconds.
	unit := r.field.Storage().Unit
	perSecond := int64(time.Second / min(unit, time.Millisecond))
	minSec, maxSec := math.MinInt64/perSecond, math.MaxInt64/perSecond
	for k := range len(nsec) / 4 {
		s, n := int64(frame.U64(sec, k)), frame.U32(nsec, k)
		if n != 0 && n%uint32(unit) != 0 {
			r.reject(k, precisionError(unit))
		} else if (s < minSec || s >= maxSec) && !types.AreInfinite(s) && !fitsInt64(s, int64(n)*perSecond/1e9, perSecond) {
			r.reject(k, errYear)
		}
	}
}

// fitsInt64 reports whether seconds*perSecond + fraction fits in an int64.
func fitsInt64(seconds, fraction, perSecond int64) bool {
	n := big.NewInt(seconds)
	return n.Add(n.Mul(n, big.NewInt(perSecond)), big.NewInt(fraction)).IsInt64()
}

func (r *rowChecker) checkDurations(col []byte) {
	s := r.field.Storage()
	for k := 0; k < len(col)/8 && s.Unit != 0; k++ {
		if d := time.Duration(frame.U64(col, k)); d%s.Unit != 0 {
			r.reject(k, fmt.Errorf("the duration is not a whole number of %ss, the unit of the output column", unitName(s.Unit)))
		} else if s.IsClock() && (d < 0 || d > 24*time.Hour) {
			r.reject(k, errClock)
		}
	}
}

func (r *rowChecker) checkDecimals(low, high []byte) {
	if r.field.Stored == "" {
		return
	}
	digits := r.field.Digits()
	if len(high) == 0 && (plan.Wide{Low: magnitudeBound(low)}).Fits(digits) {
		return
	}
	for k := range len(low) / 8 {
		w := plan.Wide{Low: int64(frame.U64(low, k))}
		if len(high) > 0 {
			w.High = int64(frame.U64(high, k))
		}
		if !w.Fits(digits) {
			r.reject(k, fmt.Errorf("the decimal exceeds the %d digits of the output column; cast the column to %q", digits, r.field.Type))
		}
	}
}

// magnitudeBound returns a negative number that is at least as far from zero as each integer of a column.
func magnitudeBound(column []byte) int64 {
	var bits int64
	for ; len(column) >= 8; column = column[8:] {
		x := int64(frame.U64(column, 0))
		bits |= x ^ x>>63
	}
	return ^bits
}

func unitName(unit time.Duration) string {
	switch unit {
	case time.Second:
		return "second"
	case time.Millisecond:
		return "millisecond"
	}
	return "microsecond"
}

func precisionError(unit time.Duration) error {
	if unit == time.Microsecond {
		return errNano
	}
	return fmt.Errorf("the timestamp is not a whole number of %ss, the unit of the output column; use truncate(x, %[1]q)", unitName(unit))
}

// Errors for values that cannot be written.
var (
	errNano  = errors.New("the timestamp has nanoseconds, but the output column stores microseconds; use truncate(x, \"microsecond\")")
	errYear  = errors.New("the timestamp is out of range")
	errClock = errors.New("the time of day is not between 00:00 and 24:00")
)
