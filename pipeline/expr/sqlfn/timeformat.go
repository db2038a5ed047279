package sqlfn

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/pipeline/expr/ops"
)

// Both notations for formats, DuckDB's with % and PostgreSQL's templates, are compiled to a list of fields.

// part is a number that describes a time.
type part int

const (
	literal part = iota
	year
	shortYear
	month
	dayOfMonth
	dayOfYear
	weekday // from 0 for Sunday
	hour
	hour12
	afternoon
	minute
	second
	fraction // in nanoseconds
	zoneOffset
	// The remaining parts cannot be parsed.
	quarter
	isoYear
	isoWeek
	isoWeekday
	weekdayFrom1
	sundayWeek
	mondayWeek
	plainWeek
)

type field struct {
	part     part
	width    int
	unpadded bool
	text     string   // of a literal
	names    []string // by value, if the part is written as a word
}

func number(p part, width int) field { return field{part: p, width: width} }

// word returns a field whose names have at most the given length.
func word(p part, length int) field {
	names := strings.Split(map[part]string{
		month:     ",January,February,March,April,May,June,July,August,September,October,November,December",
		weekday:   "Sunday,Monday,Tuesday,Wednesday,Thursday,Friday,Saturday",
		afternoon: "AM,PM",
	}[p], ",")
	for i, name := range names {
		names[i] = name[:min(len(name), length)]
	}
	return field{part: p, width: length, names: names}
}

const fullName = len("September")

func percentFormat(format string) (any, error) {
	known := map[string]field{
		"Y": number(year, 4), "y": number(shortYear, 2), "m": number(month, 2), "d": number(dayOfMonth, 2), "j": number(dayOfYear, 3), "H": number(hour, 2),
		"I": number(hour12, 2), "M": number(minute, 2), "S": number(second, 2), "g": number(fraction, 3), "f": number(fraction, 6), "n": number(fraction, 9),
		"w": number(weekday, 1), "u": number(isoWeekday, 1), "G": number(isoYear, 4), "V": number(isoWeek, 2), "U": number(sundayWeek, 2), "W": number(mondayWeek, 2),
		"a": word(weekday, 3), "A": word(weekday, fullName), "b": word(month, 3), "h": word(month, 3), "B": word(month, fullName), "p": word(afternoon, 2),
		"z": {part: zoneOffset, text: "+00"}, "%": {text: "%"},
	}
	var fields []field
	for rest := strings.NewReplacer("%%", "%%", "%c", "%Y-%m-%d %H:%M:%S", "%x", "%Y-%m-%d", "%X", "%H:%M:%S", "%T", "%H:%M:%S").Replace(format); rest != ""; {
		var letter string
		if letter, rest = cutCharacter(rest); letter != "%" {
			fields = append(fields, field{text: letter})
			continue
		}
		after, unpadded := strings.CutPrefix(rest, "-")
		letter, rest = cutCharacter(after)
		f, ok := known[letter]
		if !ok {
			return nil, fmt.Errorf("%%%s is not supported in a format", letter)
		}
		f.unpadded = unpadded || f.names != nil
		fields = append(fields, f)
	}
	return fields, nil
}

func templateFormat(format string) (any, error) {
	known := map[string]field{
		"YYYY": number(year, 4), "YY": number(shortYear, 2), "MM": number(month, 2), "DD": number(dayOfMonth, 2), "DDD": number(dayOfYear, 3), "HH24": number(hour, 2),
		"HH12": number(hour12, 2), "HH": number(hour12, 2), "MI": number(minute, 2), "SS": number(second, 2), "MS": number(fraction, 3), "US": number(fraction, 6),
		"Q": number(quarter, 1), "IYYY": number(isoYear, 4), "IW": number(isoWeek, 2), "ID": number(isoWeekday, 1), "D": number(weekdayFrom1, 1), "WW": number(plainWeek, 2),
		"DY": word(weekday, 3), "DAY": word(weekday, fullName), "MON": word(month, 3), "MONTH": word(month, fullName), "AM": word(afternoon, 2), "PM": word(afternoon, 2),
		"OF": {part: zoneOffset, text: "+00"},
		// These begin like other patterns, and must not be taken for them.
		"SSSS": {}, "IDDD": {},
	}
	var fields []field
	for rest := format; rest != ""; {
		unpadded := len(rest) > 2 && strings.EqualFold(rest[:2], "FM")
		if unpadded {
			rest = rest[2:]
		}
		f, size := field{text: rest[:1]}, 1
		for n := 1; n <= min(len(rest), len("MONTH")); n++ {
			if longer, ok := known[strings.ToUpper(rest[:n])]; ok {
				f, size = longer, n
			}
		}
		switch {
		case rest[0] == '"':
			f.text, _, _ = strings.Cut(rest[1:], `"`)
			size = min(len(f.text)+2, len(rest))
		case f.part == literal && (rest[0]|0x20-'a' < 26 || rest[0] == '\\'):
			return nil, fmt.Errorf("%q is not supported in a format; put plain text in double quotes", rest)
		}
		f.names, f.unpadded = inCaseOf(rest[:size], f.names), unpadded && f.part != fraction
		fields, rest = append(fields, f), rest[size:]
	}
	return fields, nil
}

// inCaseOf returns the names in upper or lower case if the pattern is written so.
func inCaseOf(pattern string, names []string) []string {
	for _, convert := range []func(string) string{strings.ToUpper, strings.ToLower} {
		if names != nil && convert(pattern) == pattern {
			return strings.Split(convert(strings.Join(names, ",")), ",")
		}
	}
	return names
}

