package parquet

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding"
	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/pipeline/format/columns"
)

// sparkMetadata tells whether Spark wrote a file in its legacy calendar (SPARK-31159). That calendar is Julian before
// 15 October 1582, and applies a zone's modern standard offset to all times before 1900.
type sparkMetadata struct {
	version, zone            string
	legacyTimes, legacyInt96 bool
}

func (s *sparkMetadata) set(key string, value []byte) {
	switch key {
	case "org.apache.spark.version":
		s.version = string(value)
	case "org.apache.spark.timeZone":
		s.zone = string(value)
	case "org.apache.spark.legacyDateTime":
		s.legacyTimes = true
	case "org.apache.spark.legacyINT96":
		s.legacyInt96 = true
	}
}

func (s *sparkMetadata) isLegacy(c *parquet.Column) bool {
	timestamp, isTimestamp := logicalOf(c).(*pqformat.TimestampType)
	switch {
	case s.version == "":
	case c.Type().Kind() == parquet.Int96:
		return s.legacyInt96 || s.version < "3.1.0"
	case hasType[*pqformat.DateType](logicalOf(c)), isTimestamp && timestamp.IsAdjustedToUTC:
		return s.legacyTimes || s.version < "3.0.0"
	}
	return false
}

// rebase makes k, the kind of a column, load the values that Spark's user wrote.
func (s *sparkMetadata) rebase(c *parquet.Column, k *kind) (err error) {
	if !s.isLegacy(c) {
		return nil
	}
	zone := time.UTC
	if fixed := s.zone == "Z" || strings.Contains(s.zone, ":"); !fixed && c.Type().Kind() != parquet.Int32 {
		if zone, err = time.LoadLocation(s.zone); err != nil {
			return fmt.Errorf("is in Spark's legacy calendar, with the unknown time zone %.80q", s.zone)
		}
	}
	_, january := time.Date(2025, time.January, 1, 0, 0, 0, 0, zone).Zone()
	_, july := time.Date(2025, time.July, 1, 0, 0, 0, 0, zone).Zone()
	load, units, standardOffset := k.load, max(k.UnitsPerSecond, 1), int64(min(january, july))
	k.replaceLoad(func(v encoding.Values, count int) columns.Values {
		const year1900 = -2208988800
		out := load(v, count)
		out.N = slices.Clone(out.N) // It may refer to the file's bytes.
		for i, n := range out.N {
			if seconds := floorDivide(int64(n), units); seconds < year1900 {
				out.N[i] += uint64((fromLegacyClock(seconds+standardOffset, zone) - seconds) * units)
			}
		}
		return out
	})
	return nil
}

// fromLegacyClock returns the Unix time that has the same date and time of day in a zone as the given local seconds
// have in the legacy calendar.
func fromLegacyClock(local int64, zone *time.Location) int64 {
	const (
		reform      = -12219292800 // 15 October 1582
		julianCycle = 1461 * 86400 // four years
		julian1970  = 13 * 86400   // 1 January 1970 in the Julian calendar
	)
	cycles := int64(0)
	if local < reform { // From 1970 to 1973, both calendars have the same months.
		cycles = floorDivide(local-julian1970, julianCycle)
		local -= julian1970 + cycles*julianCycle
	}
	t := time.Unix(local, 0).UTC()
	return time.Date(t.Year()+4*int(cycles), t.Month(), t.Day(), t.Hour(), t.Minute(), t.Second(), 0, zone).Unix()
}

func floorDivide(a, b int64) int64 {
	if a%b < 0 {
		return a/b - 1
	}
	return a / b
}
