package iceberg

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"

	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/internal/lake"
)

// spill groups rows into numbered buckets, and keeps their order within each bucket.
//
// Rows that exceed the memory go to temporary files in the table's data directory, because a connector in a cluster
// has no disk. Each file holds all buckets in order, so that it can be read with few requests.
type spill struct {
	table   *table
	buckets [][]byte
	bytes   int // the capacity of buckets
	files   []spillFile
}

type spillFile struct {
	lake.Temporary
	buckets int
}

// record is a row in a spill. The caller defines origin and position.
type record struct {
	origin   int
	position int64
	row      parquet.Row
}

// add is like hold, but limits the memory to half of the budget.
func (s *spill) add(ctx context.Context, bucket int, r record) error {
	s.hold(bucket, r)
	if s.bytes < s.table.budget/2 {
		return nil
	}
	return s.flush(ctx)
}

// hold copies a record to a bucket in memory.
func (s *spill) hold(bucket int, r record) {
	for len(s.buckets) <= bucket {
		s.buckets = append(s.buckets, nil)
	}
	b := appendRecord(s.take(bucket), r)
	s.buckets[bucket], s.bytes = b, s.bytes+cap(b)
}

// take removes the part of a bucket that is in memory, and returns it for eachRecord.
func (s *spill) take(bucket int) []byte {
	b := s.buckets[bucket]
	s.buckets[bucket], s.bytes = nil, s.bytes-cap(b)
	return b
}

// flush moves all records from memory to a new file.
func (s *spill) flush(ctx context.Context) error {
	content := make([]byte, 0, s.bytes+len(s.buckets)*binary.MaxVarintLen32)
	for i := range s.buckets {
		b := s.take(i)
		content = append(binary.AppendUvarint(content, uint64(len(b))), b...)
	}
	f, err := s.table.writeTemporary(ctx, content)
	if err == nil {
		s.files = append(s.files, spillFile{f, len(s.buckets)})
	}
	return err
}

// reset empties the spill and deletes its files.
func (s *spill) reset(ctx context.Context) {
	for _, f := range s.files {
		if err := removeTemporary(ctx, f.Temporary); err != nil {
			slog.Warn("cannot delete temporary files; a later run deletes them", "error", err)
			break
		}
	}
	*s = spill{table: s.table}
}

// spillReader reads the buckets of a spill in order.
type spillReader struct {
	spill  *spill
	files  []*bufio.Reader
	bucket int
}

func (s *spill) open(ctx context.Context) (*spillReader, error) {
	if len(s.files) > 0 && s.bytes > 0 { // The read buffers need the memory.
		if err := s.flush(ctx); err != nil {
			return nil, err
		}
	}
	r := &spillReader{spill: s}
	for _, f := range s.files {
		content := io.NewSectionReader(f, 0, f.Size())
		r.files = append(r.files, bufio.NewReaderSize(content, max(4<<10, s.table.budget/2/len(s.files))))
	}
	return r, nil
}

// next visits the records of the next bucket.
func (r *spillReader) next(visit func(record) error) error {
	bucket := r.bucket
	r.bucket++
	for i, f := range r.spill.files {
		if bucket >= f.buckets {
			continue
		}
		b, err := readBucket(r.files[i])
		if err != nil {
			return fmt.Errorf("read a temporary file: %w", err)
		}
		if err := eachRecord(b, visit); err != nil {
			return err
		}
	}
	if bucket >= len(r.spill.buckets) {
		return nil
	}
	return eachRecord(r.spill.buckets[bucket], visit)
}

func readBucket(r *bufio.Reader) ([]byte, error) {
	size, err := binary.ReadUvarint(r)
	if err != nil {
		return nil, err
	}
	b := make([]byte, size)
	_, err = io.ReadFull(r, b)
	return b, err
}

// appendRecord encodes a record, in about a quarter of the memory that a parquet.Row takes.
func appendRecord(dst []byte, r record) []byte {
	for _, n := range [...]int64{int64(r.origin), r.position, int64(len(r.row))} {
		dst = binary.AppendVarint(dst, n)
	}
	for _, v := range r.row {
		dst = appendValue(append(dst, byte(v.RepetitionLevel()), byte(v.DefinitionLevel())), v)
	}
	return dst
}

// eachRecord decodes records. A row is valid only during the call, but its values stay valid.
func eachRecord(b []byte, visit func(record) error) error {
	number := func() int64 {
		n, size := binary.Varint(b)
		b = b[size:]
		return n
	}
	for r := (record{}); len(b) > 0; {
		r = record{origin: int(number()), position: number(), row: r.row[:0]}
		column := -1
		for range number() {
			if b[0] == 0 {
				column++
			}
			v, rest := cutValue(b[2:])
			r.row, b = append(r.row, v.Level(int(b[0]), int(b[1]), column)), rest
		}
		if err := visit(r); err != nil {
			return err
		}
	}
	return nil
}
