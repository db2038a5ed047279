package keycount

import (
	"iter"
	"sync"
	"unsafe"

	"github.com/runink/runink/pipeline/scratch"
)

const (
	blockKeys = 128
	blockSize = blockKeys * keySize
)

type block [blockKeys]Key

// shard has the keys of one worker. It only appends them while rows flow, and sorts them into buckets when they are needed or
// when its memory is full. Sorting each batch as it arrives is slower, because rows push the buckets out of the cache.
type shard struct {
	mu sync.Mutex

	unsorted []*block
	room     []Key // the rest of the last unsorted block

	// A bucket has full blocks and an open one.
	full   [buckets][]*block
	open   [buckets]*block
	filled [buckets]uint8

	spare  []*block // blocks whose keys were sorted
	memory arena

	space    scratch.Space // nil: there is no disk
	file     scratch.File
	fileSize int64
	runs     []run
}

// run is a part of a shard's file, with the keys of all buckets in their order.
type run struct {
	at     int64
	starts [buckets + 1]uint32 // in keys
}

func (s *shard) add(keys []Key) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(keys) > 0 {
		if len(s.room) == 0 {
			b, err := s.newBlock()
			if err != nil {
				return err
			}
			s.unsorted, s.room = append(s.unsorted, b), b[:]
		}
		n := copy(s.room, keys)
		keys, s.room = keys[n:], s.room[n:]
	}
	return nil
}

func (s *shard) newBlock() (*block, error) {
	if s.memory.full() && s.space != nil {
		if err := s.spill(); err != nil {
			return nil, err
		}
	}
	return s.memory.take()
}

// sort moves the unsorted keys into the buckets. These reuse the blocks that it has emptied, which are still in the cache.
func (s *shard) sort() {
	if len(s.unsorted) > 0 && s.open[0] == nil {
		first := new([buckets]block)
		for b := range first {
			s.open[b] = &first[b]
		}
	}
	var copied block
	for i, from := range s.unsorted {
		// Copying is faster than reading in place, because its cache misses overlap.
		keys := copied[:copy(copied[:], from[:])]
		s.spare = append(s.spare, from)
		if i == len(s.unsorted)-1 {
			keys = keys[:blockKeys-len(s.room)]
		}
		for len(keys) > 0 {
			n, b := s.scatter(keys)
			if keys = keys[n:]; s.filled[b] == blockKeys {
				s.full[b] = append(s.full[b], s.open[b])
				s.open[b], s.filled[b] = s.spareBlock(), 0
			}
		}
	}
	s.unsorted, s.room = s.unsorted[:0], nil
}

func (s *shard) spareBlock() *block {
	last := len(s.spare) - 1
	if last < 0 {
		return new(block)
	}
	b := s.spare[last]
	s.spare = s.spare[:last]
	return b
}

// scatter adds keys to their buckets until a block is full. It returns how many it has added, and the bucket of the last.
// Inlined in its caller, the loop runs out of registers.
//
//go:noinline
func (s *shard) scatter(keys []Key) (n int, b uint8) {
	for i := range keys {
		b = keys[i].bucket()
		at := s.filled[b] % blockKeys
		s.filled[b] = at + 1
		// An index would test for nil by reading the block's first byte, which makes the loop a third slower.
		*(*Key)(unsafe.Add(unsafe.Pointer(s.open[b]), uint(at)*uint(keySize))) = keys[i]
		if at == blockKeys-1 {
			return i + 1, b
		}
	}
	return len(keys), b
}

// inMemory yields the keys of a bucket that are sorted and not on disk.
func (s *shard) inMemory(b int) iter.Seq[[]Key] {
	return func(yield func([]Key) bool) {
		for _, full := range s.full[b] {
			if !yield(full[:]) {
				return
			}
		}
		if s.filled[b] > 0 {
			yield(s.open[b][:s.filled[b]])
		}
	}
}

// transferKeys is the most keys that one call writes to a file or reads from it.
const transferKeys = 64 * blockKeys

// spill moves all keys to the file, as one run.
func (s *shard) spill() (err error) {
	if s.file == nil {
		if s.file, err = s.space.New(); err != nil {
			return err
		}
	}
	s.sort()
	r, buf := run{at: s.fileSize}, make([]Key, 0, transferKeys)
	for b := range buckets {
		r.starts[b+1] = r.starts[b]
		for keys := range s.inMemory(b) {
			if len(buf)+len(keys) > transferKeys {
				if err := s.write(buf); err != nil {
					return err
				}
				buf = buf[:0]
			}
			buf = append(buf, keys...)
			r.starts[b+1] += uint32(len(keys))
		}
		s.full[b], s.open[b], s.filled[b] = s.full[b][:0], nil, 0
	}
	s.runs, s.spare = append(s.runs, r), s.spare[:0]
	s.memory.reset()
	return s.write(buf)
}

func (s *shard) write(keys []Key) error {
	n, err := s.file.WriteAt(bytesOf(keys), s.fileSize)
	s.fileSize += int64(n)
	return err
}

func bytesOf(keys []Key) []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(keys))), int64(len(keys))*keySize)
}
