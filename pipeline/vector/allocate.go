package vector

import (
	"sync/atomic"
	"syscall"
	"unsafe"
)

// minAdvised is the size in bytes from which a system call about new memory pays off.
const minAdvised = 32 << 10

// Allocate is like make, for a slice whose first n elements will be written soon.
func Allocate[T any](n, capacity int) []T {
	const largest = 4 << 20 // Several workers fill a larger slice, and then share its page faults.
	s := allocateUntouched[T](n, capacity)
	if size := uintptr(n) * unsafe.Sizeof(*new(T)); minAdvised <= size && size <= largest {
		prefault(unsafe.Pointer(&s[0]), size)
	}
	return s
}

// allocateUntouched is like make.
func allocateUntouched[T any](n, capacity int) []T {
	s := make([]T, n, capacity)
	if size := uintptr(capacity) * unsafe.Sizeof(*new(T)); size >= minAdvised {
		preferHugePages(unsafe.Pointer(unsafe.SliceData(s)), size)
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

// advisedEnd is the address up to which the heap prefers huge pages. The heap grows upward.
var advisedEnd atomic.Uintptr

// preferHugePages asks for transparent huge pages in the part of the heap that has some new memory. Many kernels give them
// only on request, and page faults are then a fifth of a short query. The request cannot be made in advance, because the
// runtime maps each step of the heap anew.
func preferHugePages(start unsafe.Pointer, size uintptr) {
	const heapStep = 4 << 20
	from := uintptr(start) &^ (heapStep - 1)
	to := (uintptr(start) + size + heapStep - 1) &^ (heapStep - 1)
	if to <= advisedEnd.Load() {
		return
	}
	advisedEnd.Store(to)
	// A kernel without huge pages refuses, and small ones do as well.
	_, _, _ = syscall.RawSyscall(syscall.SYS_MADVISE, from, to-from, syscall.MADV_HUGEPAGE)
}
