package spill

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/pipeline/vector"
)

// Store keeps blocks of rows. Several workers may use it at once.
type Store struct {
	account *Account
	op      string // for errors
	held    atomic.Int64

	mu   sync.RWMutex
	file scratch.File // nil until a block does not fit the memory
	end  int64
}

// Block is some rows in a Store, without their origins.
type Block struct {
	words []int64 // nil for a block on disk
	at    int64
	Bytes int64
	Rows  int
}

// NewStore makes an empty store. Its errors name op.
func NewStore(a *Account, op string) *Store { return &Store{account: a, op: op} }

// Buffer is the memory in which one worker writes and reads blocks.
type Buffer struct {
	words []int64
	batch vector.Batch
}

// A block begins with the number of its columns. Each column has a word of these flags, with its kind and the size of its
// texts above them, and then its parts, each in whole words.
const (
	present = 1 << iota
	hasHigh
	hasNulls
	kindShift = 3
	sizeShift = 8
)

func wordsFor(bytes int) int { return (bytes + 7) / 8 }

// Put keeps some rows of a batch; nil stands for all.
func (s *Store) Put(buf *Buffer, b *vector.Batch, rows []int32) (Block, error) {
	if rows == nil {
		rows = vector.Rows(b.Len)
	}
	size := blockWords(b, rows)
	block := Block{Bytes: 8 * int64(size), Rows: len(rows)}
	if s.account.Reserve(block.Bytes) {
		s.held.Add(block.Bytes)
		block.words = make([]int64, size)
		encode(block.words, b, rows)
		return block, nil
	}
	buf.words = vector.Sized(buf.words, size)
	encode(buf.words, b, rows)
	var err error
	block.at, err = s.write(vector.Cast[byte](buf.words))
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

// AppendBlock appends some rows of a batch in the form of a block.
func AppendBlock(dst []byte, b *vector.Batch, rows []int32) []byte {
	at := len(dst)
	dst = append(dst, make([]byte, 8*blockWords(b, rows))...)
	encode(vector.Cast[int64](dst[at:]), b, rows)
	return dst
}

// ReadBlock makes b the n rows that AppendBlock wrote. They stay in src.
func ReadBlock(b *vector.Batch, src []byte, n int) { decode(b, vector.Cast[int64](src), n) }

func encode(dst []int64, b *vector.Batch, rows []int32) {
	n := len(rows)
	dst[0] = int64(len(b.Cols))
	heads, dst := dst[1:1+len(b.Cols)], dst[1+len(b.Cols):]
	for i, v := range b.Cols {
		if heads[i] = 0; v == nil {
			continue
		}
		heads[i] = present | int64(v.Kind)<<kindShift
		words := vector.Gather(dst, v.N, rows)
		dst = dst[n:]
		if len(v.Hi) > 0 {
			heads[i] |= hasHigh
			vector.Gather(dst, v.Hi, rows)
			dst = dst[n:]
		}
		if len(v.Null) > 0 {
			heads[i] |= hasNulls
			vector.Gather(vector.Cast[bool](dst), v.Null, rows)
			dst = dst[wordsFor(n):]
		}
		if v.Kind == vector.Text {
			size := len(vector.OwnTexts(vector.Cast[byte](dst)[:0], words, v.Data))
			heads[i] |= int64(size) << sizeShift
			dst = dst[wordsFor(size):]
		}
	}
}

func (s *Store) write(p []byte) (at int64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file == nil {
		if s.file, err = s.account.Disk.New(); err != nil {
			return 0, err
		}
	}
	if _, err := s.file.WriteAt(p, s.end); err != nil {
		return 0, err
	}
	at, s.end = s.end, s.end+int64(len(p))
	s.account.spilled.Add(int64(len(p)))
	return at, nil
}

// Get returns the rows of a block. They are valid until the buffer is used again.
func (s *Store) Get(buf *Buffer, block Block) (*vector.Batch, error) {
	src := block.words
	if src == nil {
		buf.words = vector.Sized(buf.words, int(block.Bytes/8))
		src = buf.words
		s.mu.RLock()
		_, err := s.file.ReadAt(vector.Cast[byte](src), block.at)
		s.mu.RUnlock()
		if err != nil {
			return nil, errs.E(errs.Internal, s.op, "%w", err)
		}
	}
	decode(&buf.batch, src, block.Rows)
	return &buf.batch, nil
}

func decode(b *vector.Batch, src []int64, n int) {
	b.Reset(int(src[0]), n)
	heads, src := src[1:1+len(b.Cols)], src[1+len(b.Cols):]
	for i, head := range heads {
		if head&present == 0 {
			continue
		}
		v := b.Own(i)
		v.Reset(vector.Kind(uint8(head)>>kindShift), 0)
		v.BorrowWords(src[:n])
		src = src[n:]
		if head&hasHigh != 0 {
			v.Hi, src = append(v.Hi, src[:n]...), src[n:]
		}
		if head&hasNulls != 0 {
			v.Null, src = append(v.Null, vector.Cast[bool](src)[:n]...), src[wordsFor(n):]
		}
		size := int(head >> sizeShift)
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

// Free gives back the memory of blocks that are not read again.
func (s *Store) Free(blocks []Block) {
	for i, b := range blocks {
		if b.words != nil {
			s.held.Add(-b.Bytes)
			s.account.Release(b.Bytes)
		}
		blocks[i] = Block{}
	}
}

// Close gives memory and disk back. It may be called again.
func (s *Store) Close() error {
	s.account.Release(s.held.Swap(0))
	f := s.file
	if s.file, s.end = nil, 0; f == nil {
		return nil
	}
	return f.Close()
}

// Total returns the bytes and rows of some blocks.
func Total(blocks []Block) (bytes int64, rows int) {
	for _, b := range blocks {
		bytes, rows = bytes+b.Bytes, rows+b.Rows
	}
	return bytes, rows
}

// Join makes b the rows of some blocks, in memory of the size that they need.
func (s *Store) Join(b *vector.Batch, blocks []Block) error {
	return s.join(b, blocks, func(columns []int) error { return s.joinColumns(b, blocks, columns) })
}

// JoinAtOnce is Join by all workers, of which each copies some columns.
func (s *Store) JoinAtOnce(ctx context.Context, b *vector.Batch, blocks []Block) error {
	if s.file != nil { // each would read all of it
		return s.Join(b, blocks)
	}
	return s.join(b, blocks, func(columns []int) error {
		return s.account.Parallel(ctx, len(columns), func() func(int) error {
			return func(i int) error { return s.joinColumns(b, blocks, columns[i:i+1]) }
		})
	})
}

// join gives b empty columns, which fill then fills.
func (s *Store) join(b *vector.Batch, blocks []Block, fill func(columns []int) error) error {
	if b.Clear(); len(blocks) == 0 {
		return nil
	}
	first, err := s.Get(&Buffer{}, blocks[0])
	if err != nil {
		return err
	}
	var columns []int
	bytes, rows := Total(blocks)
	b.Reset(len(first.Cols), rows)
	for i, some := range first.Cols {
		if some == nil {
			continue
		}
		v := b.Own(i)
		v.Reset(some.Kind, rows)
		v.N, v.Data = v.N[:0], vector.Sized(v.Data, int(float64(bytes)*float64(len(some.Data))/float64(first.Size())*1.05))[:0]
		columns = append(columns, i)
	}
	return fill(columns)
}

func (s *Store) joinColumns(b *vector.Batch, blocks []Block, columns []int) error {
	return s.Each(&Buffer{}, blocks, func(some *vector.Batch) error {
		for _, i := range columns {
			b.Cols[i].Append(some.Cols[i], nil)
		}
		return nil
	})
}
