package types

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Span is the value of an interval. Its fields are independent, because months and days vary in length. For order and
// equality, a month has 30 days and a day has 24 hours.
type Span struct {
	Months, Days int32
	Micros       int64
}

// Lengths in microseconds.
const (
	Second = 1_000_000
	Minute = 60 * Second
	Hour   = 60 * Minute
	Day    = 24 * Hour
)

// DaysPerMonth applies where a span has no start.
const DaysPerMonth = 30

// ErrRange is the error for a result that its type cannot hold.
var ErrRange = errors.New("out of range")

var errSpanRange = fmt.Errorf("the interval is %w", ErrRange)

// NewSpan checks the range of the fields.
func NewSpan(months, days, micros int64) (Span, error) {
	s := Span{int32(months), int32(days), micros}
	if int64(s.Months) != months || int64(s.Days) != days {
		return Span{}, errSpanRange
	}
	return s, nil
}

// Elapsed returns a length of time as days and a rest.
func Elapsed(micros int64) Span { return Span{Days: int32(micros / Day), Micros: micros % Day} }

// length returns whole days, and a rest that is not negative.
func (s Span) length() (days, micros int64) {
	days = int64(s.Months)*DaysPerMonth + int64(s.Days) + s.Micros/Day
	micros = s.Micros % Day
	if micros < 0 {
		return days - 1, micros + Day
	}
	return days, micros
}

// Add returns s + n × other.
func (s Span) Add(n int64, other Span) (Span, error) {
	const smallFactor, smallMicros = 1 << 10, 1 << 52 // Nothing can overflow 64 bits.
	if within(n, smallFactor) && within(s.Micros, smallMicros) && within(other.Micros, smallMicros) {
		return NewSpan(int64(s.Months)+n*int64(other.Months), int64(s.Days)+n*int64(other.Days), s.Micros+n*other.Micros)
	}
	sum := func(a, b int64) *big.Int {
		z := big.NewInt(n)
		return z.Add(z.Mul(z, big.NewInt(b)), big.NewInt(a))
	}
	months := sum(int64(s.Months), int64(other.Months))
	days := sum(int64(s.Days), int64(other.Days))
	micros := sum(s.Micros, other.Micros)
	if !months.IsInt64() || !days.IsInt64() || !micros.IsInt64() {
		return Span{}, errSpanRange
	}
	return NewSpan(months.Int64(), days.Int64(), micros.Int64())
}

func within(n, limit int64) bool { return -limit < n && n < limit }

// Scale multiplies a span. A fraction of a month becomes days, and a fraction of a day becomes microseconds.
func (s Span) Scale(factor *big.Rat) (Span, error) {
	// Each product is split on its own, as in both databases. The rests are in units of the denominator.
	split := func(n *big.Int, by *big.Int) (whole, rest *big.Int) {
		return new(big.Int).QuoRem(new(big.Int).Mul(n, by), factor.Denom(), new(big.Int))
	}
	months, monthRest := split(big.NewInt(int64(s.Months)), factor.Num())
	days, dayRest := split(big.NewInt(int64(s.Days)), factor.Num())
	monthDays, monthRest := split(monthRest, big.NewInt(DaysPerMonth))
	carried, dayRest := split(dayRest.Add(dayRest, monthRest), big.NewInt(1))
	days.Add(days, monthDays.Add(monthDays, carried))
	if rest := divideToEven(new(big.Int).Mul(dayRest, big.NewInt(Day)), factor.Denom()); rest.CmpAbs(big.NewInt(Day)) == 0 {
		days.Add(days, big.NewInt(int64(rest.Sign())))
		dayRest.SetInt64(0)
	}
	micros := new(big.Int).Mul(big.NewInt(s.Micros), factor.Num())
	micros = divideToEven(micros.Add(micros, dayRest.Mul(dayRest, big.NewInt(Day))), factor.Denom())
	if !months.IsInt64() || !days.IsInt64() || !micros.IsInt64() {
		return Span{}, errSpanRange
	}
	return NewSpan(months.Int64(), days.Int64(), micros.Int64())
}

// AddTo adds the months, then the days, then the rest. A day that the month lacks becomes its last day.
func (s Span) AddTo(t time.Time) (time.Time, error) {
	first := t.AddDate(0, int(s.Months), 1-t.Day())
	day := min(t.Day(), DaysIn(first))
	t = first.AddDate(0, 0, day-1+int(s.Days)+int(s.Micros/Day))
	return CheckTime(t.Add(time.Duration(s.Micros%Day) * time.Microsecond))
}

