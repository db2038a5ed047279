package registry

import (
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/types"
)

// Finite names the function that makes an infinite time null.
const Finite = "$finite"

func addInfinityTests(t table) {
	t.add(Finite, takes(anyValue).inlines(given, direct("finite")))
	t.add("isinf", unary(types.IsInfinite).acceptingInfinity())
	t.add("isfinite", unary(func(t time.Time) bool { return !types.IsInfinite(t) }).acceptingInfinity(), unary(func(types.Span) bool { return true }))
}

// NeedsFiniteTimes reports whether a function is null for an infinite time. The binder passes its times through Finite.
func NeedsFiniteTimes(name string) bool {
	const others = `extract epoch epoch_ns nanosecond era julian dayname monthname last_day days_in_month
		age date_diff date_sub datesub to_char`
	return dateParts[name] != "" || slices.Contains(strings.Fields(others), name)
}

func (o Overload) acceptingInfinity() Overload {
	o.acceptsInfinity = true
	return o
}

func isTime(t types.Type) bool { return t == anyTime || t.HasDate() }

// guardInfinity keeps infinite times from a kernel. One that returns a time keeps the infinity of its first time, and any
// other use is an error. The engine has the same rule for the operations in a body.
func (o Overload) guardInfinity() Overload {
	first := slices.IndexFunc(o.Params, isTime)
	if first < 0 || o.Apply == nil || o.acceptsInfinity {
		return o
	}
	apply := o.Apply
	o.Apply = func(a *Args) (types.Value, error) {
		for i := len(a.Values) - 1; i >= first; i-- {
			switch t, ok := a.Values[i].(time.Time); {
			case !ok || !types.IsInfinite(t):
			case i == first && a.Result.HasDate():
				return t, nil
			default:
				return nil, types.ErrInfinite
			}
		}
		return apply(a)
	}
	return o
}
