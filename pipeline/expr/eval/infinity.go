package eval

import (
	"slices"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/vector"
)

// No operation computes with the number that stands for an infinite time. One that returns a time keeps the infinity of
// its first time, as in infinity + 1 day. Any other use rejects the row, unless the operation accepts infinite times.
// Package registry has the same rule for kernels.

// guardInfinity applies that rule. compile builds the operation of n from its arguments.
func guardInfinity(n *expr.Node, args []Value, compile func(args []Value) Value) Value {
	first := slices.IndexFunc(n.Args, func(a *expr.Node) bool { return a.Kind == expr.Time })
	if first < 0 || n.AcceptsInfinity() {
		return compile(args)
	}
	var kept *keptInfinities
	for i, a := range n.Args {
		switch {
		case i == first && n.Kind == expr.Time:
			kept = &keptInfinities{time: args[i]}
			args[i] = kept.remove
		case a.Kind == expr.Time:
			args[i] = rejectInfinities(args[i])
		}
	}
	operation := compile(args)
	if kept == nil {
		return operation
	}
	return func(s *Scope, rows []int32) *vector.Vector { return kept.restore(operation(s, rows)) }
}

// infiniteRows appends the selected rows in which v is infinite.
func infiniteRows(dst []int32, v *vector.Vector, rows []int32) []int32 {
	if len(rows) > len(v.N)/4 && !mayHaveInfinity(v.N) {
		return dst
	}
	for _, i := range rows {
		if types.AreInfinite(v.N[i]) && !v.IsNull(int(i)) {
			dst = append(dst, i)
		}
	}
	return dst
}

// mayHaveInfinity is several times faster than testing each row, because it has no branches.
func mayHaveInfinity(seconds []int64) bool {
	const bias = 1 << 57 // It makes every finite time positive and less than twice the bias.
	var bits int64
	for ; len(seconds) >= 4; seconds = seconds[4:] {
		bits |= (seconds[0] + bias) | (seconds[1] + bias) | (seconds[2] + bias) | (seconds[3] + bias)
	}
	for _, s := range seconds {
		bits |= s + bias
	}
	return uint64(bits) >= 2*bias
}

func rejectInfinities(value Value) Value {
	return func(s *Scope, rows []int32) *vector.Vector {
		v := value(s, rows)
		for _, i := range infiniteRows(nil, v, rows) {
			s.Fail(i, types.ErrInfinite)
		}
		return v
	}
}

// nullInfinities implements expr.SQLFinite.
func nullInfinities(value Value) Value {
	var out vector.Vector
	return func(s *Scope, rows []int32) *vector.Vector {
		v := value(s, rows)
		infinite := infiniteRows(nil, v, rows)
		if infinite == nil {
			return v
		}
		copyTimes(&out, v)
		for _, i := range infinite {
			out.SetNull(int(i))
		}
		return &out
	}
}

func copyTimes(dst, src *vector.Vector) {
	dst.Reset(vector.Time, 0)
	dst.Append(src, nil)
}

// keptInfinities gives an operation a finite time in place of an infinite one, so that it still checks its other
// arguments, and passes on their nulls.
type keptInfinities struct {
	time     Value
	original *vector.Vector
	rows     []int32
	finite   vector.Vector
}

func (k *keptInfinities) remove(s *Scope, rows []int32) *vector.Vector {
	k.original = k.time(s, rows)
	k.rows = infiniteRows(k.rows[:0], k.original, rows)
	if len(k.rows) == 0 {
		return k.original
	}
	copyTimes(&k.finite, k.original)
	for _, i := range k.rows {
		k.finite.N[i] = 0
	}
	return &k.finite
}

func (k *keptInfinities) restore(result *vector.Vector) *vector.Vector {
	for _, i := range k.rows {
		if !result.IsNull(int(i)) {
			result.SetTime(int(i), k.original.Time(int(i)))
		}
	}
	return result
}
