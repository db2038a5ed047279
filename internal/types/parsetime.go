package types

import (
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// date reads a year, a month and a day.
func (c *cursor) date() (time.Time, bool) {
	isNegative := c.accept("-") // As in ISO 8601, -0001 is 2 BC.
	start := c.rest
	year := c.number(7)
	const minYearDigits = 3 // In 1/2/24, the order of the fields is a guess.
	if len(start)-len(c.rest) < minYearDigits || c.rest == "" || !strings.Contains("-/ ", c.rest[:1]) {
		return time.Time{}, false
	}
	separator := c.rest[:1]
	c.accept(separator)
	month := time.Month(c.number(2))
	if !c.accept(separator) {
		return time.Time{}, false
	}
	day := c.number(2)
	if c.isBeforeYear1() {
		if year == 0 || isNegative {
			return time.Time{}, false
		}
		year = 1 - year
	}
	if isNegative {
		year = -year
	}
	t := time.Date(year, month, day, 0, 0, 0, 0, time.UTC)
	return t, t.Month() == month && t.Day() == day
}

// timeOfDay reads hours, minutes and optional seconds.
func (c *cursor) timeOfDay() (time.Duration, bool) {
	hours := c.number(2)
	d, ok := c.afterHours()
	d += time.Duration(hours) * time.Hour
	return d, ok && hours >= 0 && d <= 24*time.Hour
}

func (c *cursor) afterHours() (time.Duration, bool) {
	if !c.accept(":") {
		return 0, false
	}
	minutes := c.clockField()
	d := time.Duration(minutes) * time.Minute
	seconds := 0
	if c.accept(":") {
		seconds = c.clockField()
		d += time.Duration(seconds)*time.Second + time.Duration(c.billionths())
	}
	return d, min(minutes, seconds) >= 0 && max(minutes, seconds) < 60
}

// clockField reads minutes or seconds, which may be missing at the end of the text.
func (c *cursor) clockField() int {
	if c.rest == "" {
		return 0
	}
	return c.number(2)
}

// offset reads the rest of the text as an optional distance from UTC.
func (c *cursor) offset() (time.Duration, bool) {
	c.skipSpace()
	if slices.Contains([]string{"", "Z", "UTC", "GMT"}, strings.ToUpper(c.rest)) {
		return 0, true
	}
	if c.rest[0] != '+' && c.rest[0] != '-' {
		return 0, false
	}
	sign := time.Duration(c.sign())
	var d time.Duration
	for _, unit := range []time.Duration{time.Hour, time.Minute, time.Second} {
		n := c.number(2)
		if n < 0 || n >= 60 {
			break
		}
		d += time.Duration(n) * unit
		if c.rest == "" {
			return sign * d, true
		}
		c.accept(":")
	}
	return 0, false
}

// writtenTime is a timestamp as its text gives it.
type writtenTime struct {
	date          time.Time
	clock, offset time.Duration
	hasDate       bool
	hasClock      bool
}

func splitTime(text string) (w writtenTime, ok bool) {
	if strings.EqualFold(text, "epoch") {
		text = "1970-01-01"
	}
	c := &cursor{text}
	w.date, w.hasDate = c.date()
	switch {
	case !w.hasDate:
		c.rest = text
	case c.rest == "":
		return w, true
	case !c.accept("T") && !c.accept(" "):
		return w, false
	}
	c.skipSpace()
	w.clock, w.hasClock = c.timeOfDay()
	if name := strings.TrimSpace(c.rest); strings.Contains(name, "/") && w.hasDate {
		zone, err := Zone(name)
		if err != nil {
			return w, false
		}
		local := w.date.Add(w.clock)
		w.offset = local.Sub(InstantIn(local, zone))
		return w, w.hasClock
	}
	w.offset, ok = c.offset()
	return w, ok && w.hasClock
}

// parseTime parses a date, a time or a timestamp. Only a type with a zone takes notice of an offset.
func (t Type) parseTime(text string) (Value, bool) {
	if v, ok := ParseInfinity(text); ok {
		return v, t != Time
	}
	w, ok := splitTime(text)
	if !ok {
		return nil, false
	}
	switch {
	case t == Time:
		return w.clock, w.hasClock
	case t == Date:
		return w.date, w.hasDate && IsDayInRange(w.date.Unix()/(Day/Second))
	case t.Zoned:
		w.clock -= w.offset
	}
	v, err := CheckTime(w.date.Add(w.clock))
	return v, w.hasDate && err == nil
}

// parseSpan parses "1 year 2 days 03:00 ago" or P1Y2DT3H.
func parseSpan(text string) (Span, bool) {
	if s, ok := parseOwnISO(text); ok {
		return s, true
	}
	text, isPast := strings.CutSuffix(strings.ToLower(text), " ago")
	c := &cursor{strings.TrimPrefix(text, "@")}
	sign := int64(1)
	if isPast {
		sign = -1
	}
	inISODate := c.accept("p")
	isOffset := func() bool { // In 12:00+02, the last number is not a count of seconds.
		return strings.Contains(text, ":") && !strings.ContainsFunc(c.rest, func(r rune) bool { return r == ':' || unicode.IsLetter(r) })
	}
	var sum Span
	for {
		c.skipSpace()
		inISODate = inISODate && !c.accept("t")
		term, ok := c.spanTerm(sign*c.sign(), inISODate)
		next, err := sum.Add(1, term)
		if !ok || err != nil {
			return Span{}, false
		}
		if c.rest == "" {
			return next, true
		}
		if isOffset() || strings.Trim(c.rest, "0123456789") == "" { // The 30 in 1h30 could be minutes or seconds.
			return Span{}, false
		}
		sum = next
	}
}

// spanTerm reads a number and its unit, or hours, minutes and seconds.
func (c *cursor) spanTerm(sign int64, inISODate bool) (Span, bool) {
	whole, err := strconv.ParseInt(c.takeWhile(isDigit), 10, 64)
	if err != nil {
		return Span{}, false
	}
	if strings.HasPrefix(c.rest, ":") {
		rest, ok := c.afterHours()
		s, err := Span{Micros: sign * rest.Round(time.Microsecond).Microseconds()}.Add(sign*whole, Span{Micros: Hour})
		return s, ok && err == nil
	}
	count := big.NewRat(sign*c.billionths(), 1e9)
	c.skipSpace()
	name := c.takeWhile(func(b byte) bool { return isLetter(b) && !(inISODate && b == 't') })
	switch {
	case inISODate && name == "m":
		name = "month"
	case name == "" && c.rest == "":
		name = "second"
	}
	unit, ok := UnitNamed(name)
	s, err := unit.Length.Scale(count.Add(count, big.NewRat(sign*whole, 1)))
	if unit.Length.Months >= 12 { // Both databases keep only whole months of a year.
		s = Span{Months: s.Months}
	}
	return s, ok && err == nil
}

// parseOwnISO is a fast path for most results of Span.ISO, which is how vectors hold intervals.
func parseOwnISO(text string) (Span, bool) {
	const maxDigits = 9
	c := &cursor{text}
	var fields [3]int64
	var sign int64
	for i, before := range []string{"P", "M", "DT"} {
		if !c.accept(before) {
			return Span{}, false
		}
		sign = c.sign()
		n := c.number(maxDigits)
		if n < 0 {
			return Span{}, false
		}
		fields[i] = sign * int64(n)
	}
	nanos := c.billionths()
	return Span{int32(fields[0]), int32(fields[1]), fields[2]*Second + sign*nanos/1000}, c.rest == "S" && nanos%1000 == 0
}

// isBeforeYear1 reads an optional era. DuckDB writes it after the date, and PostgreSQL at the end.
func (c *cursor) isBeforeYear1() bool {
	if c.accept(" (BC)") || c.accept(" (bc)") {
		return true
	}
	start := max(len(c.rest)-len(" BC"), 0)
	isBC := strings.EqualFold(c.rest[start:], " BC")
	if isBC || strings.EqualFold(c.rest[start:], " AD") {
		c.rest = c.rest[:start]
	}
	return isBC
}
