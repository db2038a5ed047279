package plan

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Storage describes how typed file formats store a timestamp or a duration. It does not affect values: a timestamp
// without a zone is treated as UTC in calculations, and a time of day is the duration since midnight.
//
// Its string form is kept in Field.Stored: a unit, optionally followed by a space and the zone.
type Storage struct {
	// Unit is 0 for a duration with unspecified storage. Such a duration is written as text in formats that have no
	// duration type.
	Unit time.Duration
	// For a timestamp, Zone is "" (UTC), Local, or the name of the time zone for display. For a duration, it is "",
	// Clock or ClockUTC.
	Zone string
	// Int96 is true if Parquet files store the timestamp as INT96, the 12-byte form that Spark and Hive write. That
	// form can represent every timestamp. Other formats use Unit.
	Int96 bool
}

const int96 = "int96"

// Elapsed is the Field.Stored value of a duration that is written the way spreadsheets display it, such as
// 108:00:00. It has no unit.
const Elapsed = "elapsed"

// Special values of Storage.Zone.
const (
	Local    = "local"     // a timestamp without a zone
	Clock    = "clock"     // a time of day
	ClockUTC = "clock-utc" // a time of day in UTC
)

var (
	units     = [...]time.Duration{time.Second, time.Millisecond, time.Microsecond, time.Nanosecond}
	unitNames = [...]string{"s", "ms", "us", "ns"}
)

// ParseStorage parses the Field.Stored value of a field with the given type. It returns false if the value is
// invalid for that type.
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

// Storage returns how the field is stored. Timestamps default to microseconds in UTC.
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

// Stored returns the Field.Stored value for a field with this storage and the given type. It returns "" for the
// default storage, because any other value would require a newer plan version. A malformed zone name is treated as
// UTC.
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

// mergeStorage implements MergeStored for timestamps and durations. It picks the finer unit, and keeps the zone only
// if both fields have the same one.
func (f *Field) mergeStorage(other *Field) string {
	a, b := f.Storage(), other.Storage()
	a.Int96 = false
	if a.Zone != b.Zone {
		a.Zone = ""
	}
	a.Unit = cmp.Or(min(a.Unit, b.Unit), time.Nanosecond)
	return a.Stored(f.Type)
}

// TextLayout returns the layout for formatting the field's timestamps as text. An empty layout means RFC 3339.
func (f *Field) TextLayout() string {
	if f.Layout == "" && f.Type == "time" && strings.HasSuffix(f.Stored, " "+Local) {
		return "2006-01-02T15:04:05.999999999"
	}
	return f.Layout
}

// IsDateOnly reports whether the field is a timestamp whose layout has no time of day.
func (f *Field) IsDateOnly() bool {
	afternoon := time.Date(2006, 1, 2, 15, 4, 5, 0, time.UTC)
	return f.Type == "time" && f.Layout != "" && afternoon.Format(f.Layout) == afternoon.Truncate(24*time.Hour).Format(f.Layout)
}

// IsZoneless reports whether the field is a timestamp that has no zone in its storage or in its layout.
func (f *Field) IsZoneless() bool {
	hasOffset := f.Layout == "" || strings.Contains(f.Layout, "07") || strings.Contains(f.Layout, "MST")
	s := f.Storage()
	return f.Type == "time" && (s.Zone == Local || s.Int96 || s.Zone == "" && !hasOffset)
}

// WithoutLayout returns the field as a typed format stores it: a date or a timestamp without a zone is recognizable
// whatever its layout was.
func (f Field) WithoutLayout() Field {
	if f.IsDateOnly() {
		f.Layout = time.DateOnly
		return f
	}
	if s := f.Storage(); f.IsZoneless() && !s.Int96 {
		f.Stored = Storage{Unit: s.Unit, Zone: Local}.Stored(f.Type)
	}
	f.Layout = ""
	return f
}
