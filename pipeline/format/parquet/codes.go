package parquet

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sort"
	"sync"

	"github.com/parquet-go/bitpack"

	"github.com/runink/runink/pipeline/vector"
)

// codeRuns holds the encoded dictionary indexes of a page, and decodes some without the others. Workers may use it
// concurrently.
//
// It has no index of the runs, because a clustered column has a run for every few rows. It remembers only where each
// call started and ended, since the next call usually continues from there.
type codeRuns struct {
	mu    sync.Mutex
	marks []codeCursor // by position; the first is the start of the page
}

// codeCursor is a place in the codes of a page.
type codeCursor struct {
	reader runReader // is after run, and its data is followed by the spare capacity that package bitpack reads
	run    run
	end    int // the position after run
}

func (c *codeCursor) start() int { return c.end - c.run.count }

// reset sets the encoded form of count codes.
func (c *codeRuns) reset(data []byte, width, count int) error {
	if width > 32 {
		return codesError(errWidth)
	}
	reader := runReader{data: slices.Grow(data, bitpack.PaddingInt32), width: width, remaining: count}
	c.marks = append(c.marks[:0], codeCursor{reader: reader})
	return nil
}

func codesError(err error) error { return fmt.Errorf("dictionary indexes: %w", err) }

// marksUpTo returns the number of marks that do not start after a position. The caller must hold mu.
func (c *codeRuns) marksUpTo(position int) int {
	return sort.Search(len(c.marks), func(i int) bool { return c.marks[i].start() > position })
}

// seek returns a cursor at the run that has a position. It keeps the lock, so that no two workers skip the same runs.
func (c *codeRuns) seek(position int) (codeCursor, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := c.marksUpTo(position)
	cursor := c.marks[next-1]
	if position < cursor.end {
		return cursor, nil
	}
	err := cursor.moveTo(position)
	if err == nil {
		c.marks = slices.Insert(c.marks, next, cursor)
	}
	return cursor, err
}

func (c *codeRuns) remember(cursor *codeCursor) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if next := c.marksUpTo(cursor.start()); c.marks[next-1].end < cursor.end {
		c.marks = slices.Insert(c.marks, next, *cursor)
	}
}

// moveTo advances the cursor to the run that has a position.
func (c *codeCursor) moveTo(position int) (err error) {
	for c.end <= position {
		c.end += c.reader.skipShortRuns(position - c.end)
		if c.run, err = c.reader.next(); err != nil {
			return codesError(err)
		}
		c.end += c.run.count
	}
	return nil
}

// decode fills dst with the codes from a position on.
func (c *codeRuns) decode(dst []int32, position int) error {
	if len(dst) == 0 {
		return nil
	}
	cursor, err := c.seek(position)
	for err == nil {
		n := min(cursor.end-position, len(dst))
		cursor.decode(dst[:n], position)
		if dst = dst[n:]; len(dst) == 0 {
			c.remember(&cursor)
			return nil
		}
		n = cursor.reader.repeatShortRuns(dst)
		cursor.end += n
		dst, position = dst[n:], cursor.end
		err = cursor.moveTo(position)
	}
	return err
}

// decode fills dst with codes of the cursor's run, from a position on.
func (c *codeCursor) decode(dst []int32, position int) {
	if !c.run.isPacked {
		repeat(dst, int32(c.run.value))
		return
	}
	data, width := c.reader.data, c.reader.width
	packed, from := data[c.run.offset:cap(data)], position-c.start()
	for ; from%8 != 0 && len(dst) > 0; from++ { // Only every eighth code starts at a byte.
		dst[0] = int32(packedValue(packed, width, from))
		dst = dst[1:]
	}
	if len(dst) > 0 {
		bitpack.Unpack(dst, packed[from/8*width:], uint(width))
	}
}

// lookUp replaces each position with its code. The positions must not descend.
func (c *codeRuns) lookUp(positions []int32) error {
	if len(positions) == 0 {
		return nil
	}
	cursor, err := c.seek(int(positions[0]))
	for err == nil {
		if positions = positions[cursor.lookUp(positions):]; len(positions) == 0 {
			c.remember(&cursor)
			return nil
		}
		err = cursor.moveTo(int(positions[0]))
	}
	return err
}

// lookUp replaces the leading positions that are in the cursor's run with their codes, and returns their number.
func (c *codeCursor) lookUp(positions []int32) (n int) {
	end := int32(c.end)
	if !c.run.isPacked {
		for ; n < len(positions) && positions[n] < end; n++ {
			positions[n] = int32(c.run.value)
		}
		return n
	}
	packed, width, start := c.reader.data[c.run.offset:], c.reader.width, c.start()
	for ; n < len(positions) && positions[n] < end; n++ {
		positions[n] = int32(packedValue(packed, width, int(positions[n])-start))
	}
	return n
}

// A short run has a header of one byte. The loops for such runs are several times as fast as runReader.next.
const (
	shortHeaders   = 0x80
	maxShortRepeat = shortHeaders/2 - 1
)

// skipShortRuns passes over whole short runs with at most limit values together, and returns the number of values.
func (r *runReader) skipShortRuns(limit int) (n int) {
	data, offset, width := r.data, r.offset, r.width
	valueSize := (width + 7) / 8
	for width > 0 && offset < len(data) && data[offset] < shortHeaders {
		count, size := int(data[offset]>>1), valueSize
		if data[offset]&1 == 1 {
			count, size = 8*count, count*width
		}
		if n+count > limit || offset+1+size > len(data) {
			break
		}
		n += count
		offset += 1 + size
	}
	r.offset = offset
	r.remaining -= n
	return n
}

// repeatShortRuns decodes the short runs of equal values that come next, and returns the number of values. It never fills
// dst, and may overwrite the rest of it.
func (r *runReader) repeatShortRuns(dst []int32) (n int) {
	data, offset := r.data, r.offset
	mask, size := uint32(1<<r.width-1), 1+(r.width+7)/8
	for mask != 0 && len(dst)-n > maxShortRepeat && offset+5 <= len(data) && data[offset]&(shortHeaders|1) == 0 {
		count := int(data[offset] >> 1)
		pair := uint64(binary.LittleEndian.Uint32(data[offset+1:])&mask) * (1<<32 + 1)
		for done := 0; done < count; done += 16 { // Writing too many costs less than a loop of unpredictable length.
			out := (*[8]uint64)(vector.Cast[uint64](dst[n+done:][:16]))
			out[0], out[1], out[2], out[3] = pair, pair, pair, pair
			out[4], out[5], out[6], out[7] = pair, pair, pair, pair
		}
		n += count
		offset += size
	}
	r.offset = offset
	r.remaining -= n
	return n
}
