package text

import (
	"errors"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/internal/plan"
)

var errDuration = errors.New("not a duration such as 1h30m, 01:30:00 or PT1H30M")

// Patterns for the duration formats of spreadsheets, databases and ISO 8601. Months are not accepted, because they
// have no fixed length. The patterns are compiled on first use, because every slice initialises this package at
// startup.
var (
	clockDuration = lazyRegexp(`^(-?[0-9]+):([0-5][0-9]):([0-5][0-9](?:\.[0-9]+)?)$`)
	daysDuration  = lazyRegexp(`^(-?)([0-9]{1,6}(?:\.[0-9]+)?)d([0-9].*)?$`)
	isoDuration   = lazyRegexp(`^(-?)P(?:([0-9]{1,6})D)?(?:T((?:[0-9]+H)?(?:[0-9]+M)?(?:[0-9]+(?:\.[0-9]+)?S)?))?$`)
	heldInterval  = lazyRegexp(`^P0M(-?[0-9]{1,5})DT(-?[0-9]+(?:\.[0-9]+)?)S$`) // each part has its own sign
)

func lazyRegexp(s string) func() *regexp.Regexp {
	return lazyregexp.New(s)
}

// Duration parses "1h30m", "30d", "01:30:00" and "PT1H30M".
func Duration(b []byte) (time.Duration, error) {
	s := string(b)
	if d, err := time.ParseDuration(s); err == nil {
		return d, nil
	}
	if m := heldInterval().FindStringSubmatch(s); m != nil {
		return sumOfParts(m[1], m[2])
	}
	if m := clockDuration().FindStringSubmatch(s); m != nil {
		s = m[1] + "h" + m[2] + "m" + m[3] + "s"
	} else if m := daysDuration().FindStringSubmatch(s); m != nil {
		days, err := strconv.ParseFloat(m[2], 64)
		if err != nil {
			return 0, errDuration
		}
		s = m[1] + strconv.FormatFloat(24*days, 'f', -1, 64) + "h" + m[3]
	} else if m := isoDuration().FindStringSubmatch(s); m != nil {
		s = m[1]
		if days, err := strconv.Atoi(m[2]); err == nil {
			s += strconv.Itoa(24*days) + "h"
		}
		s += strings.ToLower(m[3])
	}
	d, err := time.ParseDuration(s)
	if err != nil {
		return 0, errDuration
	}
	return d, nil
}

func sumOfParts(days, seconds string) (time.Duration, error) {
	n, daysErr := strconv.Atoi(days)
	rest, err := time.ParseDuration(seconds + "s")
	sum := time.Duration(n)*24*time.Hour + rest
	if daysErr != nil || err != nil || (sum < rest) != (n < 0) {
		return 0, errDuration
	}
	return sum, nil
}

// AppendDuration appends a duration in the form 1h30m0s, or in the form 17:00:00 if it is a time of day or an
// elapsed time. stored is the field's plan.Field.Stored.
func AppendDuration(dst []byte, d time.Duration, stored string) []byte {
	if f := (plan.Field{Type: "duration", Stored: stored}); stored != plan.Elapsed && (!f.Storage().IsClock() || d < 0) || d == math.MinInt64 {
		return append(dst, d.String()...)
	}
	if d < 0 {
		dst, d = append(dst, '-'), -d
	}
	if d < 10*time.Hour {
		dst = append(dst, '0')
	}
	dst = strconv.AppendInt(dst, int64(d/time.Hour), 10) // databases allow 24:00:00
	return time.Time{}.Add(d%time.Hour).AppendFormat(dst, ":04:05.999999999")
}
