package vector

import (
	"syscall"
	"unsafe"
)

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

// prefault maps the pages of new memory in one system call, which takes half as long as a page fault for each.
func prefault(start unsafe.Pointer, size uintptr) {
	const populateWrite, pageSize = 23, 4096 // MADV_POPULATE_WRITE
	offset := uintptr(start) % pageSize
	// If the kernel refuses, as it does before Linux 5.14, the pages are mapped when they are first written.
	_, _, _ = syscall.RawSyscall(syscall.SYS_MADVISE, uintptr(start)-offset, size+offset, populateWrite)
}
