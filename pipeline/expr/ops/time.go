package ops

import (
	"fmt"
	"strings"
	"time"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/internal/types/text"
)

// This file implements the timestamp and duration functions. Timestamps are in UTC.

// Layout is a timestamp format in the notation of package time.
type Layout string

// Unit is a unit of time that Truncate accepts.
type Unit string

// Units lists the units that Truncate accepts.
var Units = []string{"microsecond", "millisecond", "second", "minute", "hour", "day", "week", "month", "quarter", "year"}

// Year returns the year of t.
func Year(t time.Time) int64 { return int64(t.UTC().Year()) }

// Month returns the month of t, from 1 to 12.
func Month(t time.Time) int64 { return int64(t.UTC().Month()) }

// Day returns the day of the month.
func Day(t time.Time) int64 { return int64(t.UTC().Day()) }

// Hour returns the hour of the day, from 0 to 23.
func Hour(t time.Time) int64 { return int64(t.UTC().Hour()) }

// Minute returns the minute of the hour.
func Minute(t time.Time) int64 { return int64(t.UTC().Minute()) }

// Second returns the second of the minute, without its fraction.
func Second(t time.Time) int64 { return int64(t.UTC().Second()) }

// Weekday returns the ISO 8601 day of the week, from 1 for Monday to 7 for Sunday.
func Weekday(t time.Time) int64 { return int64(t.UTC().Weekday()+6)%7 + 1 }

// Date returns the start of the day of t.
func Date(t time.Time) time.Time { return Truncate(t, "day") }

// Truncate returns the start of the unit that contains t. Weeks start on Monday.
func Truncate(t time.Time, unit Unit) time.Time {
	const day = 24 * 60 * 60
	switch t = t.UTC(); unit {
	case "microsecond":
		return t.Truncate(time.Microsecond)
	case "millisecond":
		return t.Truncate(time.Millisecond)
	case "second":
		return roundDown(t.Unix(), 1)
	case "minute":
		return roundDown(t.Unix(), 60)
	case "hour":
		return roundDown(t.Unix(), 60*60)
	case "day":
		return roundDown(t.Unix(), day)
	case "week":
		return roundDown(t.Unix()-(Weekday(t)-1)*day, day)
	case "month":
		return roundDown(t.Unix()-(Day(t)-1)*day, day)
	case "quarter":
		year, month, _ := t.Date()
		return time.Date(year, month-(month-1)%3, 1, 0, 0, 0, 0, time.UTC)
	}
	return roundDown(t.Unix()-int64(t.YearDay()-1)*day, day)
}

// roundDown returns the time for the last multiple of unit that is not after the given Unix seconds.
func roundDown(seconds, unit int64) time.Time {
	rest := seconds % unit
	return time.Unix(seconds-rest-rest>>63&unit, 0).UTC()
}

// Hours returns d in hours.
func Hours(d time.Duration) float64 { return d.Hours() }

// Minutes returns d in minutes.
func Minutes(d time.Duration) float64 { return d.Minutes() }

// Seconds returns d in seconds.
func Seconds(d time.Duration) float64 { return d.Seconds() }

// Format formats t with layout.
func Format(t time.Time, layout Layout) string { return t.UTC().Format(string(layout)) }

// FormatTime formats t in the same way as in output files.
func FormatTime(t time.Time) string { return string(text.AppendTime(nil, t, "")) }

// FormatDuration formats d in the form 1h30m0s.
func FormatDuration(d time.Duration) string { return d.String() }

// TimeOf parses an ISO 8601 timestamp. A timestamp without a zone is in UTC.
func TimeOf(e *error, s string) time.Time { return TimeFromText(e, s, 0) }

// TimeOfLayout parses a timestamp with layout.
func TimeOfLayout(e *error, s string, layout Layout) time.Time {
	t, err := text.Time([]byte(s), string(layout))
	if err != nil {
		fail(e, fmt.Errorf("%w %.100q to a time: %w", ErrConvert, s, err))
	}
	return t
}

// TimeMember parses a date or a timestamp within a nested value. Unlike TryTime, it accepts the infinities, and the years
// before 0 and after 9999.
func TimeMember(s string) (time.Time, bool) {
	if t, err := text.Time([]byte(strings.TrimSpace(s)), ""); err == nil {
		return t, true
	}
	typ := types.Date
	if strings.Contains(s, ":") {
		typ = types.TimestampTZ
	}
	v, err := typ.Parse(s)
	if err != nil {
		return time.Time{}, false
	}
	return v.(time.Time), true
}

// DateOf parses a timestamp and returns the start of its day.
func DateOf(e *error, s string) time.Time {
	t := TimeOf(e, s)
	if *e != nil {
		return t
	}
	return Date(t)
}

// DurationOf parses a duration such as 1h30m.
func DurationOf(e *error, s string) time.Duration { return DurationFromText(e, s, 0) }

// Between returns a-b. It fails if the result exceeds the range of a duration, which is about 292 years.
func Between(e *error, a, b time.Time) time.Duration {
	d := a.Sub(b)
	if !b.Add(d).Equal(a) {
		fail(e, fmt.Errorf("%w: the times are more than 292 years apart; use daysBetween instead", ErrOverflow))
	}
	return d
}
