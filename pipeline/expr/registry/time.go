package registry

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"slices"
	"time"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/ops"
)

func addTimes(t table) {
	for _, unit := range types.Units() {
		t.add("to_"+unit.Plural, checkedUnary(func(n int64) (types.Span, error) { return types.Span{}.Add(n, unit.Length) }))
	}
	t.add("age", checkedBinary(age))
	t.add("make_time", takes(types.Int64, types.Int64, types.Float64).returns(types.Time, makeTime))
	t.add("make_timestamp_ms", takes(types.Int64).returns(types.Timestamp, func(a *Args) (types.Value, error) {
		return types.CheckTime(time.UnixMilli(a.int(0)))
	}))
	t.add("make_timestamp_ns", takes(types.Int64).returns(types.Type{Kind: types.TimestampKind, Scale: 9}, func(a *Args) (types.Value, error) {
		if a.int(0) == math.MaxInt64 || a.int(0) <= -math.MaxInt64 { // Files use these for the infinities.
			return nil, fmt.Errorf("the timestamp is %w", types.ErrRange)
		}
		return time.Unix(0, a.int(0)).UTC(), nil
	}))
	t.add("days_in_month", unary(func(t time.Time) int64 { return int64(types.DaysIn(t)) }))
	t.add("date_sub datesub", takes(types.Text, anyTime, anyTime).returns(types.Int64, wholeUnitsBetween))
	t.add("date_trunc", checkedBinary(truncateSpan), checkedBinary(truncateYears))
	t.add("time_bucket", checkedBinary(func(width types.Span, t time.Time) (time.Time, error) { return bucket(width, t, defaultOrigin(width)) }))
	t.add("time_bucket", takes(types.Interval, anyTime, anyTime).returns(anyTime, func(a *Args) (types.Value, error) { return bucket(a.span(0), a.time(1), a.time(2)) }))
	t.add("time_bucket", takes(types.Interval, anyTime, types.Interval).returns(anyTime, bucketWithOffset))
	steps := takes(anyTime, anyTime, types.Interval)
	t.add("generate_series", steps.returns(types.List(anyTime), series(true)))
	t.add("range", steps.returns(types.List(anyTime), series(false)))
}

func microsOfDay(t time.Time) int64 { return t.Sub(t.Truncate(24 * time.Hour)).Microseconds() }

// age subtracts field by field. A borrowed month has the length of the earlier time's month.
func age(later, earlier time.Time) (types.Span, error) {
	sign := int64(later.Compare(earlier))
	if sign < 0 {
		later, earlier = earlier, later
	}
	months := monthsBetween(earlier, later)
	days := later.Day() - earlier.Day()
	micros := microsOfDay(later) - microsOfDay(earlier)
	if micros < 0 {
		micros += types.Day
		days--
	}
	if days < 0 {
		days += types.DaysIn(earlier)
		months--
	}
	return types.NewSpan(sign*months, sign*int64(days), sign*micros)
}

func monthsBetween(from, to time.Time) int64 {
	return int64(12*(to.Year()-from.Year()) + int(to.Month()-from.Month()))
}

func makeTime(a *Args) (types.Value, error) {
	hour, minute, second := a.int(0), a.int(1), a.Values[2].(float64)
	micros := hour*types.Hour + minute*types.Minute + int64(math.Round(second*types.Second))
	if hour >= 0 && hour <= 24 && minute >= 0 && minute < 60 && math.Round(second*types.Second) >= 0 && second <= 60 && micros <= types.Day {
		return time.Duration(micros) * time.Microsecond, nil
	}
	return nil, fmt.Errorf("the time %d:%02d:%v is %w", hour, minute, second, types.ErrRange)
}

func unitNamed(name string) (types.Span, error) {
	unit, ok := types.UnitNamed(name)
	if !ok {
		return types.Span{}, fmt.Errorf("%.100q is not a unit of time", name)
	}
	return unit.Length, nil
}

func wholeUnitsBetween(a *Args) (types.Value, error) {
	unit, err := unitNamed(a.text(0))
	if err != nil {
		return nil, err
	}
	from, to := a.time(1), a.time(2)
	if unit.Months == 0 {
		micros := microsBetween(from, to)
		return a.exact(micros.Quo(micros, big.NewInt(int64(unit.Days)*types.Day+unit.Micros)))
	}
	sign := int64(to.Compare(from))
	if sign < 0 {
		from, to = to, from
	}
	months := monthsBetween(from, to)
	reached, err := types.Span{Months: int32(months)}.AddTo(from)
	if err != nil {
		return nil, err
	}
	if reached.After(to) {
		months--
	}
	return sign * months / int64(unit.Months), nil
}

