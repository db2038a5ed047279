package state

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// leafSize is the number of bytes above which a leaf is split.
const leafSize = pageSize

// leaf holds the entries of a Tree from the key low up to the next leaf's. Only its content is ever spilled.
type leaf struct {
	low     string
	content *leafContent // nil while it is spilled
	slot    leafSlot
}

type leafContent struct {
	data        []byte   // the entries in the order in which they were written, including removed ones
	offsets     []uint32 // of the live entries, in key order
	live        int      // their size in bytes
	used, dirty bool
}

// Entry is a key of a Tree with its value. Key stays valid, and Value until the tree is modified.
type Entry struct {
	Key, Value []byte
	Group      int
}

// An encoded entry starts with the lengths of its key and its value, and its key group.
const entryHeaderSize = 4 + 4 + 2

func (e Entry) size() int { return entryHeaderSize + len(e.Key) + len(e.Value) }

func entryAt(data []byte) Entry {
	le := binary.LittleEndian
	key := entryHeaderSize + le.Uint32(data)
	end := key + le.Uint32(data[4:])
	return Entry{data[entryHeaderSize:key:key], data[key:end:end], int(le.Uint16(data[8:]))}
}

func (c *leafContent) entry(i int) Entry { return entryAt(c.data[c.offsets[i]:]) }

func (c *leafContent) sizeAt(offset uint32) int {
	le := binary.LittleEndian
	return entryHeaderSize + int(le.Uint32(c.data[offset:])) + int(le.Uint32(c.data[offset+4:]))
}

func (c *leafContent) key(i int) []byte {
	data := c.data[c.offsets[i]:]
	return data[entryHeaderSize:][:binary.LittleEndian.Uint32(data)]
}

func (c *leafContent) memory() int64 { return int64(cap(c.data) + 4*cap(c.offsets)) }

// search returns the index of the first entry that is not less than key.
func (c *leafContent) search(key []byte) (i int, found bool) {
	for end := len(c.offsets); i < end; {
		middle := (i + end) / 2
		switch order := bytes.Compare(c.key(middle), key); {
		case order == 0:
			return middle, true
		case order < 0:
			i = middle + 1
		default:
			end = middle
		}
	}
	return i, false
}

func (c *leafContent) insert(i int, e Entry) {
	if len(c.data)+e.size() > cap(c.data) {
		*c = *c.copyOf(0, len(c.offsets), e.size()+leafSize/4)
	}
	le := binary.LittleEndian
	c.offsets, c.live = slices.Insert(c.offsets, i, uint32(len(c.data))), c.live+e.size()
	c.data = le.AppendUint16(le.AppendUint32(le.AppendUint32(c.data, uint32(len(e.Key))), uint32(len(e.Value))), uint16(e.Group))
	c.data = append(append(c.data, e.Key...), e.Value...)
}

func (c *leafContent) remove(i int) {
	c.live -= c.entry(i).size()
	c.offsets = slices.Delete(c.offsets, i, i+1)
}

// copyOf returns the entries [from, to) in key order and without gaps, with room for spare more bytes.
func (c *leafContent) copyOf(from, to, spare int) *leafContent {
	out := &leafContent{offsets: make([]uint32, to-from, (to-from)*3/2), used: true, dirty: true}
	for i := from; i < to; i++ {
		out.offsets[i-from] = uint32(out.live)
		out.live += c.sizeAt(c.offsets[i])
	}
	out.data = c.appendEntries(slices.Grow(out.data, out.live+spare), from, to)
	return out
}

// appendEntries appends the entries [from, to) in key order. Most of them are adjacent, and are copied together.
func (c *leafContent) appendEntries(dst []byte, from, to int) []byte {
	var start, end uint32
	for _, offset := range c.offsets[from:to] {
		if offset != end {
			dst, start = append(dst, c.data[start:end]...), offset
		}
		end = offset + uint32(c.sizeAt(offset))
	}
	return append(dst, c.data[start:end]...)
}

// leafCache keeps the contents of a tree's leaves within a memory limit. It spills those that were not recently used
// (the clock algorithm). It never reuses their memory, so a scan may go on reading a leaf that has been spilled.
type leafCache struct {
	spilled       leafFile
	queue         []*leaf
	memory, limit int64
	loan          loan
}

func (p *leafCache) newLeaf(low string, c *leafContent) *leaf {
	l := &leaf{low: low}
	p.admit(l, c)
	return l
}

func (p *leafCache) admit(l *leaf, c *leafContent) {
	if len(p.queue) == cap(p.queue) { // Without memory pressure, nothing else takes dropped leaves off the queue.
		p.queue = slices.DeleteFunc(p.queue, func(l *leaf) bool { return l.content == nil })
		p.queue = slices.Grow(p.queue, len(p.queue))
	}
	l.content, p.queue, p.memory = c, append(p.queue, l), p.memory+c.memory()
}

// load returns a leaf's content, which stays in memory until the next call.
func (p *leafCache) load(l *leaf) *leafContent {
	for p.memory > p.limit+p.loan.size && len(p.queue) > 1 {
		if !p.loan.extend() {
			p.evictOne(l)
		}
	}
	if l.content == nil {
		p.admit(l, p.spilled.read(l.slot))
	}
	l.content.used = true
	return l.content
}

func (p *leafCache) evictOne(keep *leaf) {
	l, c := p.queue[0], p.queue[0].content
	switch p.queue = p.queue[1:]; {
	case c == nil:
	case c.used || l == keep:
		c.used, p.queue = false, append(p.queue, l)
	default:
		if c.dirty {
			l.slot = p.spilled.write(l.slot, c)
		}
		l.content, p.memory = nil, p.memory-c.memory()
	}
}

// drop releases a leaf that is in memory.
func (p *leafCache) drop(l *leaf) {
	p.memory -= l.content.memory()
	l.content = nil
	p.spilled.release(l.slot)
}
