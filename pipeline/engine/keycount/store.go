package keycount

import (
	"errors"
	"slices"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/scratch"
)

// Measured with the group quality of make bench: the open blocks of a shard must fit the L2 cache.
const (
	bucketBits = 8
	buckets    = 1 << bucketBits
	blockKeys  = 64
)

type block [blockKeys]Hash

const (
	hashSize  = int64(unsafe.Sizeof(Hash{}))
	blockSize = blockKeys * hashSize
	maxSlab   = 32 << 20
)

// store has the mixed hashes of one stream.
type store struct{ shards []shard }

// shardsFor gives each worker a shard of its own, if the memory allows it.
func shardsFor(workers int, memory int64) int64 {
	const least = 4 * buckets * blockSize
	return max(min(int64(workers), memory/least), 1)
}

// newStore makes a store that keeps memory bytes of hashes, and writes the others to disk if there is one.
func newStore(room Room, memory int64) *store {
	s := &store{make([]shard, shardsFor(room.Workers, memory))}
	share := max(memory/int64(len(s.shards)), blockSize)
	slabs := (share + maxSlab - 1) / maxSlab
	for i := range s.shards {
		s.shards[i] = shard{space: room.Disk, slabSize: share / slabs, maxSlabs: int(slabs)}
	}
	return s
}

// shard fills one block for each bucket, and copies full blocks to the end of a slab. So the scattered writes stay in the cache.
type shard struct {
	mu     sync.Mutex
	open   *[buckets]block
	filled [buckets]uint8
	full   [buckets][]*block

	slabSize int64
	maxSlabs int
	slabs    [][]byte
	used     int     // slabs
	free     []block // of the last one used

	space    scratch.Space // nil: there is no disk
	file     scratch.File
	fileSize int64
	runs     []run
}

// run is a part of a shard's file, with the blocks of all buckets in their order.
type run struct {
	at     int64
	starts [buckets + 1]uint32 // in blocks
}

func (s *store) add(worker int, hashes []Hash) error {
	if len(hashes) == 0 {
		return nil
	}
	sh := &s.shards[worker%len(s.shards)]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if sh.open == nil {
		sh.open = new([buckets]block)
	}
	for len(hashes) > 0 {
		n, b := scatter(sh.open, &sh.filled, hashes)
		if hashes = hashes[n:]; sh.filled[b] == blockKeys {
			if err := sh.keep(b); err != nil {
				return err
			}
		}
	}
	return nil
}

// scatter adds hashes until a block is full. It returns how many it has added, and the bucket of the last.
func scatter(open *[buckets]block, filled *[buckets]uint8, hashes []Hash) (n int, b uint8) {
	for i, h := range hashes {
		b = uint8(h.hi >> (64 - bucketBits))
		at := filled[b]
		filled[b], open[b][at%blockKeys] = at+1, h
		if at == blockKeys-1 {
			return i + 1, b
		}
	}
	return len(hashes), b
}

// keep empties the open block of a bucket.
func (s *shard) keep(b uint8) error {
	if len(s.free) == 0 {
		if err := s.makeRoom(); err != nil {
			return err
		}
	}
	copy(s.free[0][:], s.open[b][:])
	s.full[b], s.free, s.filled[b] = append(s.full[b], &s.free[0]), s.free[1:], 0
	return nil
}

func (s *shard) makeRoom() error {
	if s.used == s.maxSlabs && s.space != nil {
		if err := s.spill(); err != nil {
			return err
		}
	}
	if s.used == len(s.slabs) {
		slab, err := mapMemory(s.slabSize)
		if err != nil {
			return err
		}
		s.slabs = append(s.slabs, slab)
		// Huge pages save page faults. EINVAL says that the kernel has no huge pages.
		if err := unix.Madvise(slab, unix.MADV_HUGEPAGE); err != nil && !errors.Is(err, unix.EINVAL) {
			return errs.E(errs.Exhausted, "ask for huge pages", "%w", err)
		}
	}
	s.free = unsafe.Slice((*block)(unsafe.Pointer(&s.slabs[s.used][0])), s.slabSize/blockSize)
	s.used++
	return nil
}

// mapMemory returns zeroed memory outside Go's heap, whose pages take room only once they are used.
func mapMemory(size int64) ([]byte, error) {
	memory, err := unix.Mmap(-1, 0, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return nil, errs.E(errs.Exhausted, "map memory", "%w", err)
	}
	return memory, nil
}

// transferKeys is the most hashes that one call writes to a file or reads from it.
const transferKeys = 64 * blockKeys

// spill writes all full blocks to the file, as one run.
func (s *shard) spill() (err error) {
	if s.file == nil {
		if s.file, err = s.space.New(); err != nil {
			return err
		}
	}
	r, buf := run{at: s.fileSize}, make([]Hash, 0, transferKeys)
	for b, blocks := range s.full {
		for _, full := range blocks {
			if buf = append(buf, full[:]...); len(buf) == transferKeys {
				if err := s.write(buf); err != nil {
					return err
				}
				buf = buf[:0]
			}
		}
		r.starts[b+1], s.full[b] = r.starts[b]+uint32(len(blocks)), blocks[:0]
	}
	s.runs, s.used = append(s.runs, r), 0
	return s.write(buf)
}

func (s *shard) write(hashes []Hash) error {
	n, err := s.file.WriteAt(bytesOf(hashes), s.fileSize)
	s.fileSize += int64(n)
	return err
}

func bytesOf(hashes []Hash) []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(hashes))), int64(len(hashes))*hashSize)
}

// size returns how many hashes a bucket has.
func (s *store) size(b int) (n int) {
	for i := range s.shards {
		sh := &s.shards[i]
		n += int(sh.filled[b]) + len(sh.full[b])*blockKeys
		for k := range sh.runs {
			n += int(sh.runs[k].starts[b+1]-sh.runs[k].starts[b]) * blockKeys
		}
	}
	return n
}

// read passes copies of the hashes of a bucket to use, in pieces, until that returns false. It reports whether it has passed all.
// buf has room for transferKeys.
func (s *store) read(b int, buf []Hash, use func([]Hash) bool) (all bool, err error) {
	for i := range s.shards {
		sh := &s.shards[i]
		if sh.open != nil && !use(append(buf[:0], sh.open[b][:sh.filled[b]]...)) {
			return false, nil
		}
		for blocks := range slices.Chunk(sh.full[b], 16) {
			piece := buf[:0]
			for _, full := range blocks {
				piece = append(piece, full[:]...)
			}
			if !use(piece) {
				return false, nil
			}
		}
		for k := range sh.runs {
			r := &sh.runs[k]
			for at, end := int64(r.starts[b])*blockKeys, int64(r.starts[b+1])*blockKeys; at < end; at += transferKeys {
				piece := buf[:min(end-at, transferKeys)]
				if _, err := sh.file.ReadAt(bytesOf(piece), r.at+at*hashSize); err != nil || !use(piece) {
					return false, err
				}
			}
		}
	}
	return true, nil
}

func (s *store) close() (err error) {
	for i := range s.shards {
		sh := &s.shards[i]
		for _, slab := range sh.slabs {
			err = errors.Join(err, unix.Munmap(slab))
		}
		if sh.file != nil {
			err = errors.Join(err, sh.file.Close())
		}
	}
	s.shards = nil
	return err
}
