package keycount

import (
	"errors"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
)

const (
	maxSlab  = 32 << 20
	hugePage = 2 << 20
	// Huge pages pay only if one takes less than slowPage. It was measured with the group quality of make bench.
	slowPage = time.Millisecond
)

const moreMemory = "give the slice more memory with @requires, or free memory on the machine of a local run"

// arena gives out blocks from slabs outside Go's heap.
type arena struct {
	fromHeap int64 // how many more blocks come from the heap, so that few keys need no slab
	slabSize int64
	maxSlabs int
	slabs    [][]byte
	used     int     // slabs
	free     []block // of the last one used
	ready    int64   // bytes of the newest slab that have pages
	small    bool    // huge pages were slow
}

func newArena(size int64) arena {
	slabs := (size + maxSlab - 1) / maxSlab
	return arena{fromHeap: min(size/8/blockSize, 256), slabSize: size / slabs, maxSlabs: int(slabs)}
}

// full reports whether the next block exceeds the arena's size.
func (a *arena) full() bool { return len(a.free) == 0 && a.used >= a.maxSlabs }

// reset takes all blocks back.
func (a *arena) reset() { a.used, a.free = 0, nil }

func (a *arena) take() (*block, error) {
	if a.fromHeap > 0 {
		a.fromHeap--
		return new(block), nil
	}
	if len(a.free) == 0 {
		if err := a.nextSlab(); err != nil {
			return nil, err
		}
	}
	if a.ready < a.slabSize-int64(len(a.free)-1)*blockSize && a.used == len(a.slabs) {
		if err := a.populate(); err != nil {
			return nil, err
		}
	}
	b := &a.free[0]
	a.free = a.free[1:]
	return b, nil
}

func (a *arena) nextSlab() error {
	if a.used == len(a.slabs) {
		slab, err := mapMemory(a.slabSize)
		if err != nil {
			return err
		}
		a.slabs, a.ready = append(a.slabs, slab), 0
		if !a.small {
			if err := advise(slab, unix.MADV_HUGEPAGE); err != nil {
				return err
			}
		}
	}
	a.free = unsafe.Slice((*block)(unsafe.Pointer(&a.slabs[a.used][0])), a.slabSize/blockSize)
	a.used++
	return nil
}

// populate gets the next pages of the newest slab with one call. Huge pages take a third of the time of small ones, unless a
// hypervisor has taken them back while they were free. Then they take three times as long, and the arena changes to small ones.
func (a *arena) populate() error {
	rest, began := a.slabs[a.used-1][a.ready:], time.Now()
	next := rest[:min(hugePage, len(rest))]
	a.ready += int64(len(next))
	if err := advise(next, unix.MADV_POPULATE_WRITE); err != nil || a.small || time.Since(began) < slowPage {
		return err
	}
	a.small = true
	return advise(rest, unix.MADV_NOHUGEPAGE)
}

// advise ignores advice that the kernel does not know, because the memory works without it.
func advise(memory []byte, advice int) error {
	if err := unix.Madvise(memory, advice); err != nil && !errors.Is(err, unix.EINVAL) {
		return errs.E(errs.Exhausted, "get pages of memory", "%w", err).WithHint(moreMemory)
	}
	return nil
}

// mapMemory returns zeroed memory outside Go's heap, whose pages take room only once they are used.
func mapMemory(size int64) ([]byte, error) {
	memory, err := unix.Mmap(-1, 0, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return nil, errs.E(errs.Exhausted, "map memory", "%w", err).WithHint(moreMemory)
	}
	return memory, nil
}

func (a *arena) close() (err error) {
	for _, slab := range a.slabs {
		err = errors.Join(err, unix.Munmap(slab))
	}
	return err
}