// DaysIn returns the length of the month of t.
func DaysIn(t time.Time) int { return time.Date(t.Year(), t.Month()+1, 0, 0, 0, 0, 0, time.UTC).Day() }

// IsDayInRange reports whether a number of days since 1970 is a finite date. Files store it in 32 bits.
func IsDayInRange(days int64) bool { return within(days, math.MaxInt32) }

// CheckTime returns t in UTC if it is a finite timestamp. As in DuckDB, the microseconds since 1970 of the timestamp and of
// its date must fit in 64 bits.
func CheckTime(t time.Time) (time.Time, error) {
	if t.Before(time.UnixMicro(math.MinInt64/Day*Day)) || !t.Before(time.UnixMicro(math.MaxInt64)) {
		return time.Time{}, fmt.Errorf("the timestamp is %w", ErrRange)
	}
	return t.UTC(), nil
}

// String returns a text such as "1 year 2 days 03:00:00".
func (s Span) String() string {
	var parts []string
	for i, n := range []int32{s.Months / 12, s.Months % 12, s.Days} {
		unit := []string{"year", "month", "day"}[i]
		switch n {
		case 0:
		case 1, -1:
			parts = append(parts, fmt.Sprintf("%d %s", n, unit))
		default:
			parts = append(parts, fmt.Sprintf("%d %ss", n, unit))
		}
	}
	if s.Micros != 0 || parts == nil {
		parts = append(parts, formatClock(s.Micros/Second, s.Micros%Second*1000))
	}
	return strings.Join(parts, " ")
}

// ISO returns a text such as P14M2DT3.5S.
func (s Span) ISO() string {
	text := strconv.AppendInt(append(make([]byte, 0, 64), 'P'), int64(s.Months), 10)
	text = strconv.AppendInt(append(text, 'M'), int64(s.Days), 10)
	text = append(text, "DT"...)
	micros := uint64(s.Micros)
	if s.Micros < 0 {
		text = append(text, '-')
		micros = -micros
	}
	text = strconv.AppendUint(text, micros/Second, 10)
	if micros%Second != 0 {
		text = bytes.TrimRight(fmt.Appendf(text, ".%06d", micros%Second), "0")
	}
	return string(append(text, 'S'))
}

// Unit is a unit of time.
type Unit struct {
	Name, Plural string
	Length       Span
	short        string
}

var units = []Unit{
	{"millennium", "millennia", Span{Months: 12_000}, "mil mils millenniums"},
	{"century", "centuries", Span{Months: 1_200}, "c cent"},
	{"decade", "decades", Span{Months: 120}, "dec decs"},
	{"year", "years", Span{Months: 12}, "y yr yrs"},
	{"quarter", "quarters", Span{Months: 3}, ""},
	{"month", "months", Span{Months: 1}, "mon mons"},
	{"week", "weeks", Span{Days: 7}, "w"},
	{"day", "days", Span{Days: 1}, "d"},
	{"hour", "hours", Span{Micros: Hour}, "h hr hrs"},
	{"minute", "minutes", Span{Micros: Minute}, "m min mins"},
	{"second", "seconds", Span{Micros: Second}, "s sec secs"},
	{"millisecond", "milliseconds", Span{Micros: 1_000}, "ms msec msecs"},
	{"microsecond", "microseconds", Span{Micros: 1}, "us usec usecs"},
}

// Units returns the units of time, longest first.
func Units() []Unit { return slices.Clone(units) }

// UnitNamed finds a unit by any of its names.
func UnitNamed(name string) (Unit, bool) {
	name = strings.ToLower(name)
	for _, u := range units {
		if name == u.Name || name == u.Plural {
			return u, true
		}
		for short := range strings.FieldsSeq(u.short) {
			if name == short {
				return u, true
			}
		}
	}
	return Unit{}, false
}

// Duration returns the length of a span without months, and false if a duration cannot hold it.
func (s Span) Duration() (time.Duration, bool) {
	const maxDays = math.MaxInt64/1000/Day - 1
	days, micros := s.length()
	return time.Duration(days*Day+micros) * time.Microsecond, s.Months == 0 && max(days, -days) <= maxDays
}
