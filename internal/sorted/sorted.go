// Package sorted has ordered sets and maps, which are B-trees behind interfaces.
//
// Go compiles all methods of a generic type again in each package that can reach it through the fields of a struct. With
// the trees in the structs of Barn and the scheduler, that takes seconds for every package of the control plane.
//
// A set or map has one writer at a time. Its copies cost nothing, and later writes do not change them.
package sorted

import (
	"cmp"

	"github.com/tidwall/btree"
)

// Set is a set of items. The functions that visit items stop when visit returns false.
type Set[T any] interface {
	Set(item T) (old T, had bool)
	Delete(item T) (old T, had bool)
	Len() int
	Min() (T, bool)
	Max() (T, bool)
	PopMin() (T, bool)
	Scan(visit func(T) bool)
	Reverse(visit func(T) bool)
	Ascend(from T, visit func(T) bool)
	Copy() Set[T]
}

type set[T any] struct{ *btree.BTreeG[T] }

func (s set[T]) Copy() Set[T] { return set[T]{s.BTreeG.Copy()} }

// NewSet returns an empty set. Two items are the same if neither is less than the other.
func NewSet[T any](less func(a, b T) bool) Set[T] {
	return set[T]{btree.NewBTreeGOptions(less, btree.Options{NoLocks: true, Degree: 16})}
}

// Map is a map by the order of its keys.
type Map[K cmp.Ordered, V any] interface {
	Get(key K) (V, bool)
	Set(key K, value V) (old V, had bool)
	Delete(key K) (old V, had bool)
	Len() int
	Min() (K, V, bool)
	Ascend(from K, visit func(K, V) bool)
	Copy() Map[K, V]
}

type tree[K cmp.Ordered, V any] struct{ *btree.Map[K, V] }

func (t tree[K, V]) Copy() Map[K, V] { return tree[K, V]{t.Map.Copy()} }

// NewMap returns an empty map. A write after a copy duplicates the nodes between the root and its key. With nodes of 15
// keys that takes half the time and memory of the library's own choice, 63, among 100,000 keys, and a read the same.
func NewMap[K cmp.Ordered, V any]() Map[K, V] { return tree[K, V]{btree.NewMap[K, V](8)} }
