// Package mapsx has the few operations on maps that package maps lacks.
package mapsx

import (
	"cmp"
	"iter"
	"maps"
	"slices"
)

// Sorted yields the entries of m in ascending order of their keys. It lists the keys first, so the loop may change m.
// An entry that the loop has deleted is yielded with the zero value.
func Sorted[K cmp.Ordered, V any](m map[K]V) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for _, k := range slices.Sorted(maps.Keys(m)) {
			if !yield(k, m[k]) {
				return
			}
		}
	}
}

// Init makes *m an empty map if it is nil.
func Init[M ~map[K]V, K comparable, V any](m *M) {
	if *m == nil {
		*m = M{}
	}
}

// Set stores an entry in *m, which may be nil.
func Set[M ~map[K]V, K comparable, V any](m *M, key K, value V) {
	Init(m)
	(*m)[key] = value
}

// Inner returns the map that m holds for key. If there is none, it adds an empty one.
func Inner[M ~map[J]V, K, J comparable, V any](m map[K]M, key K) M {
	inner := m[key]
	if inner == nil {
		inner = M{}
		m[key] = inner
	}
	return inner
}

// SetOf returns a map in which each of the keys is true.
func SetOf[K comparable](keys []K) map[K]bool {
	set := make(map[K]bool, len(keys))
	for _, key := range keys {
		set[key] = true
	}
	return set
}
