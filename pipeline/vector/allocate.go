package vector

import "unsafe"

// Allocate is like make, for a slice whose first n elements will be written soon.
func Allocate[T any](n, capacity int) []T {
	// Several workers fill a larger slice, and then share its page faults.
	const smallest, largest = 32 << 10, 4 << 20
	s := make([]T, n, capacity)
	if size := uintptr(n) * unsafe.Sizeof(*new(T)); smallest <= size && size <= largest {
		prefault(unsafe.Pointer(&s[0]), size)
	}
	return s
}
