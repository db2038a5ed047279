package vector

import (
	"unsafe"

	"github.com/runink/runink/internal/heap/pages"
)

// minAdvised is the size in bytes from which a system call about new memory pays off.
const minAdvised = 32 << 10

// Allocate is like make, for a slice whose first n elements will be written soon.
func Allocate[T any](n, capacity int) []T {
	const largest = 4 << 20 // Several workers fill a larger slice, and then share its page faults.
	s := allocateUntouched[T](n, capacity)
	if size := uintptr(n) * unsafe.Sizeof(*new(T)); minAdvised <= size && size <= largest {
		pages.Prefault(unsafe.Pointer(&s[0]), size)
	}
	return s
}

// allocateUntouched is like make, but asks for huge pages.
func allocateUntouched[T any](n, capacity int) []T {
	s := make([]T, n, capacity)
	if size := uintptr(capacity) * unsafe.Sizeof(*new(T)); size >= minAdvised {
		pages.PreferHuge(unsafe.Pointer(unsafe.SliceData(s)), size)
	}
	return s
}
