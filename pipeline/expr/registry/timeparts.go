package registry

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/types"
)

func addTimeParts(t table) {
	for name, months := range map[string]int32{"millennium": 12_000, "century": 1_200, "decade": 120, "year": 12} {
		t.add(name, unary(func(s types.Span) int64 { return int64(s.Months / months) }))
	}
	t.add("quarter", unary(func(s types.Span) int64 { return int64(s.Months%12/3 + 1) }))
	t.add("month", unary(func(s types.Span) int64 { return int64(s.Months % 12) }))
	t.add("day", unary(func(s types.Span) int64 { return int64(s.Days) }))
	for name, part := range map[string]func(micros int64) int64{
		"hour":        func(n int64) int64 { return n / types.Hour },
		"minute":      func(n int64) int64 { return n % types.Hour / types.Minute },
		"second":      func(n int64) int64 { return n % types.Minute / types.Second },
		"millisecond": func(n int64) int64 { return n % types.Minute / 1000 },
		"microsecond": func(n int64) int64 { return n % types.Minute },
	} {
		t.add(name, unary(func(s types.Span) int64 { return part(s.Micros) }), unary(func(d time.Duration) int64 { return part(d.Microseconds()) }))
	}
	t.add("nanosecond", unary(func(t time.Time) int64 { return int64(t.Second()*1e9 + t.Nanosecond()) }))
	t.add("epoch", unary(spanSeconds), unary(time.Duration.Seconds))
	t.add("epoch_ms", unary(time.Duration.Milliseconds))
	t.add("epoch_us", unary(time.Duration.Microseconds))
	t.add("epoch_ns", checkedUnary(unixNanos), unary(time.Duration.Nanoseconds))
	t.add(PartIndex, takes(types.Text, types.Text).orMore().returns(types.Int64, partIndex))
	t.add("era", unary(func(t time.Time) int64 { return int64(min(max(t.Year(), 0), 1)) }))
	t.add("julian", unary(func(t time.Time) float64 {
		const unixEpoch = 2_440_588
		return unixEpoch + (float64(t.Unix())+float64(t.Nanosecond())/1e9)/(types.Day/types.Second)
	}))
}

// spanSeconds gives a whole year 365.25 days.
func spanSeconds(s types.Span) float64 {
	days := 365.25*float64(s.Months/12) + float64(s.Months%12*types.DaysPerMonth) + float64(s.Days)
	return days*(types.Day/types.Second) + float64(s.Micros)/types.Second
}

func unixNanos(t time.Time) (int64, error) {
	if !time.Unix(0, t.UnixNano()).Equal(t) {
		return 0, fmt.Errorf("the timestamp is %w for nanoseconds", types.ErrRange)
	}
	return t.UnixNano(), nil
}

var partSynonyms = map[string]string{"dow": "dayofweek", "weekday": "dayofweek", "doy": "dayofyear", "dayofmonth": "day", "weekofyear": "week"}

// PartNamed returns the canonical name of a part of a date.
func PartNamed(word string) string {
	if unit, ok := types.UnitNamed(word); ok {
		return unit.Name
	}
	word = strings.TrimSuffix(strings.ToLower(word), "s")
	return cmp.Or(partSynonyms[word], word)
}

func partIndex(a *Args) (types.Value, error) {
	i := slices.Index(a.Values[1:], types.Value(PartNamed(a.text(0))))
	if i < 0 {
		return nil, fmt.Errorf("%.100q is not one of %v", a.text(0), a.Values[1:])
	}
	return int64(i), nil
}
