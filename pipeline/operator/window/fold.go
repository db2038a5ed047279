package window

import "slices"

// monoid is an aggregate whose state for a run of rows can be combined from those of its parts.
type monoid[T any] struct {
	empty   T
	ofRow   func(row int) T
	combine func(earlier, later T) T
}

// fold calls set with the state of each row's frame. The order in which it combines a key's rows does not depend on the
// other keys in the batch, because floats would round differently.
func (m monoid[T]) fold(t *task, f frames, set func(row int, state T)) {
	queues, parts := make([]func(from, to int) T, len(f)), make([]func(from, to int) T, len(f))
	for k := range f {
		queues[k] = m.queue(t)
	}
	var local localFrames
	for p := range t.pages {
		for from, to := range t.partitionsIn(p) {
			for k := 0; k < len(f) && from >= 0; k++ {
				first, end := p.first+from, p.first+to
				if parts[k] = queues[k]; !ascends(f[k].from, first, end) || !ascends(f[k].to, first, end) {
					parts[k] = m.tree(t, first, end-first)
				}
			}
			if t.store != nil || from == 0 { // ascends may have evicted the page
				local = f.in(local, p)
			}
			for i := max(from, 0); i < min(to, p.end-p.first); i++ {
				state := parts[0](int(local[0].from[i]), int(local[0].to[i]))
				for k := 1; k < len(local); k++ {
					state = m.combine(state, parts[k](int(local[k].from[i]), int(local[k].to[i])))
				}
				set(p.first+i, state)
			}
		}
	}
}

// ascends reports whether the numbers [first, end) are sorted.
func ascends(a *numbers, first, end int) bool {
	if a.pager == nil {
		return slices.IsSorted(a.all[first:end])
	}
	for i := first + 1; i < end; i++ {
		if a.get(i-1) > a.get(i) {
			return false
		}
	}
	return true
}

// queue returns the states of spans whose ends never move backwards.
//
// The span is kept in two parts, as in a queue built from two stacks. For each row before middle, there is the state of
// the rows from there up to middle. A single state covers the remaining rows. Each row is therefore combined only twice,
// and a float never has to be subtracted when its row leaves the span.
func (m monoid[T]) queue(t *task) func(from, to int) T {
	var middle, end int
	suffixes := newArray[T](t) // the shortest first
	rest := m.empty
	return func(from, to int) T {
		if from > middle {
			end = max(end, from)
			for row, suffix := end-1, m.empty; row >= from; row-- {
				suffix = m.combine(m.ofRow(row), suffix)
				suffixes.set(end-1-row, suffix)
			}
			middle, rest = end, m.empty
		}
		for ; end < to; end++ {
			rest = m.combine(rest, m.ofRow(end))
		}
		if from == middle {
			return rest
		}
		return m.combine(suffixes.get(middle-from-1), rest)
	}
}

// tree returns the states of any spans among n rows, from a segment tree.
func (m monoid[T]) tree(t *task, first, n int) func(from, to int) T {
	nodes := newArray[T](t)
	for i := n - 1; i >= 0; i-- {
		nodes.set(n+i, m.ofRow(first+i))
	}
	for i := n - 1; i > 0; i-- {
		nodes.set(i, m.combine(nodes.get(2*i), nodes.get(2*i+1)))
	}
	return func(from, to int) T {
		left, right := m.empty, m.empty
		for from, to = from-first+n, to-first+n; from < to; from, to = (from+1)/2, to/2 {
			if from%2 == 1 {
				left = m.combine(left, nodes.get(from))
			}
			if to%2 == 1 {
				right = m.combine(nodes.get(to-1), right)
			}
		}
		return m.combine(left, right)
	}
}
