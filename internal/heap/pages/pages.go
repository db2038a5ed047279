// Package pages tells the kernel how to map the Go heap.
//
// Many kernels give transparent huge pages only on request, and page faults are then a fifth of a short query. The request
// cannot be made once and for all, because the runtime replaces the mapping of each step by which the heap grows.
package pages

import (
	"os"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"unsafe"
)

const (
	step     = 4 << 20 // by which the runtime grows the heap
	hugePage = 2 << 20
	// Only one part in limitParts of the memory limit gets huge pages. The kernel may refill what the runtime has released
	// there, and the limit does not count that memory.
	limitParts = 16
)

var (
	// seenEnd is the address up to which PreferHuge has seen the heap, which grows upward.
	seenEnd atomic.Uintptr
	// hugeBytes is the size of the memory for which huge pages were wanted.
	hugeBytes atomic.Int64

	isDisabled = sync.OnceValue(func() bool { return strings.Contains(os.Getenv("GODEBUG"), "disablethp=1") })
)

// PreferHuge asks for huge pages in the steps of the heap that hold some memory that was just allocated.
func PreferHuge(start unsafe.Pointer, size uintptr) {
	end := (uintptr(start) + size + step - 1) &^ (step - 1)
	if seen := seenEnd.Load(); end > seen {
		seenEnd.Store(end)
		from := max(uintptr(start)&^(step-1), seen)
		adviseHuge(from, int64(end-from))
	}
}

// StartOnHuge makes the next objects use huge pages, however small they are. An allocation that is never written uses
// up the current step, and makes the runtime map two more.
func StartOnHuge() {
	filler := make([]byte, step+1)
	adviseHuge(uintptr(unsafe.Pointer(&filler[step]))&^(hugePage-1), 2*step)
}

func adviseHuge(start uintptr, size int64) {
	excess := hugeBytes.Add(size) - debug.SetMemoryLimit(-1)/limitParts
	if size -= max(excess, 0); size >= hugePage && !isDisabled() {
		advise(start, uintptr(size)&^(hugePage-1), syscall.MADV_HUGEPAGE)
	}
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
