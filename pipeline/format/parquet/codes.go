package parquet

import (
	"encoding/binary"
	"slices"
	"sort"

	"github.com/parquet-go/bitpack"

	"github.com/runink/runink/pipeline/vector"
)

// codeRuns holds the encoded dictionary indexes of a page, and decodes some without the others. Workers may decode
// concurrently.
type codeRuns struct {
	// marks has a cursor for about every markDistance codes. An index of all runs would be larger than the page, because a
	// clustered column has a run for every few rows.
	marks []codeCursor
}

const markDistance = 1024

// codeCursor is at one run of a page.
type codeCursor struct {
	run    run
	end    int       // the position after the last code of run
	reader runReader // of the later runs; its data has the spare capacity that package bitpack reads
}

func (c *codeCursor) start() int { return c.end - c.run.count }

// parse checks that data has count codes. A damaged run would otherwise shift the later codes unnoticed, if no step needs
// the last one.
func (c *codeRuns) parse(data []byte, width, count int) error {
	if width > 32 {
		return errWidth
	}
	cursor := codeCursor{reader: runReader{data: slices.Grow(data, bitpack.PaddingInt32), width: width, remaining: count}}
	c.marks = append(c.marks[:0], cursor)
	for cursor.end < count {
		if err := cursor.moveTo(min(cursor.end+markDistance, count-1)); err != nil {
			return err
		}
		c.marks = append(c.marks, cursor)
	}
	return nil
}

// markBefore returns the last mark that does not start after a position.
func (c *codeRuns) markBefore(position int) codeCursor {
	return c.marks[sort.Search(len(c.marks), func(i int) bool { return c.marks[i].start() > position })-1]
}

// moveTo advances the cursor to the run that has a position, which must be less than the number of codes.
func (c *codeCursor) moveTo(position int) (err error) {
	for c.end <= position {
		c.end += c.reader.skipShortRuns(position - c.end)
		if c.run, err = c.reader.next(); err != nil {
			return err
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
	cursor := c.markBefore(position)
	for {
		if err := cursor.moveTo(position); err != nil {
			return err
		}
		n := min(cursor.end-position, len(dst))
		cursor.decode(dst[:n], position)
		if dst = dst[n:]; len(dst) == 0 {
			return nil
		}
		n = cursor.reader.repeatShortRuns(dst)
		cursor.end += n
		dst, position = dst[n:], cursor.end
	}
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
	cursor := codeCursor{end: -markDistance}
	for len(positions) > 0 {
		position := int(positions[0])
		if position-cursor.end >= markDistance {
			cursor = c.markBefore(position)
		}
		if err := cursor.moveTo(position); err != nil {
			return err
		}
		positions = positions[cursor.lookUp(positions):]
	}
	return nil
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