func truncateSpan(name string, s types.Span) (types.Span, error) {
	unit, err := unitNamed(name)
	switch {
	case err != nil:
		return types.Span{}, err
	case unit.Months > 0:
		return types.Span{Months: s.Months - s.Months%unit.Months}, nil
	case unit.Days > 0:
		return types.Span{Months: s.Months, Days: s.Days - s.Days%unit.Days}, nil
	}
	s.Micros -= s.Micros % unit.Micros
	return s, nil
}

func series(includesEnd bool) Kernel {
	return func(a *Args) (types.Value, error) {
		end, step := a.time(1), a.span(2)
		fields := []int64{int64(step.Months), int64(step.Days), step.Micros}
		if slices.Min(fields) < 0 == (slices.Max(fields) > 0) {
			return nil, errors.New("the step of a series must not be zero, or have fields with different signs")
		}
		direction := types.Interval.Compare(step, types.Span{})
		var times []types.Value
		for t := a.time(0); end.Compare(t) == direction || includesEnd && t.Equal(end); {
			if err := ops.CheckSize(int64(len(times)+1), elementSize); err != nil {
				return nil, err
			}
			times = append(times, t)
			next, err := step.AddTo(t)
			if err != nil {
				return nil, err
			}
			t = next
		}
		return times, nil
	}
}

// truncateYears is date_trunc for the units that the engine lacks.
func truncateYears(name string, t time.Time) (time.Time, error) {
	if PartNamed(name) == "isoyear" {
		_, week := t.ISOWeek()
		sinceMonday := (int(t.Weekday()) + 6) % 7
		return t.Truncate(24*time.Hour).AddDate(0, 0, 7*(1-week)-sinceMonday), nil
	}
	unit, err := unitNamed(name)
	if err != nil {
		return time.Time{}, err
	}
	return bucket(unit, t, time.Date(0, 1, 1, 0, 0, 0, 0, time.UTC))
}

func defaultOrigin(width types.Span) time.Time {
	const firstMonday = 3
	if width.Months != 0 {
		return time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	}
	return time.Date(2000, 1, firstMonday, 0, 0, 0, 0, time.UTC)
}

// bucket returns the start of the period that contains t. Periods of months start on the first day.
func bucket(width types.Span, t, origin time.Time) (time.Time, error) {
	sinceStart := func(distance, width int64) int64 { return (distance%width + width) % width }
	length, err := types.Span{Micros: width.Micros}.Add(int64(width.Days), types.Span{Micros: types.Day})
	switch {
	case err != nil:
		return time.Time{}, err
	case width.Months > 0 && width == types.Span{Months: width.Months}:
		back := sinceStart(monthsBetween(origin, t), int64(width.Months))
		return types.CheckTime(time.Date(t.Year(), t.Month()-time.Month(back), 1, 0, 0, 0, 0, time.UTC))
	case width.Months != 0 || length.Micros <= 0:
		return time.Time{}, errors.New("the interval must be above 0, and have either only months or none")
	}
	back := new(big.Int).Mod(microsBetween(origin, t), big.NewInt(length.Micros))
	return types.Span{Micros: -back.Int64()}.AddTo(t.Truncate(time.Microsecond))
}

func bucketWithOffset(a *Args) (types.Value, error) {
	back, err := types.Span{}.Add(-1, a.span(2))
	if err != nil {
		return nil, err
	}
	shifted, err := back.AddTo(a.time(1))
	if err != nil {
		return nil, err
	}
	start, err := bucket(a.span(0), shifted, defaultOrigin(a.span(0)))
	if err != nil {
		return nil, err
	}
	return a.span(2).AddTo(start)
}

// microsBetween does not overflow, although a date in a file can be millions of years away.
func microsBetween(from, to time.Time) *big.Int {
	micros := big.NewInt(to.Unix() - from.Unix())
	micros.Mul(micros, big.NewInt(types.Second))
	return micros.Add(micros, big.NewInt(int64(to.Nanosecond()/1000-from.Nanosecond()/1000)))
}
