package plan

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Storage says how a file with types holds a time or a duration. It changes no value: a time without a zone is
// calculated with as if it were in UTC, and a time of day is the duration since midnight.
//
// Its text is Field.Stored: a unit, and behind a space the zone, if there is one.
type Storage struct {
	// Unit is 0 for a duration that nothing is said of, which is text in files that have no type for durations.
	Unit time.Duration
	// Zone of a time is "" for UTC, Local, or the name of the zone in which readers show it. That of a duration is
	// "", Clock or ClockUTC.
	Zone string
	// Int96 says that Parquet files have the time in the 12 bytes that Spark and Hive write, which hold every time. Other
	// formats go by Unit.
	Int96 bool
}

const int96 = "int96"

// Elapsed is Field.Stored of a duration that is written as a spreadsheet shows it, such as 108:00:00. It has no unit.
const Elapsed = "elapsed"

// Zones that are no names.
const (
	Local    = "local"     // a time without a zone
	Clock    = "clock"     // a time of day
	ClockUTC = "clock-utc" // a time of day in UTC
)

var (
	units     = [...]time.Duration{time.Second, time.Millisecond, time.Microsecond, time.Nanosecond}
	unitNames = [...]string{"s", "ms", "us", "ns"}
)

// ParseStorage reads Field.Stored of a field of a type, false if it does not fit.
func ParseStorage(typ, stored string) (Storage, bool) {
	if stored == Elapsed {
		return Storage{}, typ == "duration"
	}
	if stored == int96 {
		return Storage{Unit: time.Microsecond, Int96: true}, typ == "time"
	}
	unit, zone, _ := strings.Cut(stored, " ")
	i, s := slices.Index(unitNames[:], unit), Storage{Zone: zone}
	if i < 0 {
		return Storage{}, false
	}
	s.Unit = units[i]
	if typ == "duration" {
		return s, zone == "" || s.IsClock()
	}
	return s, typ == "time" && !s.IsClock() && !strings.ContainsFunc(zone, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && !strings.ContainsRune("/_+-:", r)
	})
}

// Storage returns how the field is stored. A time that nothing is said of has microseconds and UTC.
func (f *Field) Storage() Storage {
	if f.Stored != "" {
		if s, ok := ParseStorage(f.Type, f.Stored); ok {
			return s
		}
	}
	if f.Type == "time" {
		return Storage{Unit: time.Microsecond}
	}
	return Storage{}
}

// Stored returns Field.Stored for a field of a type. It is empty where that means the same, so that the plan keeps
// its version. A zone whose name is of no known form is taken for UTC.
func (s Storage) Stored(typ string) string {
	if s.Int96 && s.Zone == "" {
		return int96
	}
	i := slices.Index(units[:], s.Unit)
	if i < 0 {
		return ""
	}
	text := unitNames[i] + " " + s.Zone
	if _, ok := ParseStorage(typ, text); ok && s.Zone != "" && s.Zone != "UTC" {
		return text
	}
	if typ == "duration" || typ == "time" && s.Unit != time.Microsecond {
		return unitNames[i]
	}
	return ""
}

// IsClock reports whether a duration is a time of day.
func (s Storage) IsClock() bool { return s.Zone == Clock || s.Zone == ClockUTC }

// storageWith is StoredWith for times and durations: the finer unit, and the zone if they agree on it.
func (f *Field) storageWith(other *Field) string {
	a, b := f.Storage(), other.Storage()
	a.Int96 = false
	if a.Zone != b.Zone {
		a.Zone = ""
	}
	a.Unit = cmp.Or(min(a.Unit, b.Unit), time.Nanosecond)
	return a.Stored(f.Type)
}

// TextLayout returns the layout in which a time is written as text: "" is RFC 3339.
func (f *Field) TextLayout() string {
	if f.Layout == "" && f.Type == "time" && strings.HasSuffix(f.Stored, " "+Local) {
		return "2006-01-02T15:04:05.999999999"
	}
	return f.Layout
}

// HasOnlyDays reports whether the field has times whose layout has no time of day.
func (f *Field) HasOnlyDays() bool {
	afternoon := time.Date(2006, 1, 2, 15, 4, 5, 0, time.UTC)
	return f.Type == "time" && f.Layout != "" && afternoon.Format(f.Layout) == afternoon.Truncate(24*time.Hour).Format(f.Layout)
}
