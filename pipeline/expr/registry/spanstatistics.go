package registry

import (
	"math/big"
	"slices"

	"github.com/runink/runink/internal/types"
)

// addSpanStatistics adds the aggregates of intervals that the engine cannot compute from their fields. They take a list.
func addSpanStatistics(t table) {
	for name, statistic := range map[string]func([]types.Value) (types.Span, error){"sum": sumSpans, "avg": averageSpans, "median": medianSpan, "mode": commonestSpan} {
		t.add("$"+name+"_of_spans", takes(types.List(types.Interval)).returns(types.Interval, func(a *Args) (types.Value, error) {
			if spans := withoutNulls(a.list(0)); len(spans) > 0 {
				return statistic(spans)
			}
			return nil, nil
		}))
	}
}

func sumSpans(spans []types.Value) (sum types.Span, err error) {
	for _, s := range spans {
		sum, err = sum.Add(1, s.(types.Span))
		if err != nil {
			return types.Span{}, err
		}
	}
	return sum, nil
}

func averageSpans(spans []types.Value) (types.Span, error) {
	sum, err := sumSpans(spans)
	if err != nil {
		return types.Span{}, err
	}
	return sum.Scale(big.NewRat(1, int64(len(spans))))
}

func medianSpan(spans []types.Value) (types.Span, error) {
	slices.SortStableFunc(spans, types.Interval.Compare)
	return averageSpans(spans[(len(spans)-1)/2 : len(spans)/2+1])
}

// commonestSpan returns the first of the most frequent intervals.
func commonestSpan(spans []types.Value) (types.Span, error) {
	key := func(s types.Value) string { return string(types.Interval.AppendKey(nil, s)) }
	counts := map[string]int{}
	for _, s := range spans {
		counts[key(s)]++
	}
	return slices.MaxFunc(spans, func(a, b types.Value) int { return counts[key(a)] - counts[key(b)] }).(types.Span), nil
}
