package parquet

import (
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
	c.runs = c.runs[:0]
	for r := (runReader{data: data, width: width, remaining: count}); r.remaining > 0; {
		found := codeRun{first: int32(count - r.remaining), offset: -1}
		x, err := r.next()
		if err != nil {
			return err
		}
		if found.value = int32(x.value); x.isPacked {
			found.offset = int32(x.offset)
		}
		if x.count > 0 {
			c.runs = append(c.runs, found)
		}
	}
	c.runs = append(c.runs, codeRun{first: int32(count)})
	return nil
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
		if x.offset < 0 {
			repeat(dst[:n], x.value)
		} else {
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

// allInRange reports whether all indexes are in [0, n). It checks two indexes per 64-bit word, by adding an offset
// that sets the top bit of any index that is too large.
func allInRange(index []int32, n int) bool {
	const topBits = 1<<63 | 1<<31
	offset, found := uint64(1<<31-n)*(1<<32+1), uint64(0)
	blocks := vector.Cast[[4]uint64](index)
	for i := range blocks {
		b := &blocks[i]
		found |= b[0] | b[1] | b[2] | b[3] | (b[0] + offset) | (b[1] + offset) | (b[2] + offset) | (b[3] + offset)
	}
	return found&topBits == 0 && !slices.ContainsFunc(index[8*len(blocks):], func(i int32) bool { return i < 0 || int(i) >= n })
}
