package state

import (
	"math/bits"

	"github.com/runink/runink/pipeline/scratch"
)

// leafFile holds the spilled leaves of a Tree. Each has a slot whose size is a power of two of pages, so that a leaf
// costs one read or write, and a free slot fits the next leaf of that size.
type leafFile struct {
	disk scratch.Space
	file scratch.File // nil until the first write
	end  int64
	free [32][]int64 // offsets, by size class
	buf  []byte
}

// leafSlot is the place of a spilled leaf. The zero value is no place.
type leafSlot struct {
	offset int64
	length int // of the entries, plus 1
}

func sizeClass(length int) int { return bits.Len(uint(max(length-1, 0)) / pageSize) }

// write stores the entries of a leaf in place of old.
func (f *leafFile) write(old leafSlot, c *leafContent) leafSlot {
	if f.file == nil {
		var err error
		f.file, err = f.disk.New()
		must(err)
	}
	f.release(old)
	class := sizeClass(c.live)
	offset, size := f.end, pageSize<<class
	if n := len(f.free[class]) - 1; n >= 0 {
		offset, f.free[class] = f.free[class][n], f.free[class][:n]
	}
	buf := f.buf
	if class > 0 || buf == nil {
		buf = make([]byte, size)
	}
	if class == 0 {
		f.buf = buf
	}
	c.appendEntries(buf[:0], 0, len(c.offsets))
	_, err := f.file.WriteAt(buf, offset)
	must(err)
	f.end = max(f.end, offset+int64(size))
	return leafSlot{offset, c.live + 1}
}

func (f *leafFile) read(s leafSlot) *leafContent {
	c := &leafContent{data: make([]byte, s.length-1, s.length+leafSize/16)}
	_, err := f.file.ReadAt(c.data, s.offset)
	must(err)
	c.offsets = make([]uint32, 0, 8+len(c.data)/32)
	for ; c.live < len(c.data); c.live += c.sizeAt(uint32(c.live)) {
		c.offsets = append(c.offsets, uint32(c.live))
	}
	return c
}

func (f *leafFile) release(s leafSlot) {
	if s.length > 0 {
		class := sizeClass(s.length - 1)
		f.free[class] = append(f.free[class], s.offset)
	}
}

func (f *leafFile) close() error {
	file := f.file
	if *f = (leafFile{disk: f.disk}); file == nil {
		return nil
	}
	return file.Close()
}
