// Package pages tells the kernel how to map the Go heap.
//
// Many kernels give transparent huge pages only on request, and page faults are then a fifth of a short query. The request
// cannot be made once and for all, because the runtime maps each step of the heap anew.
package pages

import (
	"sync/atomic"
	"syscall"
	"unsafe"
)

const (
	step     = 4 << 20 // by which the runtime grows the heap
	hugePage = 2 << 20
)

// advisedEnd is the address up to which the heap prefers huge pages. The heap grows upward.
var advisedEnd atomic.Uintptr

// PreferHuge asks for huge pages in the steps of the heap that hold some memory that was just allocated.
func PreferHuge(start unsafe.Pointer, size uintptr) {
	from := uintptr(start) &^ (step - 1)
	to := (uintptr(start) + size + step - 1) &^ (step - 1)
	if to > advisedEnd.Load() {
		advisedEnd.Store(to)
		advise(from, to-from, syscall.MADV_HUGEPAGE)
	}
}

// StartOnHuge makes the next objects use huge pages, however small they are. An allocation that is never written uses
// up the current step, and makes the runtime map two more.
func StartOnHuge() {
	filler := make([]byte, step+1)
	end := uintptr(unsafe.Pointer(&filler[step]))
	advise(end&^(hugePage-1), 2*step, syscall.MADV_HUGEPAGE)
}

// Prefault maps the pages of new memory in one system call, which takes half as long as a page fault for each.
func Prefault(start unsafe.Pointer, size uintptr) {
	const populateWrite, pageSize = 23, 4096 // MADV_POPULATE_WRITE, since Linux 5.14
	offset := uintptr(start) % pageSize
	advise(uintptr(start)-offset, size+offset, populateWrite)
}

// advise ignores a refusal, because the kernel then maps small pages when they are first written.
func advise(start, size, advice uintptr) {
	_, _, _ = syscall.RawSyscall(syscall.SYS_MADVISE, start, size, advice)
}
