package pages

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"unsafe"
)

// prefersHuge reports whether the mapping that has an address carries the advice.
func prefersHuge(t *testing.T, p *byte) bool {
	t.Helper()
	smaps, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		t.Fatal(err)
	}
	address, isInside := uintptr(unsafe.Pointer(p)), false
	for line := range strings.Lines(string(smaps)) {
		var from, to uintptr
		if _, err := fmt.Sscanf(line, "%x-%x", &from, &to); err == nil {
			isInside = from <= address && address < to
		} else if isInside && strings.HasPrefix(line, "VmFlags:") {
			return slices.Contains(strings.Fields(line), "hg")
		}
	}
	t.Fatalf("no mapping has the address %#x", address)
	return false
}

func TestPreferHuge(t *testing.T) {
	_, err := os.Stat("/sys/kernel/mm/transparent_hugepage")
	want := err == nil
	var kept [][]byte // so that the heap grows
	for _, size := range []int{3*step + 1, step, 5 * step} {
		b := make([]byte, size)
		kept = append(kept, b)
		PreferHuge(unsafe.Pointer(&b[0]), uintptr(size))
		Prefault(unsafe.Pointer(&b[1]), uintptr(size-1))
	}
	for _, b := range kept {
		if got := prefersHuge(t, &b[len(b)-1]); got != want {
			t.Errorf("%d bytes: huge pages are preferred = %t, want %t", len(b), got, want)
		}
	}
}
