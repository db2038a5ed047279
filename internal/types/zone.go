package types

import (
	"fmt"
	"strings"
	"sync"
	"time"
)

// Zone returns the time zone with a name of the IANA database, which may be in lower case if its words are capitalized there.
func Zone(name string) (*time.Location, error) {
	if zone, ok := loadedZones.Load(name); ok {
		return zone.(*time.Location), nil
	}
	for _, spelling := range []string{name, strings.ToUpper(name), capitalized(name)} {
		if zone, err := time.LoadLocation(spelling); err == nil && spelling != "" && spelling != "Local" {
			loadedZones.Store(strings.Clone(name), zone)
			return zone, nil
		}
	}
	return nil, fmt.Errorf("unknown time zone %q; use a name such as Europe/Berlin", name)
}

// loadedZones saves reading the database for each row that names a zone.
var loadedZones sync.Map

func capitalized(name string) string {
	letters := []byte(strings.ToLower(name))
	for i, b := range letters {
		if isLetter(b) && (i == 0 || !isLetter(letters[i-1])) {
			letters[i] -= 'a' - 'A'
		}
	}
	return string(letters)
}

func offsetAt(t time.Time, zone *time.Location) time.Duration {
	_, seconds := t.In(zone).Zone()
	return time.Duration(seconds) * time.Second
}

// ClockIn returns the wall-clock time in zone at the instant t.
func ClockIn(t time.Time, zone *time.Location) time.Time { return t.Add(offsetAt(t, zone)) }

// InstantIn returns the instant at which the wall-clock time in zone is t. It resolves clock changes as PostgreSQL does.
func InstantIn(t time.Time, zone *time.Location) time.Time {
	const day = 24 * time.Hour
	if later := t.Add(-offsetAt(t.Add(day), zone)); ClockIn(later, zone).Equal(t) {
		return later
	}
	return t.Add(-offsetAt(t.Add(-day), zone))
}
