package pages

import (
	"fmt"
	"os"
	"runtime/debug"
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
	isSupported := err == nil
	const size = 4 * step
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(limitParts * (hugeBytes.Load() + 2*size + 2*step)))
	var blocks [][]byte
	for range 4 {
		b := make([]byte, size)
		blocks = append(blocks, b)
		PreferHuge(unsafe.Pointer(&b[0]), size)
		Prefault(unsafe.Pointer(&b[1]), size-1)
	}
	grown = append(grown, blocks...)
	for i, want := range map[int]bool{0: isSupported, 1: isSupported, 3: false} {
		if got := prefersHuge(t, &blocks[i][size/2]); got != want {
			t.Errorf("block %d: huge pages are preferred = %t, want %t", i, got, want)
		}
	}
}

// grown keeps the blocks, so that a repeated test gets new memory.
var grown [][]byte
