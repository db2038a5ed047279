package registry

import (
	"math/big"
	"slices"
	"time"

	"github.com/runink/runink/internal/types"
)

// Percentile interpolates within a list of times or intervals. The engine's own percentile computes in floats, which
// cannot hold every timestamp.
const Percentile = "$percentile"

// interpolation returns the value at a share of the way from one value to a later one.
type interpolation func(from, to types.Value, share *big.Rat) (types.Value, error)

func addTimePercentiles(t table) {
	t.add(Percentile, percentile(anyTime, betweenTimes), percentile(types.Time, betweenClocks), percentile(types.Interval, betweenSpans))
}

func percentile(element types.Type, between interpolation) Overload {
	return takes(types.List(element), types.Float64).returns(element, func(a *Args) (types.Value, error) {
		values := withoutNulls(a.list(0))
		if len(values) == 0 {
			return nil, nil
		}
		slices.SortStableFunc(values, a.Result.Compare)
		position := types.Float64.Rat(a.Values[1])
		position.Mul(position, big.NewRat(int64(len(values)-1), 1))
		i := new(big.Int).Quo(position.Num(), position.Denom()).Int64()
		if position.IsInt() {
			return values[i], nil
		}
		return between(values[i], values[i+1], position.Sub(position, big.NewRat(i, 1)))
	})
}

func betweenSpans(from, to types.Value, share *big.Rat) (types.Value, error) {
	distance, err := to.(types.Span).Add(-1, from.(types.Span))
	if err != nil {
		return nil, err
	}
	step, err := distance.Scale(share)
	if err != nil {
		return nil, err
	}
	return from.(types.Span).Add(1, step)
}

func betweenClocks(from, to types.Value, share *big.Rat) (types.Value, error) {
	start := from.(time.Duration)
	step, err := types.Span{Micros: (to.(time.Duration) - start).Microseconds()}.Scale(share)
	return start + time.Duration(step.Micros)*time.Microsecond, err
}

func betweenTimes(from, to types.Value, share *big.Rat) (types.Value, error) {
	start, end := from.(time.Time), to.(time.Time)
	if start.Equal(end) {
		return start, nil
	}
	if types.IsInfinite(start) || types.IsInfinite(end) {
		return nil, types.ErrInfinite
	}
	distance, err := difference(end, start)
	if err != nil {
		return nil, err
	}
	step, err := distance.Scale(share)
	if err != nil {
		return nil, err
	}
	return step.AddTo(start)
}
