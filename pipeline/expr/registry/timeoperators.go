package registry

import (
	"errors"
	"math"
	"time"

	"github.com/runink/runink/internal/types"
)

func addTimeOperators(t table) {
	for name, sign := range map[string]int64{"+": 1, "-": -1} {
		t.add(name,
			checkedBinary(func(a, b types.Span) (types.Span, error) { return a.Add(sign, b) }),
			checkedUnary(func(s types.Span) (types.Span, error) { return types.Span{}.Add(sign, s) }),
			shiftTimestamp(sign), shiftClock(sign))
	}
	onDate := takes(types.Date, types.Time).returns(types.Timestamp, func(a *Args) (types.Value, error) { return a.time(0).Add(a.clock(1)), nil })
	t.add("+", swapped(shiftTimestamp(1)), swapped(shiftClock(1)), onDate, swapped(onDate))
	t.add(Difference, binary(func(a, b time.Duration) types.Span { return types.Span{Micros: (a - b).Microseconds()} }))
	multiply := takes(types.Interval, anyNumber).returns(types.Interval, multiplySpan)
	t.add("*", multiply, swapped(multiply))
	t.add("/", takes(types.Interval, anyNumber).returns(types.Interval, divideSpan))
}

func shiftTimestamp(sign int64) Overload {
	return checkedBinary(func(t time.Time, s types.Span) (time.Time, error) {
		signed, err := types.Span{}.Add(sign, s)
		if err != nil {
			return time.Time{}, err
		}
		return signed.AddTo(t)
	})
}

// shiftClock wraps around at midnight.
func shiftClock(sign int64) Overload {
	const day = 24 * time.Hour
	return binary(func(t time.Duration, s types.Span) time.Duration {
		return (t + day + time.Duration(sign*(s.Micros%types.Day))*time.Microsecond) % day
	})
}

func multiplySpan(a *Args) (types.Value, error) {
	factor := widest(a.Params[1]).Rat(a.Values[1])
	if factor == nil {
		return nil, errors.New("the factor of an interval must be finite")
	}
	return a.span(0).Scale(factor)
}

func divideSpan(a *Args) (types.Value, error) {
	if f, ok := a.Values[1].(float64); ok && math.IsInf(f, 0) {
		return types.Span{}, nil
	}
	divisor := widest(a.Params[1]).Rat(a.Values[1])
	if divisor == nil || divisor.Sign() == 0 {
		return nil, errors.New("the divisor of an interval must not be zero or NaN")
	}
	return a.span(0).Scale(divisor.Inv(divisor))
}

func difference(later, earlier time.Time) (types.Span, error) {
	s, err := types.Span{Micros: later.UnixMicro()}.Add(-1, types.Span{Micros: earlier.UnixMicro()})
	return types.Elapsed(s.Micros), err
}
