package ops

import (
	"fmt"
	"time"

	"github.com/runink/runink/pipeline/format/text"
)

// The functions of times and durations. Times are in UTC.

// Layout is how a time is written, in the form of package time.
type Layout string

// Unit is a part of a time that truncate knows.
type Unit string

// Units are those of Truncate.
var Units = []string{"microsecond", "millisecond", "second", "minute", "hour", "day", "week", "month", "quarter", "year"}

// Year returns the year of t.
func Year(t time.Time) int64 { return int64(t.UTC().Year()) }

// Month returns the month of t, from 1.
func Month(t time.Time) int64 { return int64(t.UTC().Month()) }

// Day returns the day of the month.
func Day(t time.Time) int64 { return int64(t.UTC().Day()) }

// Hour returns the hour of the day, from 0.
func Hour(t time.Time) int64 { return int64(t.UTC().Hour()) }

// Minute returns the minute of the hour.
func Minute(t time.Time) int64 { return int64(t.UTC().Minute()) }

// Second returns the second of the minute, without its fraction.
func Second(t time.Time) int64 { return int64(t.UTC().Second()) }

// Weekday returns the day of the week as ISO 8601 counts it: Monday is 1, Sunday 7.
func Weekday(t time.Time) int64 { return int64(t.UTC().Weekday()+6)%7 + 1 }

// Date returns the start of the day of t.
func Date(t time.Time) time.Time { return Truncate(t, "day") }

// Truncate returns the start of the unit in which t is. Weeks begin on Monday.
func Truncate(t time.Time, unit Unit) time.Time {
	t = t.UTC()
	year, month, day := t.Date()
	hour, minute, second := t.Clock()
	nano := 0
	switch unit {
	case "microsecond":
		nano = t.Nanosecond() / 1e3 * 1e3
	case "millisecond":
		nano = t.Nanosecond() / 1e6 * 1e6
	case "year":
		month, day, hour, minute, second = 1, 1, 0, 0, 0
	case "quarter":
		month, day, hour, minute, second = month-(month-1)%3, 1, 0, 0, 0
	case "month":
		day, hour, minute, second = 1, 0, 0, 0
	case "week":
		day, hour, minute, second = day+1-int(Weekday(t)), 0, 0, 0
	case "day":
		hour, minute, second = 0, 0, 0
	case "hour":
		minute, second = 0, 0
	case "minute":
		second = 0
	}
	return time.Date(year, month, day, hour, minute, second, nano, time.UTC)
}

// Hours returns d in hours.
func Hours(d time.Duration) float64 { return d.Hours() }

// Minutes returns d in minutes.
func Minutes(d time.Duration) float64 { return d.Minutes() }

// Seconds returns d in seconds.
func Seconds(d time.Duration) float64 { return d.Seconds() }

// Format writes t in a layout.
func Format(t time.Time, layout Layout) string { return t.UTC().Format(string(layout)) }

// FormatTime writes t as files have it.
func FormatTime(t time.Time) string { return string(text.AppendTime(nil, t, "")) }

// FormatDuration writes d as in 1h30m0s.
func FormatDuration(d time.Duration) string { return d.String() }

// TimeOf reads a time of ISO 8601, without zone in UTC.
func TimeOf(e *error, s string) time.Time { return TimeFromText(e, s, 0) }

// TimeOfLayout reads a time that is written in a layout.
func TimeOfLayout(e *error, s string, layout Layout) time.Time {
	t, err := text.Time([]byte(s), string(layout))
	if err != nil {
		fail(e, fmt.Errorf("%w %q to a time: %w", ErrConvert, s, err))
	}
	return t
}

// DateOf reads a time and returns the start of its day.
func DateOf(e *error, s string) time.Time {
	t := TimeOf(e, s)
	if *e != nil {
		return t
	}
	return Date(t)
}

// DurationOf reads a duration such as 1h30m.
func DurationOf(e *error, s string) time.Duration { return DurationFromText(e, s, 0) }

// Between returns a-b. A duration holds about 292 years.
func Between(e *error, a, b time.Time) time.Duration {
	d := a.Sub(b)
	if !b.Add(d).Equal(a) {
		fail(e, fmt.Errorf("%w: the times are more than 292 years apart; daysBetween counts their days", ErrOverflow))
	}
	return d
}
