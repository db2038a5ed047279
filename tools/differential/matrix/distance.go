package matrix

import (
	"math"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/types"
)

func sortTokens(text string) string {
	return strings.Join(slices.Sorted(slices.Values(tokens(text))), " ")
}

// differsByAtMost reports whether the wrong results are numbers or intervals near the right ones. Intervals count seconds.
func (f failure) differsByAtMost(limit float64) bool {
	isNear := func(a, b string) bool {
		x, y := magnitude(a), magnitude(b)
		if x == nil || y == nil {
			return a == b
		}
		distance, _ := x.Sub(x, y).Float64()
		return math.Abs(distance) <= limit
	}
	return f.verdict == wrongValue && same(f.got, f.want(), func(_ string, x, y *string) bool {
		return x == y || x != nil && y != nil && slices.EqualFunc(elements(*x), elements(*y), isNear)
	})
}

// elements splits a flat list of numbers or intervals, in the notation of either database.
func elements(text string) []string {
	parts := strings.Split(strings.Trim(text, "[]{}"), ",")
	for i, part := range parts {
		parts[i] = strings.Trim(part, ` "`)
	}
	return parts
}

var quotedFloat = regexp.MustCompile(`'(-?\d[^']*)' AS (DOUBLE|REAL)`)

// roundingOfSum returns the error that adding the query's floats one by one can have. Runink's sum has less.
func (f failure) roundingOfSum() (bound float64) {
	const epsilon = 0x1p-52
	for _, m := range quotedFloat.FindAllStringSubmatch(f.query, -1) {
		x, _ := strconv.ParseFloat(m[1], 64) // The generator has printed it.
		bound += math.Abs(x) * epsilon
	}
	return bound
}

// magnitude returns nil for a text that is not a number, a timestamp or an interval.
func magnitude(text string) *big.Rat {
	if number, ok := new(big.Rat).SetString(text); ok {
		return number
	}
	if v, err := types.TimestampTZ.Parse(strings.Trim(text, "'")); err == nil && !types.HasInfinity(v) {
		return big.NewRat(v.(time.Time).UnixMicro(), types.Second)
	}
	v, err := types.Interval.Parse(strings.Trim(text, "'"))
	if err != nil {
		return nil
	}
	s := v.(types.Span)
	days := int64(s.Months)*types.DaysPerMonth + int64(s.Days)
	seconds := big.NewRat(s.Micros, types.Second)
	return seconds.Add(seconds, big.NewRat(days*(types.Day/types.Second), 1))
}

// lastDigit returns the value of the last digit in a type of decimals, or in a list of them.
func lastDigit(name string) float64 {
	t, err := types.ParseType(strings.TrimRight(name, "[]"))
	if err != nil {
		return 0
	}
	return math.Pow10(-int(t.Scale))
}

var intervalText = regexp.MustCompile(`([-+]?\d+ (year|month|mon|day)s? ?|[-+]?\d+:\d\d:[\d.]+)+`)

// intervalLengths replaces each interval in a value with its length, so that equal intervals have one text at any depth.
func intervalLengths(text string) string {
	lengths := intervalText.ReplaceAllStringFunc(text, func(interval string) string {
		if length := magnitude(interval); length != nil {
			return length.String()
		}
		return interval
	})
	return strings.Join(tokens(lengths), " ")
}

var intervalValue = regexp.MustCompile(`'([^']+)' AS INTERVAL`)

// hasTie reports whether the query has two intervals that are equal, but written differently.
func (f failure) hasTie() bool {
	texts := map[string]string{}
	for _, m := range intervalValue.FindAllStringSubmatch(f.query, -1) {
		length := magnitude(m[1]).String()
		if other, ok := texts[length]; ok && other != m[1] {
			return true
		}
		texts[length] = m[1]
	}
	return false
}

// sixDigits rounds a number to the digits that a float of single precision is sure to have.
func sixDigits(text string) string {
	x, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return text
	}
	return strconv.FormatFloat(x, 'g', 6, 64)
}
