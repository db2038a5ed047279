package text

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/types"
)

// CheckLayout returns an error if a layout, for example YYYY-MM-DD, has no date or time element that package time
// recognises.
func CheckLayout(layout string) error {
	t1, t2 := time.Date(2001, 2, 3, 4, 5, 6, 7, time.UTC), time.Date(2010, 11, 12, 13, 14, 15, 16, time.UTC)
	if t1.Format(layout) == t2.Format(layout) {
		return fmt.Errorf("the layout %q has no date or time element; write the reference time 2006-01-02 15:04:05 in the format you need", layout)
	}
	return nil
}

// Time parses a timestamp in a layout of package time, or in one of the common ISO 8601 forms if layout is "". A
// timestamp without a zone is read as UTC, and the result is always in UTC, regardless of the machine.
func Time(b []byte, layout string) (time.Time, error) {
	if layout == "" {
		if t, ok := parseISO(b); ok {
			return t, nil
		}
		return time.Time{}, errISO
	}
	if layout == time.DateOnly && len(b) == len(layout) && b[4] == '-' { // the usual layout, which needs no general parser
		if t, ok := parseISO(b); ok {
			return t, nil
		}
	}
	// Parse in UTC, so that zone names are not resolved against this machine's local zone.
	t, err := time.ParseInLocation(layout, unsafeString(b), time.UTC)
	if err != nil {
		return time.Time{}, fmt.Errorf("not a timestamp in the layout %q", layout)
	}
	if name, offset := t.Zone(); offset == 0 && name != "" && name != "UTC" {
		hours, ok := zoneOffset(name)
		if !ok {
			return time.Time{}, errZone
		}
		t = t.Add(-time.Duration(hours * float64(time.Hour)))
	} else if strings.HasPrefix(name, "GMT") && !strings.Contains(layout, "07") {
		t = t.Add(-time.Duration(offset) * time.Second) // package time parses GMT+3 but does not apply the offset
	}
	return t.UTC(), nil
}

// TimeOrInfinity is like Time, but also accepts infinity and -infinity, whatever the layout.
func TimeOrInfinity(b []byte, layout string) (time.Time, error) {
	if t, ok := types.InfinityNamed(unsafeString(b)); ok {
		return t, nil
	}
	return Time(b, layout)
}

// NestedTime is like TimeOrInfinity, for a part of a nested value. That text stands for any value of its type, so it can
// have a year before 1 or after 9999. In a column of a text file, such a year is more likely a typing error.
func NestedTime(b []byte, layout string) (time.Time, error) {
	t, err := TimeOrInfinity(b, layout)
	if err == nil || layout != "" && layout != time.DateOnly {
		return t, err
	}
	v, parseErr := types.TimestampTZ.Parse(string(b))
	if parseErr != nil {
		return t, err
	}
	distant := v.(time.Time)
	isOrdinary := distant.Year() >= 1 && distant.Year() <= 9999
	losesClock := layout == time.DateOnly && !distant.Equal(distant.Truncate(24*time.Hour))
	if isOrdinary || losesClock || types.IsInfinite(distant) {
		return t, err
	}
	return distant, nil
}

// Errors for invalid timestamps.
var (
	errISO   = errors.New("not a timestamp such as 2024-05-31T08:15:00Z; for another format, set layout= in the contract")
	errZone  = errors.New("the time zone name is ambiguous; use an offset such as +02:00")
	errEpoch = errors.New("not a Unix timestamp")
)

// zoneOffset returns a zone's offset from UTC in hours. It knows the zones of RFC 5322, section 4.3, and those of
// Europe. Other names are ambiguous; for example, IST has three meanings.
func zoneOffset(name string) (hours float64, ok bool) {
	switch name {
	case "GMT", "UT", "Z", "WET":
		return 0, true
	case "CET", "WEST":
		return 1, true
	case "CEST", "EET":
		return 2, true
	case "EEST", "MSK":
		return 3, true
	case "EDT":
		return -4, true
	case "EST", "CDT":
		return -5, true
	case "CST", "MDT":
		return -6, true
	case "MST", "PDT":
		return -7, true
	case "PST":
		return -8, true
	}
	return 0, false
}

