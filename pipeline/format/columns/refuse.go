package columns

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk"
	"github.com/runink/runink/sdk/frame"
)

// IsDate reports whether a time is written as a day.
func IsDate(f *plan.Field) bool { return f.Type == "time" && f.Layout == time.DateOnly }

// DayOf returns the day since 1970 in which a second is.
func DayOf(sec int64) int64 {
	if sec < 0 {
		sec -= 86399
	}
	return sec / 86400
}

// Refuse says why a file cannot hold a row, as format.Columnar does. A value may not fit plan.Field.Stored, and a Go step can
// make JSON that is none. Columns behind the last one that can have such a value are not looked at.
func Refuse(columns []byte, rows int, fields []plan.Field) ([]error, error) {
	for len(fields) > 0 && !refusable(&fields[len(fields)-1]) {
		fields = fields[:len(fields)-1]
	}
	c := frame.NewCols(columns, uint32(rows))
	r := refusals{rows: rows}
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
				form.Elem = "" // no Go step has made it
			}
			r.nested(lens, data, form.Elem)
		case "time":
			sec, nsec := c.Fixed(8), c.Fixed(4)
			r.times(sec, nsec)
		case "duration":
			r.durations(c.Fixed(8))
		case "decimal":
			low, high := c.Fixed(8), c.Fixed(form.Rest())
			r.decimals(low, high)
		default:
			c.Fixed(form.Width())
		}
	}
	if err := c.Err(); err != nil {
		return nil, fmt.Errorf("read columns: %w", err)
	}
	return r.bad, nil
}

func refusable(f *plan.Field) bool {
	_, list := plan.Element(f.Type)
	return list || f.Type == "json" || f.Type == "time" || f.Stored != "" && f.Type != "string"
}

// refusals collects the first fault of each row.
type refusals struct {
	rows  int
	bad   []error
	lists ListReader

	field *plan.Field // the column at hand
	nulls []byte
}

// refuse records a fault, unless the value only fills the place of a null.
func (r *refusals) refuse(row int, err error) {
	if r.nulls != nil && r.nulls[row] != 0 {
		return
	}
	if r.bad == nil {
		r.bad = make([]error, r.rows)
	}
	if r.bad[row] == nil {
		r.bad[row] = &sdk.RowError{Field: r.field.Name, Err: err}
	}
}

func (r *refusals) nested(lens, data []byte, elem string) {
	for k := range len(lens) / 4 {
		if n := frame.Len(lens, k); n > 0 {
			if _, err := r.lists.parse(data[:n], elem); err != nil {
				r.refuse(k, err)
			}
			data = data[n:]
		}
	}
}

func (r *refusals) times(sec, nsec []byte) {
	if IsDate(r.field) {
		for k := range len(nsec) / 4 {
			if s := int64(frame.U64(sec, k)); s < math.MinInt32*86400 || s >= (math.MaxInt32+1)*86400 {
				r.refuse(k, errYear)
			}
		}
		return
	}
	// Where the unit is the second, a format may write milliseconds.
	unit := r.field.Storage().Unit
	per := int64(time.Second / min(unit, time.Millisecond))
	least, most := math.MinInt64/per, math.MaxInt64/per
	for k := range len(nsec) / 4 {
		s, n := int64(frame.U64(sec, k)), frame.U32(nsec, k)
		if n != 0 && n%uint32(unit) != 0 {
			r.refuse(k, tooFine(unit))
		} else if (s < least || s >= most) && !fits(s, int64(n)*per/1e9, per) {
			r.refuse(k, errYear)
		}
	}
}

// fits reports whether 64 bits hold seconds and a rest in a unit, per of which are a second.
func fits(seconds, rest, per int64) bool {
	n := big.NewInt(seconds)
	return n.Add(n.Mul(n, big.NewInt(per)), big.NewInt(rest)).IsInt64()
}

func (r *refusals) durations(col []byte) {
	s := r.field.Storage()
	for k := 0; k < len(col)/8 && s.Unit != 0; k++ {
		if d := time.Duration(frame.U64(col, k)); d%s.Unit != 0 {
			r.refuse(k, fmt.Errorf("the duration is no whole number of %ss, in which the file is written", unitName(s.Unit)))
		} else if s.IsClock() && (d < 0 || d > 24*time.Hour) {
			r.refuse(k, errClock)
		}
	}
}

func (r *refusals) decimals(low, high []byte) {
	digits := r.field.Digits()
	for k := 0; k < len(low)/8 && r.field.Stored != ""; k++ {
		w := plan.Wide{Low: int64(frame.U64(low, k))}
		if len(high) > 0 {
			w.High = int64(frame.U64(high, k))
		}
		if !w.Fits(digits) {
			r.refuse(k, fmt.Errorf("the decimal has more than the %d digits with which the file is written; cast the column to %q", digits, r.field.Type))
		}
	}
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

func tooFine(unit time.Duration) error {
	if unit == time.Microsecond {
		return errNano
	}
	return fmt.Errorf("the time is no whole number of %ss, in which the file is written; cut it with truncate(x, %[1]q)", unitName(unit))
}

// Why a value cannot be written.
var (
	errNano  = errors.New("the time has nanoseconds, and the file is written with microseconds; cut it with truncate(x, \"microsecond\")")
	errYear  = errors.New("the time is out of range")
	errClock = errors.New("the time of day is not between 00:00 and 24:00")
)
