package files

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
)

// ChunkSize is the unit of work, in bytes of source data. Record n of a file belongs to chunk offset(n)/ChunkSize.
// Measured: sizes from 128 KiB to 1 MiB perform within 3 % of each other.
const ChunkSize = 256 << 10

// MaxRecord limits the size of one record, so that a file without line breaks causes an error instead of an
// out-of-memory kill.
const MaxRecord = format.MaxRecord

// chunker splits text into chunks. Records that start in [k*ChunkSize, (k+1)*ChunkSize) belong to chunk k,
// regardless of how many bytes each read returns. It is not safe for concurrent use.
type chunker struct {
	r             io.Reader
	findRecordEnd func(data []byte, least int, last bool) int
	base          int64 // offset of the text's first byte
	off           int64 // offset of the next record
	limit         int64 // records that start at or after this offset are not read; 0 means no limit
	// buffered holds bytes that were read ahead. buffered[:consumed] has already been used.
	buffered []byte
	consumed int
	eof      bool       // the reader has reached EOF
	pool     *sync.Pool // of *[]byte
}

// newChunker returns a chunker that continues after the head of a text. skipped is the number of bytes before the head.
func newChunker(in *lookahead, t *format.Text, skipped int64, pool *sync.Pool) *chunker {
	return &chunker{
		r: in.rest, findRecordEnd: t.Next, off: skipped + int64(t.Start), buffered: in.head.Data[t.Start:], eof: in.head.Complete,
		pool: pool,
	}
}

// startAt gives the text's first byte the offset base instead of 0.
func (c *chunker) startAt(base int64) {
	c.base, c.off = base, c.off+base
	if c.limit > 0 {
		c.limit += base
	}
}

// chunk returns the bytes of the next chunk and their offset, or io.EOF. The caller returns the buffer with put.
func (c *chunker) chunk() (*[]byte, int64, error) {
	start := c.off
	if c.limit > 0 && start >= c.limit {
		return nil, 0, io.EOF
	}
	minEnd := int((start/ChunkSize+1)*ChunkSize - 1 - start)
	if c.limit > 0 {
		minEnd = min(minEnd, int(c.limit-1-start))
	}
	b, ok := c.pool.Get().(*[]byte)
	if !ok {
		b = new([]byte)
	}
	buf := (*b)[:0]
	for want := minEnd + (4 << 10); ; want = len(buf) + max(64<<10, (len(buf)-minEnd)*2) {
		if err := c.fill(&buf, want); err != nil {
			return nil, 0, err
		}
		atEOF := c.isDrained()
		if atEOF && len(buf) == 0 {
			return nil, 0, io.EOF
		}
		end := c.findRecordEnd(buf, minEnd, atEOF)
		if end < 0 && len(buf)-minEnd > MaxRecord {
			// The record may be a single line with an unclosed quote.
			end = c.findRecordEnd(buf, minEnd, true)
			if end == len(buf) {
				return nil, 0, c.errTooLong(c.lastRecord(buf, false))
			}
		}
		if end < 0 {
			continue
		}
		if end > MaxRecord { // a read can return much more than was needed
			if at := c.lastRecord(buf[:end], true); len(bytes.TrimRight(buf[at:end], "\r\n")) > MaxRecord {
				return nil, 0, c.errTooLong(at)
			}
		}
		c.unread(buf[end:])
		c.off += int64(end)
		if cap(buf) > 4*ChunkSize && end <= 2*ChunkSize {
			buf = slices.Clone(buf[:end]) // the search for the chunk's end enlarged the buffer
		}
		*b = buf[:end]
		return b, start, nil
	}
}

// isDrained reports whether all bytes of the text have been consumed.
func (c *chunker) isDrained() bool { return c.eof && c.consumed == len(c.buffered) }

// fill reads until buf holds want bytes or the text ends.
func (c *chunker) fill(buf *[]byte, want int) error {
	b := *buf
	if c.eof { // do not allocate more than the remaining text needs
		want = min(want, len(b)+len(c.buffered)-c.consumed)
	}
	b = slices.Grow(b, max(want-len(b), 0))
	for len(b) < want {
		if c.consumed < len(c.buffered) {
			n := copy(b[len(b):want], c.buffered[c.consumed:])
			b, c.consumed = b[:len(b)+n], c.consumed+n
			continue
		}
		if c.eof {
			break
		}
		c.buffered, c.consumed = nil, 0 // from here on, unread cannot just rewind in the old buffer
		n, err := c.r.Read(b[len(b):want])
		b = b[:len(b)+n]
		if errors.Is(err, io.EOF) {
			c.eof = true
		} else if err != nil {
			return err
		}
	}
	*buf = b
	return nil
}

// unread pushes back the bytes that were read past the end of a chunk.
func (c *chunker) unread(rest []byte) {
	if len(rest) <= c.consumed {
		c.consumed -= len(rest)
		return
	}
	c.buffered, c.consumed = slices.Concat(rest, c.buffered[c.consumed:]), 0
}

// lastRecord returns the index in buf at which the last record starts. If complete is set, that record ends at the
// end of buf; otherwise it is unterminated.
func (c *chunker) lastRecord(buf []byte, complete bool) (at int) {
	for {
		end := c.findRecordEnd(buf[at:], 0, complete)
		if end <= 0 || at+end == len(buf) {
			return at
		}
		at += end
	}
}

// errTooLong returns the error for an oversized record that starts at index at of the next chunk.
func (c *chunker) errTooLong(at int) error {
	return errs.E(errs.Invalid, "read source", "the record at byte %d is longer than %d bytes", c.off-c.base+int64(at), MaxRecord).
		WithHint("records are separated by line breaks; check that the file has the format that its name suggests")
}

// put returns a buffer to the pool. A buffer that grew to hold a long record is left to the garbage collector.
func (c *chunker) put(b *[]byte) {
	if cap(*b) <= 2*ChunkSize {
		c.pool.Put(b)
	}
}
