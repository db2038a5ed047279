package ops

import (
	"fmt"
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
