package spill

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/pipeline/vector"
)

// Store holds blocks of rows, in memory or on disk. Workers may use it concurrently.
type Store struct {
	account   *Account
	op        string // operation name for errors
	heldBytes atomic.Int64

	// files lets several workers write at a time. The later files are used only while the earlier ones are busy.
	files [8]storeFile
}

type storeFile struct {
	mu   sync.RWMutex
	file scratch.File // nil until the first block
	end  int64
}

// Block is a handle for a set of rows in a Store. Row origins are not stored.
type Block struct {
	words  []int64 // nil for a block on disk
	file   *storeFile
	offset int64
	Bytes  int64
	Rows   int
}

// NewStore returns an empty store. op is the operation name used in its errors.
func NewStore(a *Account, op string) *Store { return &Store{account: a, op: op} }

// Buffer is one worker's scratch memory for writing and reading blocks.
type Buffer struct {
	words []int64
	batch vector.Batch
}

// An encoded block starts with the column count and one header word per column. A header word holds these flags in
// its low bits, then the column's kind, then the size of its string data. The arrays of each column follow, each
// padded to a whole number of words.
const (
	present = 1 << iota
	hasHigh
	hasNulls
	kindShift = 3
	sizeShift = 8
)

func kindIn(header int64) vector.Kind { return vector.Kind(uint8(header) >> kindShift) }

func wordsFor(bytes int) int { return (bytes + 7) / 8 }

// Put stores the given rows of b as a block, or all rows if rows is nil.
func (s *Store) Put(buf *Buffer, b *vector.Batch, rows []int32) (Block, error) {
	if rows == nil {
		rows = vector.Rows(b.Len)
	}
	size := blockWords(b, rows)
	block := Block{Bytes: 8 * int64(size), Rows: len(rows)}
	if s.account.Reserve(block.Bytes) {
		s.heldBytes.Add(block.Bytes)
		block.words = vector.Allocate[int64](size, size)
		encode(block.words, b, rows)
		return block, nil
	}
	buf.words = vector.Sized(buf.words, size)
	encode(buf.words, b, rows)
	block.file = s.lockFile()
	defer block.file.mu.Unlock()
	var err error
	block.offset, err = s.write(block.file, vector.Cast[byte](buf.words))
	return block, errs.Wrap(s.op, err)
}

func blockWords(b *vector.Batch, rows []int32) int {
	size := 1 + len(b.Cols)
	for _, v := range b.Cols {
		if v != nil {
			size += len(rows)*(1+min(len(v.Hi), 1)) + wordsFor(len(rows))*min(len(v.Null), 1) + wordsFor(v.TextSize(rows))
		}
	}
	return size
}

// AppendBlock appends the given rows of b to dst in the block encoding.
func AppendBlock(dst []byte, b *vector.Batch, rows []int32) []byte {
	start := len(dst)
	dst = append(dst, make([]byte, 8*blockWords(b, rows))...)
	encode(vector.Cast[int64](dst[start:]), b, rows)
	return dst
}

// ReadBlock decodes into b the n rows that AppendBlock wrote to src. b then references src instead of holding a
// copy.
func ReadBlock(b *vector.Batch, src []byte, n int) { decode(b, vector.Cast[int64](src), n) }

func encode(dst []int64, b *vector.Batch, rows []int32) {
	n := len(rows)
	dst[0] = int64(len(b.Cols))
	headers, dst := dst[1:1+len(b.Cols)], dst[1+len(b.Cols):]
	for i, v := range b.Cols {
		headers[i] = 0
		if v == nil {
			continue
		}
		headers[i] = present | int64(v.Kind)<<kindShift
		words := vector.Gather(dst, v.N, rows)
		dst = dst[n:]
		if len(v.Hi) > 0 {
			headers[i] |= hasHigh
			vector.Gather(dst, v.Hi, rows)
			dst = dst[n:]
		}
		if len(v.Null) > 0 {
			headers[i] |= hasNulls
			vector.Gather(vector.Cast[bool](dst), v.Null, rows)
			dst = dst[wordsFor(n):]
		}
		if v.Kind == vector.Text {
			size := len(vector.OwnTexts(vector.Cast[byte](dst)[:0], words, v.Data))
			headers[i] |= int64(size) << sizeShift
			dst = dst[wordsFor(size):]
		}
	}
}

func (s *Store) lockFile() *storeFile {
	for i := range s.files {
		if s.files[i].mu.TryLock() {
			return &s.files[i]
		}
	}
	f := &s.files[rand.IntN(len(s.files))]
	f.mu.Lock()
	return f
}

func (s *Store) write(f *storeFile, p []byte) (offset int64, err error) {
	if f.file == nil {
		if f.file, err = s.account.Disk.New(); err != nil {
			return 0, err
		}
	}
	if _, err := f.file.WriteAt(p, f.end); err != nil {
		return 0, err
	}
	offset, f.end = f.end, f.end+int64(len(p))
	s.account.spilled.Add(int64(len(p)))
	return offset, nil
}

// Get returns the rows of a block. They are valid until buf is used again.
func (s *Store) Get(buf *Buffer, block Block) (*vector.Batch, error) {
	src := block.words
	if src == nil {
		buf.words = vector.Sized(buf.words, int(block.Bytes/8))
		src = buf.words
		block.file.mu.RLock()
		_, err := block.file.file.ReadAt(vector.Cast[byte](src), block.offset)
		block.file.mu.RUnlock()
		if err != nil {
			return nil, errs.E(errs.Internal, s.op, "%w", err)
		}
	}
	decode(&buf.batch, src, block.Rows)
	return &buf.batch, nil
}

func decode(b *vector.Batch, src []int64, n int) {
	b.Reset(int(src[0]), n)
	headers, src := src[1:1+len(b.Cols)], src[1+len(b.Cols):]
	for i, header := range headers {
		if header&present == 0 {
			continue
		}
		v := b.Own(i)
		v.Reset(kindIn(header), 0)
		v.BorrowWords(src[:n])
		src = src[n:]
		if header&hasHigh != 0 {
			v.Hi, src = append(v.Hi, src[:n]...), src[n:]
		}
		if header&hasNulls != 0 {
			v.Null, src = append(v.Null, vector.Cast[bool](src)[:n]...), src[wordsFor(n):]
		}
		size := int(header >> sizeShift)
		v.BorrowData(vector.Cast[byte](src)[:size])
		src = src[wordsFor(size):]
	}
}

// Each calls f with the rows of each block.
func (s *Store) Each(buf *Buffer, blocks []Block, f func(*vector.Batch) error) error {
	for _, block := range blocks {
		b, err := s.Get(buf, block)
		if err == nil {
			err = f(b)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Free releases the memory of blocks that will not be read again.
func (s *Store) Free(blocks []Block) {
	for i, b := range blocks {
		if b.words != nil {
			s.heldBytes.Add(-b.Bytes)
			s.account.Release(b.Bytes)
		}
		blocks[i] = Block{}
	}
}

// Close releases the store's memory and disk space. It may be called more than once.
func (s *Store) Close() (err error) {
	s.account.Release(s.heldBytes.Swap(0))
	for i := range s.files {
		if f := &s.files[i]; f.file != nil {
			err = errs.Join(err, f.file.Close())
			f.file, f.end = nil, 0
		}
	}
	return err
}

// Total returns the total size in bytes and the total row count of blocks.
func Total(blocks []Block) (bytes int64, rows int) {
	for _, b := range blocks {
		bytes, rows = bytes+b.Bytes, rows+b.Rows
	}
	return bytes, rows
}
