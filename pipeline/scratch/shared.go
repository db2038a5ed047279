package scratch

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
)

// sharedSpace is a Space inside a single backing file. On a cluster, that file is a slice's only access to the disk.
// Each File is a list of blocks in the backing file.
type sharedSpace struct {
	file    *os.File
	minFree int64

	mu         sync.Mutex
	free       []uint32 // blocks of closed files, reused in LIFO order
	holes      []uint32 // unused blocks that have been returned to the file system
	blockCount uint32   // number of blocks in the backing file
}

// InFile returns a Space inside f, which must be empty and open for reading and writing. f grows only while more
// than minFree bytes remain free on its file system.
func InFile(f *os.File, minFree int64) Space { return &sharedSpace{file: f, minFree: minFree} }

// New implements Space.
func (s *sharedSpace) New() (File, error) { return &sharedFile{space: s}, nil }

// allocBlock returns the number of an unused block, growing the backing file if necessary.
func (s *sharedSpace) allocBlock() (uint32, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.free) - 1; n >= 0 {
		b := s.free[n]
		s.free = s.free[:n]
		return b, nil
	}
	var fs unix.Statfs_t
	if err := unix.Fstatfs(int(s.file.Fd()), &fs); err != nil {
		return 0, errs.E(errs.Internal, "", "check free space: %w", err)
	}
	if free := int64(fs.Bavail) * fs.Bsize; free < s.minFree+BlockSize {
		return 0, noSpaceError(fmt.Errorf("the node's disk has %d MiB free, and temporary files must leave %d MiB free", free>>20, s.minFree>>20))
	}
	if n := len(s.holes) - 1; n >= 0 {
		b := s.holes[n]
		s.holes = s.holes[:n]
		return b, nil
	}
	s.blockCount++
	return s.blockCount - 1, nil
}

// freeBlocks releases the blocks of a closed file. Once all blocks are free, it truncates the backing file to return
// the space to the file system.
func (s *sharedSpace) freeBlocks(blocks []uint32) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	slices.Reverse(blocks)
	s.free = append(s.free, blocks...)
	if len(s.free)+len(s.holes) < int(s.blockCount) {
		return nil
	}
	s.free, s.holes, s.blockCount = nil, nil, 0
	return errs.Classify(errs.Internal, "release temporary files", s.file.Truncate(0))
}

// discardBlock releases a block of an open file. Its space goes to the file system if that is possible, because other
// slices on the node may need it.
func (s *sharedSpace) discardBlock(block uint32) {
	err := punch(s.file, int64(block))
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.holes = append(s.holes, block)
	} else {
		s.free = append(s.free, block)
	}
}

// noSpaceError wraps the reason that a file could not grow, and adds a hint.
func noSpaceError(cause error) error {
	err := errs.E(errs.Exhausted, "", "%w", cause)
	if errors.Is(cause, unix.EFBIG) {
		return err.WithHint("raise disk in @requires, which limits the size of each of the slice's files")
	}
	return err.WithHint("free space on the node's disk, or raise memory in @requires so that the slice spills less")
}

type sharedFile struct {
	space  *sharedSpace
	blocks []uint32
	size   int64
}

// discarded takes the place of a block that the file no longer has.
const discarded = math.MaxUint32

// locate returns the offset in the backing file of byte off, and the number of bytes from there to the end of its
// block.
func (f *sharedFile) locate(off int64) (backingOffset int64, n int) {
	blockOffset := off % BlockSize
	return int64(f.blocks[off/BlockSize])*BlockSize + blockOffset, int(BlockSize - blockOffset)
}

func (f *sharedFile) WriteAt(p []byte, off int64) (n int, err error) {
	for n < len(p) {
		if (off+int64(n))/BlockSize == int64(len(f.blocks)) {
			b, err := f.space.allocBlock()
			if err != nil {
				return n, err
			}
			f.blocks = append(f.blocks, b)
		}
		backingOffset, inBlock := f.locate(off + int64(n))
		k, err := f.space.file.WriteAt(p[n:min(n+inBlock, len(p))], backingOffset)
		n += k
		f.size = max(f.size, off+int64(n))
		if err != nil {
			return n, noSpaceError(err)
		}
	}
	return n, nil
}

func (f *sharedFile) ReadAt(p []byte, off int64) (n int, err error) {
	for n < len(p) {
		remaining := int(f.size - off - int64(n))
		if remaining <= 0 || f.blocks[(off+int64(n))/BlockSize] == discarded {
			return n, io.EOF
		}
		backingOffset, inBlock := f.locate(off + int64(n))
		k, err := f.space.file.ReadAt(p[n:min(n+inBlock, n+remaining, len(p))], backingOffset)
		n += k
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

func (f *sharedFile) Discard(block int) error {
	if f.blocks[block] != discarded {
		f.space.discardBlock(f.blocks[block])
		f.blocks[block] = discarded
	}
	return nil
}

func (f *sharedFile) Close() error {
	blocks := slices.DeleteFunc(f.blocks, func(b uint32) bool { return b == discarded })
	f.blocks, f.size = nil, 0
	return f.space.freeBlocks(blocks)
}
