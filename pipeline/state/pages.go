package state

import (
	"encoding/binary"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/scratch"
)

const (
	pageSize = 4096
	// leastPages lets a table work whatever its limit is.
	leastPages = 16
)

// failure is a panic for an error of the disk. Every access to a table could have one, and Catch makes it an error again.
type failure struct{ err error }

// Catch must be deferred by whoever uses a Table.
func Catch(err *error) {
	switch v := recover().(type) {
	case nil:
	case failure:
		*err = v.err
	default:
		panic(v)
	}
}

func must(err error) {
	if err != nil {
		panic(failure{errs.Wrap("keep state on disk", err)})
	}
}

// pool has the pages of a table in memory, up to a limit. Beyond it, pages that were not used lately go to a file.
type pool struct {
	disk   scratch.Space // nil: there is no limit
	most   int
	frames []*frame
	hand   int
	idle   []*frame

	file  scratch.File
	slots int64   // pages in the file
	free  []int64 // of those
}

// frame is memory for one page.
type frame struct {
	data        *[pageSize]byte
	of          *space
	page        int
	used, dirty bool
}

// take returns a frame that no page has.
func (p *pool) take() *frame {
	if n := len(p.idle) - 1; n >= 0 {
		f := p.idle[n]
		p.idle = p.idle[:n]
		return f
	}
	if p.disk == nil || len(p.frames) < p.most {
		p.frames = append(p.frames, &frame{data: new([pageSize]byte)})
		return p.frames[len(p.frames)-1]
	}
	for {
		f := p.frames[p.hand]
		if p.hand = (p.hand + 1) % len(p.frames); !f.used {
			p.evict(f)
			return f
		}
		f.used = false
	}
}

func (p *pool) evict(f *frame) {
	at := &f.of.pages[f.page]
	if at.frame = nil; !f.dirty {
		return
	}
	if p.file == nil {
		var err error
		p.file, err = p.disk.New()
		must(err)
	}
	switch n := len(p.free) - 1; {
	case at.slot != 0:
	case n >= 0:
		at.slot, p.free = p.free[n], p.free[:n]
	default:
		p.slots++
		at.slot = p.slots
	}
	_, err := p.file.WriteAt(f.data[:], (at.slot-1)*pageSize)
	must(err)
}

// space is an array of bytes that are zero until they are written.
type space struct {
	pool  *pool
	pages []page
}

type page struct {
	frame *frame
	slot  int64 // in the file, from 1; 0: it has never been there
}

// at returns the bytes from an offset to the end of its page. They are valid until the next access to the pool.
func (s *space) at(offset int64, write bool) []byte {
	n := int(offset / pageSize)
	if n >= len(s.pages) || s.pages[n].frame == nil {
		s.load(n)
	}
	f := s.pages[n].frame
	f.used, f.dirty = true, f.dirty || write
	return f.data[offset%pageSize:]
}

func (s *space) load(n int) {
	if n >= len(s.pages) {
		s.pages = append(s.pages, make([]page, n+1-len(s.pages))...)
	}
	f := s.pool.take()
	f.of, f.page, f.dirty, s.pages[n].frame = s, n, false, f
	if slot := s.pages[n].slot; slot != 0 {
		_, err := s.pool.file.ReadAt(f.data[:], (slot-1)*pageSize)
		must(err)
	} else {
		clear(f.data[:])
	}
}

func (s *space) word(i int64) uint64 { return binary.LittleEndian.Uint64(s.at(8*i, false)) }

func (s *space) setWord(i int64, w uint64) { binary.LittleEndian.PutUint64(s.at(8*i, true), w) }

// read appends n bytes from an offset on.
func (s *space) read(dst []byte, offset int64, n int) []byte {
	for n > 0 {
		b := s.at(offset, false)
		b = b[:min(n, len(b))]
		dst, offset, n = append(dst, b...), offset+int64(len(b)), n-len(b)
	}
	return dst
}

func (s *space) write(offset int64, data []byte) {
	for len(data) > 0 {
		n := copy(s.at(offset, true), data)
		offset, data = offset+int64(n), data[n:]
	}
}

// release makes the space empty, and gives its pages to the others.
func (s *space) release() {
	for _, p := range s.pages {
		if p.frame != nil {
			s.pool.idle = append(s.pool.idle, p.frame)
		}
		if p.slot != 0 {
			s.pool.free = append(s.pool.free, p.slot)
		}
	}
	s.pages = s.pages[:0]
}