func forParsing(compile func(string) (any, error)) func(string) (any, error) {
	return func(format string) (any, error) {
		fields, err := compile(format)
		if err == nil && slices.ContainsFunc(fields.([]field), func(f field) bool { return f.part > zoneOffset }) {
			err = errors.New("weeks and quarters are not supported in a format for parsing")
		}
		return fields, err
	}
}

var powersOfTen = [...]int{1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9}

func (f *field) valueAt(t time.Time) int {
	switch f.part {
	case year:
		return t.Year()
	case shortYear:
		return max(t.Year(), -t.Year()) % 100
	case month:
		return int(t.Month())
	case dayOfMonth:
		return t.Day()
	case dayOfYear:
		return t.YearDay()
	case weekday:
		return int(t.Weekday())
	case hour:
		return t.Hour()
	case hour12:
		return (t.Hour()+11)%12 + 1
	case afternoon:
		return t.Hour() / 12
	case minute:
		return t.Minute()
	case second:
		return t.Second()
	case fraction:
		return t.Nanosecond() / powersOfTen[9-f.width]
	case quarter:
		return int(t.Month()+2) / 3
	case isoYear:
		return int(ops.WeekYear(t))
	case isoWeek:
		return int(ops.Week(t))
	case isoWeekday:
		return int(ops.Weekday(t))
	case weekdayFrom1:
		return int(t.Weekday()) + 1
	case sundayWeek:
		return (t.YearDay() + 6 - int(t.Weekday())) / 7
	case mondayWeek:
		return (t.YearDay() + 7 - int(ops.Weekday(t))) / 7
	default:
		return (t.YearDay() + 6) / 7
	}
}

func formatTime(c *Call) {
	t, out, fields := c.time(0), c.Out.Data, c.prepared.([]field)
	for i := range fields {
		switch f := &fields[i]; {
		case f.width == 0:
			out = append(out, f.text...)
		case f.names == nil:
			value := f.valueAt(t)
			for digits := f.width - 1; !f.unpadded && digits > 0 && value >= 0 && value < powersOfTen[digits]; digits-- {
				out = append(out, '0')
			}
			out = strconv.AppendInt(out, int64(value), 10)
		case f.unpadded:
			out = append(out, f.names[f.valueAt(t)]...)
		default:
			out = fmt.Appendf(out, "%-*s", f.width, f.names[f.valueAt(t)])
		}
	}
	c.setAppended(out)
}

// parse reads the field from the start of s.
func (f *field) parse(s string) (value int, rest string, ok bool) {
	switch {
	case f.text == " ":
		return 0, strings.TrimLeft(s, " \t"), true
	case f.part == literal:
		rest, ok = strings.CutPrefix(s, f.text)
		return 0, rest, ok
	case f.part == zoneOffset:
		for _, layout := range []string{"Z07:00", "Z0700", "Z07"} {
			size := min(len(s), len(layout))
			if t, err := time.Parse(layout, s[:size]); err == nil {
				_, seconds := t.Zone()
				return seconds, s[size:], true
			}
		}
	case f.names != nil:
		for i, name := range f.names {
			if name != "" && len(s) >= len(name) && strings.EqualFold(s[:len(name)], name) {
				return i, s[len(name):], true
			}
		}
	default:
		digits := 0
		for ; digits < min(len(s), f.width) && s[digits]-'0' <= 9; digits++ {
			value = 10*value + int(s[digits]-'0')
		}
		if f.part == fraction {
			value *= powersOfTen[9-digits]
		}
		return value, s[digits:], digits > 0 && (f.part != hour12 || value >= 1 && value <= 12) && (f.part != dayOfYear || value > 0)
	}
	return 0, s, false
}

// conventions complete a time whose format omits something.
type conventions struct {
	defaultYear    int
	firstShortYear int  // two digits mean one of the 100 years from this one
	assumesAM      bool // without AM or PM, 12 on a clock of 12 hours is midnight
}

var (
	percentConventions  = conventions{defaultYear: 1900, firstShortYear: 1969}
	templateConventions = conventions{firstShortYear: 1970, assumesAM: true}
	// storedConventions are those of sql_to_timestamp, which only stored plans call.
	storedConventions = conventions{firstShortYear: 1969}
)

func (k conventions) parse(c *Call) {
	v := [zoneOffset + 1]int{year: k.defaultYear, month: 1, dayOfMonth: 1, shortYear: -1, afternoon: -1}
	rest, ok, fields := strings.TrimSpace(c.text(0)), true, c.prepared.([]field)
	for i := 0; ok && i < len(fields); i++ {
		v[fields[i].part], rest, ok = fields[i].parse(rest)
	}
	if v[shortYear] >= 0 {
		v[year] = k.firstShortYear + (v[shortYear]+2000-k.firstShortYear)%100
	}
	if k.assumesAM && v[hour12] > 0 {
		v[afternoon] = max(v[afternoon], 0)
	}
	if v[hour] = cmp.Or(v[hour12], v[hour]); v[afternoon] >= 0 {
		v[hour], ok = v[hour]%12+12*v[afternoon], ok && v[hour] <= 12
	}
	t, valid := validTime(v[year], v[month], v[dayOfMonth], v[hour], v[minute], time.Duration(v[second]*1e9+v[fraction]))
	if v[dayOfYear] > 0 {
		t = t.AddDate(0, 0, v[dayOfYear]-t.YearDay())
	}
	if c.setTime(t.Add(-time.Duration(v[zoneOffset]) * time.Second)); !ok || !valid || rest != "" || v[weekday] > int(time.Saturday) || t.Year() != v[year] {
		c.cannotConvert(fmt.Sprintf("a time with the format %q", c.source))
	}
}
