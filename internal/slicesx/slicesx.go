// Package slicesx has the few operations on Go slices that package slices lacks.
package slicesx

import (
	"cmp"
	"slices"
)

// Map returns f of each element, in order. The result is never nil.
func Map[From, To any](s []From, f func(From) To) []To {
	out := make([]To, len(s))
	for i, x := range s {
		out[i] = f(x)
	}
	return out
}

// Without is slices.DeleteFunc on a copy of s.
func Without[S ~[]E, E any](s S, del func(E) bool) S { return slices.DeleteFunc(slices.Clone(s), del) }

// Filter returns a copy of s with the elements for which keep is true. The result is nil only if s is nil.
func Filter[S ~[]E, E any](s S, keep func(E) bool) S {
	return Without(s, func(x E) bool { return !keep(x) })
}

// Find returns the first element for which match is true, or the zero value and false.
func Find[E any](s []E, match func(E) bool) (found E, ok bool) {
	if i := slices.IndexFunc(s, match); i >= 0 {
		return s[i], true
	}
	return found, false
}

// AppendNew appends x unless s contains it.
func AppendNew[S ~[]E, E comparable](s S, x E) S {
	if slices.Contains(s, x) {
		return s
	}
	return append(s, x)
}

// Distinct returns the distinct elements of the lists in ascending order, or nil if there are none.
func Distinct[E cmp.Ordered](lists ...[]E) []E {
	all := slices.Concat(lists...)
	slices.Sort(all)
	return slices.Compact(all)
}

// First is like Find, for callers to which the zero value means that there is no such element.
func First[E any](s []E, match func(E) bool) E {
	found, _ := Find(s, match)
	return found
}
