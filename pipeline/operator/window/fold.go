package window

import "slices"

// monoid is an aggregate whose state for a run of rows can be combined from those of its parts.
type monoid[T any] struct {
	empty   T
	ofRow   func(row int32) T
	combine func(earlier, later T) T
}

// fold calls set with the state of each row's frame. The order in which it combines a key's rows does not depend on the
// other keys in the batch, because floats would round differently.
func (m monoid[T]) fold(t *task, f frames, set func(row int, state T)) {
	queues, parts := make([]func(from, to int32) T, len(f)), make([]func(from, to int32) T, len(f))
	for k := range f {
		queues[k] = m.queue()
	}
	for first, end := range t.partitions {
		for k, s := range f {
			if parts[k] = queues[k]; !slices.IsSorted(s.from[first:end]) || !slices.IsSorted(s.to[first:end]) {
				parts[k] = m.tree(int32(first), int32(end-first))
			}
		}
		for row := first; row < end; row++ {
			state := parts[0](f[0].from[row], f[0].to[row])
			for k := 1; k < len(f); k++ {
				state = m.combine(state, parts[k](f[k].from[row], f[k].to[row]))
			}
			set(row, state)
		}
	}
}

// queue returns the states of spans whose ends never move backwards.
//
// The span is kept in two parts, as in a queue built from two stacks. For each row before middle, there is the state of
// the rows from there up to middle. A single state covers the remaining rows. Each row is therefore combined only twice,
// and a float never has to be subtracted when its row leaves the span.
func (m monoid[T]) queue() func(from, to int32) T {
	var (
		middle, end int32
		suffixes    []T // the last is the longest
	)
	rest := m.empty
	return func(from, to int32) T {
		if from > middle {
			end, suffixes = max(end, from), suffixes[:0]
			for row, suffix := end-1, m.empty; row >= from; row-- {
				suffix = m.combine(m.ofRow(row), suffix)
				suffixes = append(suffixes, suffix)
			}
			middle, rest = end, m.empty
		}
		for ; end < to; end++ {
			rest = m.combine(rest, m.ofRow(end))
		}
		if from == middle {
			return rest
		}
		return m.combine(suffixes[middle-from-1], rest)
	}
}

// tree returns the states of any spans among n rows, from a segment tree.
func (m monoid[T]) tree(first, n int32) func(from, to int32) T {
	nodes := make([]T, 2*n)
	for i := range n {
		nodes[n+i] = m.ofRow(first + i)
	}
	for i := n - 1; i > 0; i-- {
		nodes[i] = m.combine(nodes[2*i], nodes[2*i+1])
	}
	return func(from, to int32) T {
		left, right := m.empty, m.empty
		for from, to = from-first+n, to-first+n; from < to; from, to = (from+1)/2, to/2 {
			if from%2 == 1 {
				left = m.combine(left, nodes[from])
			}
			if to%2 == 1 {
				right = m.combine(nodes[to-1], right)
			}
		}
		return m.combine(left, right)
	}
}
