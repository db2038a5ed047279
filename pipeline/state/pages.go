package state

import (
	"encoding/binary"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/scratch"
)

const (
	pageSize = 4096
	// minPages is the minimum pool size. It lets a table work even with a very low memory limit.
	minPages = 16
)

// tablePanic carries an I/O or size limit error through a panic. Any table access can fail, so the methods panic
// instead of returning errors, and Catch converts the panic back into an error.
type tablePanic struct{ err error }

// Catch recovers a table's panic and stores its error in *err. Every function that uses a Table must run under a
// deferred Catch.
func Catch(err *error) {
	switch v := recover().(type) {
	case nil:
	case tablePanic:
		*err = v.err
	default:
		panic(v)
	}
}

func must(err error) {
	if err != nil {
		panic(tablePanic{errs.Wrap("spill state to disk", err)})
	}
}

// pool is a table's buffer pool. It keeps up to maxFrames pages in memory, plus what it can borrow. When it is full, it
// evicts pages to a file, choosing pages that were not recently used (the clock algorithm).
type pool struct {
	disk       scratch.Space // if nil, memory use is unlimited
	maxFrames  int
	loan       loan
	frames     []*frame
	hand       int
	idleFrames []*frame

	file      scratch.File
	slots     int64   // number of page slots in the file
	freeSlots []int64 // unused slots
}

// frame is the memory for one page.
type frame struct {
	data  *[pageSize]byte
	owner *pagedBuffer
	page  int
}

// take returns an unused frame, evicting a page if necessary.
func (p *pool) take() *frame {
	if n := len(p.idleFrames) - 1; n >= 0 {
		f := p.idleFrames[n]
		p.idleFrames = p.idleFrames[:n]
		return f
	}
	if p.disk == nil || len(p.frames) < p.maxFrames+int(p.loan.size/pageSize) || p.loan.extend() {
		p.frames = append(p.frames, &frame{data: new([pageSize]byte)})
		return p.frames[len(p.frames)-1]
	}
	for {
		f := p.frames[p.hand]
		p.hand = (p.hand + 1) % len(p.frames)
		page := &f.owner.pages[f.page]
		if !page.used {
			p.evict(f)
			return f
		}
		page.used = false
	}
}

func (p *pool) evict(f *frame) {
	victim := &f.owner.pages[f.page]
	victim.frame, victim.data = nil, nil
	if !victim.dirty {
		return
	}
	if p.file == nil {
		var err error
		p.file, err = p.disk.New()
		must(err)
	}
	switch n := len(p.freeSlots) - 1; {
	case victim.slot != 0:
	case n >= 0:
		victim.slot, p.freeSlots = p.freeSlots[n], p.freeSlots[:n]
	default:
		p.slots++
		victim.slot = p.slots
	}
	_, err := p.file.WriteAt(f.data[:], (victim.slot-1)*pageSize)
	must(err)
}

// pagedBuffer is a growable byte array backed by a pool. Bytes are zero until they are written.
type pagedBuffer struct {
	pool  *pool
	pages []page
}

// page has all that an access needs, which saves the cache miss of visiting its frame.
type page struct {
	frame       *frame
	data        []byte // the frame's; the nil check of an array pointer would read one more cache line
	used, dirty bool
	slot        int64 // 1-based slot in the file; 0 if the page was never written out
}

// bytesAt returns the bytes from offset to the end of its page. They are valid until the next access to the pool.
func (s *pagedBuffer) bytesAt(offset int64, write bool) []byte {
	n := int(offset / pageSize)
	if n >= len(s.pages) || s.pages[n].frame == nil {
		s.load(n)
	}
	p := &s.pages[n]
	p.used, p.dirty = true, p.dirty || write
	return p.data[offset%pageSize:]
}

func (s *pagedBuffer) load(n int) {
	if n >= len(s.pages) {
		s.pages = append(s.pages, make([]page, n+1-len(s.pages))...)
	}
	f := s.pool.take()
	f.owner, f.page, s.pages[n] = s, n, page{frame: f, data: f.data[:], slot: s.pages[n].slot}
	if slot := s.pages[n].slot; slot != 0 {
		_, err := s.pool.file.ReadAt(f.data[:], (slot-1)*pageSize)
		must(err)
	} else {
		clear(f.data[:])
	}
}

func (s *pagedBuffer) word(i int64) uint64 { return binary.LittleEndian.Uint64(s.bytesAt(8*i, false)) }

func (s *pagedBuffer) setWord(i int64, w uint64) {
	binary.LittleEndian.PutUint64(s.bytesAt(8*i, true), w)
}

// read appends the n bytes at offset to dst.
func (s *pagedBuffer) read(dst []byte, offset int64, n int) []byte {
	for n > 0 {
		b := s.bytesAt(offset, false)
		b = b[:min(n, len(b))]
		dst, offset, n = append(dst, b...), offset+int64(len(b)), n-len(b)
	}
	return dst
}

func (s *pagedBuffer) write(offset int64, data []byte) {
	for len(data) > 0 {
		n := copy(s.bytesAt(offset, true), data)
		offset, data = offset+int64(n), data[n:]
	}
}

// release empties the buffer and returns its frames and file slots to the pool.
func (s *pagedBuffer) release() {
	for _, p := range s.pages {
		if p.frame != nil {
			s.pool.idleFrames = append(s.pool.idleFrames, p.frame)
		}
		if p.slot != 0 {
			s.pool.freeSlots = append(s.pool.freeSlots, p.slot)
		}
	}
	s.pages = s.pages[:0]
}
