package ops

import (
	"fmt"
	"math"
	"time"
	_ "time/tzdata" // a slice has no files of zones
)

// Zone returns a zone of the IANA database.
func Zone(name string) (*time.Location, error) {
	zone, err := time.LoadLocation(name)
	if err != nil || name == "" || name == "Local" {
		return nil, fmt.Errorf("%q is no time zone; write one such as Europe/Berlin", name)
	}
	return zone, nil
}

func offset(t time.Time, zone *time.Location) time.Duration {
	_, seconds := t.In(zone).Zone()
	return time.Duration(seconds) * time.Second
}

// Local returns what the clocks of a zone show at t.
func Local(t time.Time, zone *time.Location) time.Time { return t.Add(offset(t, zone)) }

// UTC returns when the clocks of a zone show t. It decides as PostgreSQL does where they are changed.
func UTC(t time.Time, zone *time.Location) time.Time {
	const day = 24 * time.Hour
	if later := t.Add(-offset(t.Add(day), zone)); Local(later, zone).Equal(t) {
		return later
	}
	return t.Add(-offset(t.Add(-day), zone))
}

// AddMonths keeps the day of the month where it can.
func AddMonths(e *error, t time.Time, n int64) time.Time {
	if most := int64(12 * 100_000); n > most || n < -most {
		fail(e, ErrOverflow)
		return t
	}
	first := t.AddDate(0, 0, 1-t.Day()).AddDate(0, int(n), 0)
	return first.AddDate(0, 0, min(t.Day(), first.AddDate(0, 1, -1).Day())-1)
}

// MonthsBetween counts the beginnings of months.
func MonthsBetween(from, to time.Time) int64 {
	return 12*(Year(to)-Year(from)) + Month(to) - Month(from)
}

// DaysBetween counts the beginnings of days.
func DaysBetween(from, to time.Time) int64 {
	return (Date(to).Unix() - Date(from).Unix()) / (24 * 60 * 60)
}

// Week returns the number of the week as ISO 8601 counts it.
func Week(t time.Time) int64 {
	_, week := t.UTC().ISOWeek()
	return int64(week)
}

// WeekYear returns the year to which the Week belongs.
func WeekYear(t time.Time) int64 {
	year, _ := t.UTC().ISOWeek()
	return int64(year)
}

// The seconds since 1970 at which the year 1 begins and the year 9999 ends.
const firstSecond, lastSecond = -62135596800, 253402300799

// FromUnix returns the time that many seconds after the beginning of 1970.
func FromUnix(e *error, seconds int64) time.Time {
	if seconds < firstSecond || seconds > lastSecond {
		fail(e, fmt.Errorf("%w: the time is not within the years 1 to 9999; divide milliseconds by 1000", ErrOverflow))
		return time.Time{}
	}
	return time.Unix(seconds, 0).UTC()
}

// FromUnixFloat is FromUnix to the microsecond, which is what a float keeps of today's times.
func FromUnixFloat(e *error, seconds float64) time.Time {
	whole := math.Floor(seconds)
	if !(whole >= firstSecond && whole <= lastSecond) {
		return FromUnix(e, math.MaxInt64)
	}
	return FromUnix(e, int64(whole)).Add(time.Duration(math.Round((seconds-whole)*1e6)) * time.Microsecond)
}

// Unix returns the whole seconds since the beginning of 1970.
func Unix(t time.Time) int64 { return t.Unix() }
