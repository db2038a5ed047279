package parquet

import (
	"encoding/binary"
	"slices"
	"sort"

	"github.com/parquet-go/bitpack"

	"github.com/runink/runink/pipeline/vector"
)

// codeRuns locates the dictionary indexes of a page, so that some can be decoded without the others.
type codeRuns struct {
	data  []byte // followed by the spare capacity that package bitpack reads
	width int
	runs  []codeRun // ends with an empty run
}

type codeRun struct {
	first  int32 // the number of codes before the run
	offset int32 // of the packed codes, or -1 if all codes equal value
	value  int32
}

// parse finds the runs of count codes.
func (c *codeRuns) parse(data []byte, width, count int) error {
	if width > 32 {
		return errWidth
	}
	c.data = slices.Grow(data, bitpack.PaddingInt32)
	c.width = width
	runs := c.runs[:0]
	for r := (runReader{data: data, width: width, remaining: count}); r.remaining > 0; {
		if len(runs)+2 > cap(runs) { // The small steps of append would allocate five times the final size.
			size := max(2*cap(runs), 256)
			runs = append(vector.Allocate[codeRun](size, size)[:0], runs...)
		}
		if runs = r.appendShortRuns(runs, count); r.remaining == 0 {
			break
		}
		found := codeRun{first: int32(count - r.remaining), offset: -1}
		x, err := r.next()
		if err != nil {
			return err
		}
		if found.value = int32(x.value); x.isPacked {
			found.offset = int32(x.offset)
		}
		runs = append(runs, found)
	}
	c.runs = append(runs, codeRun{first: int32(count)})
	return nil
}

// appendShortRuns takes the runs whose header is one byte, until it comes near the end of the data, of the count codes or of the capacity.
// A clustered column has such a run for every few rows, and this loop is several times as fast as next.
func (r *runReader) appendShortRuns(runs []codeRun, count int) []codeRun {
	const longestRun = 8 * 63
	data, offset, remaining, width := r.data, r.offset, r.remaining, r.width
	mask, valueSize := uint32(1<<width-1), (width+7)/8
	for width > 0 && remaining > longestRun && offset+1+63*32 < len(data) && data[offset] < 0x80 && len(runs)+2 < cap(runs) {
		length := int(data[offset] >> 1)
		found := codeRun{first: int32(count - remaining), offset: -1}
		if data[offset]&1 == 0 {
			found.value = int32(binary.LittleEndian.Uint32(data[offset+1:]) & mask)
			offset, remaining = offset+1+valueSize, remaining-length
		} else {
			found.offset = int32(offset + 1)
			offset, remaining = offset+1+length*width, remaining-8*length
		}
		runs = append(runs, found)
	}
	r.offset, r.remaining = offset, remaining
	return runs
}

// runOf returns the index of the run that has the code at a position.
func (c *codeRuns) runOf(position int) int {
	return sort.Search(len(c.runs)-1, func(i int) bool { return int(c.runs[i+1].first) > position })
}

// decode fills dst with the codes from a position on.
func (c *codeRuns) decode(dst []int32, position int) {
	for i := c.runOf(position); len(dst) > 0; i++ {
		x := c.runs[i]
		n := min(int(c.runs[i+1].first)-position, len(dst))
		switch v := x.value; {
		case x.offset < 0 && n <= 16 && len(dst) >= 16: // Later runs overwrite the excess, which costs less than a loop.
			pair := uint64(uint32(v)) * (1<<32 + 1)
			*(*[8]uint64)(vector.Cast[uint64](dst[:16])) = [8]uint64{pair, pair, pair, pair, pair, pair, pair, pair}
		case x.offset < 0:
			repeat(dst[:n], v)
		default:
			c.unpack(dst[:n], c.data[x.offset:cap(c.data)], position-int(x.first))
		}
		dst, position = dst[n:], position+n
	}
}

func (c *codeRuns) unpack(dst []int32, packed []byte, from int) {
	for ; from%8 != 0 && len(dst) > 0; from++ { // Only every eighth code starts at a byte.
		dst[0] = int32(packedValue(packed, c.width, from))
		dst = dst[1:]
	}
	if len(dst) > 0 {
		bitpack.Unpack(dst, packed[from/8*c.width:], uint(c.width))
	}
}

// lookUp replaces each position with its code. The positions must not descend.
func (c *codeRuns) lookUp(positions []int32) {
	if len(positions) == 0 {
		return
	}
	runs := c.runs[c.runOf(int(positions[0])):]
	for k, position := range positions {
		for runs[1].first <= position {
			runs = runs[1:]
		}
		if x := runs[0]; x.offset < 0 {
			positions[k] = x.value
		} else {
			positions[k] = int32(packedValue(c.data[x.offset:], c.width, int(position-x.first)))
		}
	}
}
