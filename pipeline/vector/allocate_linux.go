package vector

import (
	"syscall"
	"unsafe"
)

// prefault maps the pages of new memory in one system call, which takes half as long as a page fault for each.
func prefault(start unsafe.Pointer, size uintptr) {
	const populateWrite, pageSize = 23, 4096 // MADV_POPULATE_WRITE
	offset := uintptr(start) % pageSize
	// If the kernel refuses, as it does before Linux 5.14, the pages are mapped when they are first written.
	_, _, _ = syscall.RawSyscall(syscall.SYS_MADVISE, uintptr(start)-offset, size+offset, populateWrite)
}