// parseISO parses an ISO 8601 date, optionally followed by T or a space and a time of day with at least minutes, and
// an optional offset: 2024-05-31, 2024-05-31 08:15:00.25+02.
func parseISO(b []byte) (t time.Time, ok bool) {
	p := 0
	number := func(digits int) int {
		n := 0
		if p+digits > len(b) {
			ok = false
			return 0
		}
		for _, c := range b[p : p+digits] {
			if c-'0' > 9 {
				ok = false
				return 0
			}
			n = n*10 + int(c-'0')
		}
		p += digits
		return n
	}
	accept := func(set string) bool {
		if p < len(b) && strings.IndexByte(set, b[p]) >= 0 {
			p++
			return true
		}
		return false
	}
	ok = true
	year := number(4)
	dash := accept("-")
	month := number(2)
	if accept("-") != dash {
		return t, false
	}
	day := number(2)
	if !ok || month < 1 || month > 12 || day < 1 || day > daysIn(year, month) {
		return t, false
	}
	hour, minute, second, nsec, offset := 0, 0, 0, 0, 0
	if p < len(b) {
		if !accept("Tt ") {
			return t, false
		}
		hour = number(2)
		colon := accept(":")
		minute = number(2)
		if p < len(b) && (colon && accept(":") || !colon && b[p]-'0' <= 9) {
			second = number(2)
			if accept(".,") {
				digits := 0
				for ; p < len(b) && b[p]-'0' <= 9; p++ {
					if digits < 9 {
						nsec = nsec*10 + int(b[p]-'0')
						digits++
					}
				}
				ok = ok && digits > 0
				for ; digits < 9; digits++ {
					nsec *= 10
				}
			}
		}
		for p < len(b) && b[p] == ' ' {
			p++
		}
		switch {
		case !ok:
			return t, false
		case string(b[p:]) == "UTC" || string(b[p:]) == "GMT":
			p = len(b)
		case accept("Zz"):
		case accept("+-"):
			west := b[p-1] == '-'
			hours := number(2)
			ok = ok && hours < 24
			offset = hours * 3600
			if accept(":") || p < len(b) {
				m := number(2)
				ok = ok && m < 60
				offset += m * 60
			}
			if west {
				offset = -offset
			}
		}
	}
	midnight := hour == 24 && minute == 0 && second == 0 && nsec == 0
	if !ok || p != len(b) || hour > 23 && !midnight || minute > 59 || second > 60 {
		return t, false
	}
	t = time.Date(year, time.Month(month), day, hour, minute, second-offset, nsec, time.UTC)
	// A leap second is valid only as the last second of a month in UTC. Go has no leap seconds, so it becomes the
	// following second.
	return t, second < 60 || t.Day() == 1 && t.Hour() == 0 && t.Minute() == 0 && t.Second() == 0
}

func daysIn(year, month int) int {
	switch month {
	case 2:
		if year%4 == 0 && (year%100 != 0 || year%400 == 0) {
			return 29
		}
		return 28
	case 4, 6, 9, 11:
		return 30
	}
	return 31
}

// EpochUnits lists the units that Epoch accepts, for use in messages.
const EpochUnits = "s, ms, us, ns or auto"

// Epoch parses a Unix timestamp in the given unit: s, ms, us, ns or auto. auto picks the unit from the magnitude of
// the number, which is correct for the years 1973 to 5138.
func Epoch(b []byte, unit string) (time.Time, error) {
	whole, frac, hasPoint := strings.Cut(unsafeString(b), ".")
	n, err := strconv.ParseInt(whole, 10, 64)
	if err != nil || n == -1<<63 || hasPoint && strings.Trim(frac, "0123456789") != "" {
		return time.Time{}, errEpoch
	}
	magnitude := max(n, -n)
	if unit == "auto" {
		unit = "s"
		for _, u := range []string{"ms", "us", "ns"} {
			if magnitude >= 1e11 {
				unit = u
				magnitude /= 1000
			}
		}
	}
	t := time.Time{}
	digits := 0 // number of fractional digits that represent whole nanoseconds
	switch unit {
	case "ms":
		t, digits = time.UnixMilli(n), 6
	case "us":
		t, digits = time.UnixMicro(n), 3
	case "ns":
		t = time.Unix(n/1e9, n%1e9)
	default:
		t, digits = time.Unix(n, 0), 9
	}
	if len(frac) > digits {
		frac = frac[:digits]
	}
	if frac != "" {
		part, err := strconv.ParseInt(frac+"000000000"[:digits-len(frac)], 10, 64)
		if err != nil {
			return time.Time{}, errEpoch
		}
		if b[0] == '-' {
			part = -part
		}
		t = t.Add(time.Duration(part))
	}
	return t.UTC(), nil
}

// AppendTime appends a timestamp in the given layout, or in RFC 3339 if layout is "". If t has fractional seconds
// but the layout does not, the fraction is written directly after the seconds. Time accepts that form.
func AppendTime(dst []byte, t time.Time, layout string) []byte {
	if types.IsInfinite(t) {
		return append(dst, types.InfinityName(t)...)
	}
	t = t.UTC()
	if layout == time.DateOnly {
		if year, month, day := t.Date(); year >= 0 && year <= 9999 {
			digits := unpackDigits(uint64(year*10000 + int(month)*100 + day))
			dst = append(appendDigits(dst, digits, 4), '-')
			dst = append(appendDigits(dst, digits>>32, 2), '-')
			return appendDigits(dst, digits>>48, 2)
		}
	}
	if layout == "" {
		layout = time.RFC3339Nano
	} else if t.Nanosecond() != 0 {
		layout = withFraction(layout)
	}
	return t.AppendFormat(dst, layout)
}

func withFraction(layout string) string {
	i := strings.Index(layout, "05")
	if i < 0 || len(layout) > i+3 && strings.IndexByte(".,", layout[i+2]) >= 0 && strings.IndexByte("09", layout[i+3]) >= 0 {
		return layout
	}
	return layout[:i+2] + ".999999999" + layout[i+2:]
}
