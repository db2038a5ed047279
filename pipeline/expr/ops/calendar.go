package ops

import (
	"fmt"
	"math"
	"time"
	_ "time/tzdata" // a slice has no time zone files
)

// AddMonths adds n months to t. It keeps the day of the month, or uses the last day of a shorter month.
func AddMonths(e *error, t time.Time, n int64) time.Time {
	if limit := int64(12 * 100_000); n > limit || n < -limit {
		fail(e, ErrOverflow)
		return t
	}
	first := t.AddDate(0, 0, 1-t.Day()).AddDate(0, int(n), 0)
	return first.AddDate(0, 0, min(t.Day(), first.AddDate(0, 1, -1).Day())-1)
}

// MonthsBetween returns the number of month boundaries between from and to.
func MonthsBetween(from, to time.Time) int64 {
	return 12*(Year(to)-Year(from)) + Month(to) - Month(from)
}

// DaysBetween returns the number of day boundaries between from and to.
func DaysBetween(from, to time.Time) int64 {
	return (Date(to).Unix() - Date(from).Unix()) / (24 * 60 * 60)
}

// Week returns the ISO 8601 week number of t.
func Week(t time.Time) int64 {
	_, week := t.UTC().ISOWeek()
	return int64(week)
}

// WeekYear returns the year that the ISO 8601 week of t belongs to.
func WeekYear(t time.Time) int64 {
	year, _ := t.UTC().ISOWeek()
	return int64(year)
}

// The Unix times of the first second of the year 1 and the last second of the year 9999.
const firstSecond, lastSecond = -62135596800, 253402300799

// FromUnix converts Unix seconds to a timestamp.
func FromUnix(e *error, seconds int64) time.Time {
	if seconds < firstSecond || seconds > lastSecond {
		fail(e, fmt.Errorf("%w: the time is outside the years 1 to 9999; if the value is in milliseconds, divide it by 1000", ErrOverflow))
		return time.Time{}
	}
	return time.Unix(seconds, 0).UTC()
}

// FromUnixFloat is like FromUnix, but accepts fractional seconds. It rounds to microseconds, which is the precision
// of a float64 for present-day timestamps.
func FromUnixFloat(e *error, seconds float64) time.Time {
	whole := math.Floor(seconds)
	if !(whole >= firstSecond && whole <= lastSecond) {
		return FromUnix(e, math.MaxInt64)
	}
	return FromUnix(e, int64(whole)).Add(time.Duration(math.Round((seconds-whole)*1e6)) * time.Microsecond)
}

// Unix returns t as whole Unix seconds.
func Unix(t time.Time) int64 { return t.Unix() }
