package shuffle

import (
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/runink/runink/pipeline/vector"
)

// A block of rows is a sequence of batches. Each batch has three words (its row count, the size of its label and the
// size of its columns), then the label padded to a whole word, and then the columns (columns.go).
const batchHeaderSize = 24

const (
	// BlockBytes is the size at which a block of rows is complete.
	BlockBytes = 128 << 10
	// BatchRows limits the rows of an encoded batch, so that its reader works within the CPU cache.
	BatchRows = 4096
)

// AppendBatch appends one or more rows of b to a block. label is returned with the rows by EachBatch.
func AppendBatch(block, label []byte, b *vector.Batch, rows []int32) []byte {
	start := len(block)
	block = append(block, make([]byte, batchHeaderSize)...)
	block = append(append(block, label...), make([]byte, -len(label)&7)...)
	columns := len(block)
	block = appendColumns(block, b, rows)
	for i, n := range [...]int{len(rows), len(label), len(block) - columns} {
		binary.LittleEndian.PutUint64(block[start+8*i:], uint64(n))
	}
	return block
}

// EachBatch decodes each batch of a block into b and calls f. b references the block.
func EachBatch(block []byte, b *vector.Batch, f func(label []byte) error) error {
	for len(block) > 0 {
		rows, label, columns, rest := cutBatch(block)
		readColumns(b, columns, rows)
		if err := f(label); err != nil {
			return err
		}
		block = rest
	}
	return nil
}

// EachBatch calls f with all remaining batches, and the index of the task that wrote each.
func (r *Reader) EachBatch(f func(task int, label []byte, b *vector.Batch) error) error {
	var b vector.Batch
	for {
		block, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = EachBatch(block.Data, &b, func(label []byte) error { return f(int(block.Task), label, &b) })
		}
		if err != nil {
			return err
		}
		r.Release(block)
	}
}

// ReadAll returns all remaining rows as one batch.
func (r *Reader) ReadAll() (*vector.Batch, error) {
	all := &vector.Batch{}
	return all, r.EachBatch(func(_ int, _ []byte, b *vector.Batch) error {
		all.Append(b, nil)
		return nil
	})
}

// Size is the number of some rows, and the bytes that they take in memory.
type Size struct{ Rows, Bytes int64 }

// Add adds the size of the given rows of b.
func (s *Size) Add(b *vector.Batch, rows []int32) {
	s.Rows += int64(len(rows))
	for _, v := range b.Cols {
		if v != nil {
			s.Bytes += int64(len(rows)*(8+8*min(len(v.Hi), 1)+min(len(v.Null), 1)) + v.TextSize(rows))
		}
	}
}

// Plus returns the sum of two sizes.
func (s Size) Plus(o Size) Size { return Size{s.Rows + o.Rows, s.Bytes + o.Bytes} }

// Appender receives the blocks of one channel with the size of their rows, and does not retain them.
type Appender func(partition int, block []byte, size Size) error

// RowWriter writes rows to a channel. It is safe for concurrent use.
type RowWriter struct {
	To Appender

	mu        sync.Mutex
	partition int
	block     []byte
	size      Size
}

// Write appends the given rows of b to a partition.
func (w *RowWriter) Write(partition int, b *vector.Batch, rows []int32) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for part := range slices.Chunk(rows, BatchRows) {
		if partition != w.partition || len(w.block) >= BlockBytes {
			if err := w.flush(); err != nil {
				return err
			}
		}
		w.partition, w.block = partition, AppendBatch(w.block, nil, b, part)
		w.size.Add(b, part)
	}
	return nil
}

// Flush writes the last block.
func (w *RowWriter) Flush() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.flush()
}

func (w *RowWriter) flush() error {
	if len(w.block) == 0 {
		return nil
	}
	block, size := w.block, w.size
	w.block, w.size = w.block[:0], Size{}
	return w.To(w.partition, block, size)
}
