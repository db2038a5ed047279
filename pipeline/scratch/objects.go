package scratch

import (
	"cmp"
	"container/list"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"io"
	"io/fs"
	"slices"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/wake"
)

// ObjectStore holds numbered objects for one process. Its methods wait while the store is unavailable, and are safe
// for concurrent use. Its provider deletes the remaining objects after the process has ended.
type ObjectStore interface {
	Put(ctx context.Context, object int64, content []byte) error
	// Get fills into with the bytes at an offset.
	Get(ctx context.Context, object, offset int64, into []byte) error
	Delete(ctx context.Context, object int64) error
}

const (
	pageSize = 64 << 10
	// An upload holds its pages twice, so the uploads add up to half of the cache's size.
	maxUploads      = 4
	objectsPerCache = 16
	maxObjectPages  = 512
	// A download reads ahead so little that the streams of a wide merge do not evict each other's pages.
	readAheadsPerCache = 128
	maxReadAheadPages  = 64
)

// ObjectSpace is a Space for a node without a disk. Each File is a list of pages. The most recently used pages are in
// memory, and the others are packed into objects. Files that fit in memory therefore cause no requests.
//
// The pages are encrypted with a key that never leaves the process, so nobody can read them once it has ended.
type ObjectSpace struct {
	ctx      context.Context
	store    ObjectStore
	aead     cipher.AEAD
	maxPages int
	anyFreed chan struct{} // capacity 1

	mu          sync.Mutex
	uploadEnded sync.Cond
	cache       list.List // the pages in memory that are not being uploaded, least recently used first
	uploads     int
	lastObject  int64
	lastFile    int64
	freed       []int64 // objects to delete
}

// page is a part of a file. It has data, a location, or both.
type page struct {
	file, number int64 // orders the pages of an object
	data         []byte
	size         int
	cached       *list.Element

	object *object // nil unless that has the current content
	offset int64
}

type object struct {
	number int64
	pages  int // that are still in use
}

// InObjects returns a space that caches about memory bytes. Its files fail once ctx is done.
func InObjects(ctx context.Context, store ObjectStore, memory int64) (*ObjectSpace, error) {
	key := make([]byte, 32)
	rand.Read(key)
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	aead, err := cipher.NewGCM(block)
	if err != nil {
		return nil, err
	}
	s := &ObjectSpace{ctx: ctx, store: store, aead: aead, maxPages: int(max(memory/pageSize, objectsPerCache)), anyFreed: make(chan struct{}, 1)}
	s.uploadEnded.L = &s.mu
	return s, nil
}

// DeleteFreed deletes the objects that no file uses any more, until the space's context is done or a deletion fails.
// It is separate from File.Close, so that a run does not wait for the store.
func (s *ObjectSpace) DeleteFreed() error {
	for {
		select {
		case <-s.anyFreed:
		case <-s.ctx.Done():
			return nil
		}
		s.mu.Lock()
		freed := s.freed
		s.freed = nil
		s.mu.Unlock()
		for _, number := range freed {
			if err := s.store.Delete(s.ctx, number); err != nil && s.ctx.Err() == nil {
				return err
			}
		}
	}
}

// New implements Space.
func (s *ObjectSpace) New() (File, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastFile++
	return &objectFile{space: s, number: s.lastFile}, nil
}

// The remaining methods of ObjectSpace need s.mu. evict, upload and download unlock it while they wait.

// touch makes a page the most recently used one.
func (s *ObjectSpace) touch(p *page) {
	if p.cached == nil {
		p.cached = s.cache.PushBack(p)
		return
	}
	s.cache.MoveToBack(p.cached)
}

func (s *ObjectSpace) uncache(p *page) {
	if p.cached != nil {
		s.cache.Remove(p.cached)
		p.cached = nil
	}
}

// detach ends a page's use of its object.
func (s *ObjectSpace) detach(p *page) {
	if o := p.object; o != nil {
		p.object = nil
		s.release(o)
	}
}

func (s *ObjectSpace) release(o *object) {
	if o.pages--; o.pages > 0 {
		return
	}
	s.freed = append(s.freed, o.number)
	wake.Up(s.anyFreed)
}

// evict removes pages from memory until the cache can take n more.
func (s *ObjectSpace) evict(n int) error {
	for s.cache.Len()+n > s.maxPages {
		switch oldest := s.cache.Front().Value.(*page); {
		case oldest.object != nil:
			s.uncache(oldest)
			oldest.data = nil
		case s.uploads == maxUploads:
			s.uploadEnded.Wait()
		default:
			if err := s.upload(s.takeUnstored()); err != nil {
				return err
			}
		}
	}
	return nil
}

// takeUnstored removes the pages for one object from the cache.
func (s *ObjectSpace) takeUnstored() (pages []*page) {
	for e := s.cache.Front(); e != nil && len(pages) < s.objectPages(); e = e.Next() {
		if p := e.Value.(*page); p.object == nil {
			pages = append(pages, p)
		}
	}
	for _, p := range pages {
		s.uncache(p)
	}
	slices.SortFunc(pages, func(a, b *page) int { return cmp.Or(cmp.Compare(a.file, b.file), cmp.Compare(a.number, b.number)) })
	return pages
}

func (s *ObjectSpace) objectPages() int { return min(s.maxPages/objectsPerCache, maxObjectPages) }

// nonceOf is unique, because not even a failed upload has the number of another.
func nonceOf(p *page) []byte {
	return binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint64(nil, uint64(p.object.number)), uint32(p.offset))
}

func (s *ObjectSpace) sealedSize(p *page) int { return p.size + s.aead.Overhead() }

// upload stores pages as one object. Meanwhile they stay outside the cache, and readable. A page that is written or
// closed leaves the object as usual.
func (s *ObjectSpace) upload(pages []*page) error {
	s.lastObject++
	o := &object{number: s.lastObject, pages: len(pages) + 1} // It must not be deleted before it exists.
	content := make([]byte, 0, len(pages)*(pageSize+s.aead.Overhead()))
	for _, p := range pages {
		p.object, p.offset = o, int64(len(content))
		content = s.aead.Seal(content, nonceOf(p), p.data, nil)
	}
	s.uploads++
	s.mu.Unlock()
	err := s.store.Put(s.ctx, o.number, content)
	s.mu.Lock()
	s.uploads--
	s.uploadEnded.Broadcast()
	for _, p := range pages {
		switch {
		case p.object != o:
		case err != nil:
			s.detach(p)
			s.touch(p)
		default:
			p.data = nil
		}
	}
	s.release(o)
	return errs.Wrap("write temporary file", err)
}

// download reads pages that are consecutive in one object, and caches them.
func (s *ObjectSpace) download(pages []*page) error {
	const op = "read temporary file"
	if err := s.evict(len(pages)); err != nil {
		return err
	}
	first, last := pages[0], pages[len(pages)-1]
	content := make([]byte, last.offset-first.offset+int64(s.sealedSize(last)))
	o := first.object
	if o == nil {
		return errs.Wrap(op, fs.ErrClosed)
	}
	s.mu.Unlock()
	err := s.store.Get(s.ctx, o.number, first.offset, content)
	s.mu.Lock()
	if first.object != o {
		err = fs.ErrClosed
	}
	if err != nil {
		return errs.Wrap(op, err)
	}
	for _, p := range pages {
		sealed := content[p.offset-first.offset:][:s.sealedSize(p)]
		if p.data, err = s.aead.Open(nil, nonceOf(p), sealed, nil); err != nil {
			s.uncache(p)
			return errs.E(errs.Corrupt, op, "an object in the S3 store has been changed").WithHint("check the store, and run the pipeline again")
		}
		s.touch(p)
	}
	return nil
}

type objectFile struct {
	space  *ObjectSpace
	number int64
	pages  []*page
}

// load returns a page with its data. The caller is about to need the given number of pages from there on.
func (f *objectFile) load(index, needed int) (*page, error) {
	s, p := f.space, f.pages[index]
	if p.data != nil {
		if p.cached != nil {
			s.touch(p)
		}
		return p, nil
	}
	if index == 0 || f.pages[index-1].data != nil { // The file is probably being read in order.
		needed = max(needed, min(s.maxPages/readAheadsPerCache, maxReadAheadPages))
	}
	end := index + 1
	for end < min(len(f.pages), index+needed) && f.pages[end].data == nil && f.pages[end].object == p.object &&
		f.pages[end].offset == f.pages[end-1].offset+int64(s.sealedSize(f.pages[end-1])) {
		end++
	}
	return p, s.download(f.pages[index:end])
}

func (f *objectFile) ReadAt(into []byte, off int64) (n int, _ error) {
	f.space.mu.Lock()
	defer f.space.mu.Unlock()
	for n < len(into) {
		index, start := int((off+int64(n))/pageSize), int((off+int64(n))%pageSize)
		if index >= len(f.pages) || start >= f.pages[index].size {
			return n, io.EOF
		}
		p, err := f.load(index, (start+len(into)-n-1)/pageSize+1)
		if err != nil {
			return n, err
		}
		n += copy(into[n:], p.data[start:])
	}
	return n, nil
}

func (f *objectFile) WriteAt(data []byte, off int64) (n int, _ error) {
	s := f.space
	s.mu.Lock()
	defer s.mu.Unlock()
	for n < len(data) {
		index, start := int((off+int64(n))/pageSize), int((off+int64(n))%pageSize)
		if index == len(f.pages) {
			if err := s.evict(1); err != nil {
				return n, err
			}
			f.pages = append(f.pages, &page{file: f.number, number: int64(index), data: make([]byte, 0, pageSize)})
		}
		p, err := f.load(index, 1)
		if err != nil {
			return n, err
		}
		p.size = max(p.size, min(start+len(data)-n, pageSize))
		p.data = slices.Grow(p.data, pageSize-len(p.data))[:p.size]
		n += copy(p.data[start:], data[n:])
		s.detach(p)
		s.touch(p)
	}
	return n, nil
}

func (f *objectFile) Discard(block int) error {
	const pagesPerBlock = BlockSize / pageSize
	s := f.space
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range f.pages[block*pagesPerBlock:][:pagesPerBlock] {
		s.uncache(p)
		s.detach(p)
		p.data, p.size = nil, 0
	}
	return nil
}

func (f *objectFile) Close() error {
	s := f.space
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range f.pages {
		s.uncache(p)
		s.detach(p)
	}
	f.pages = nil
	return nil
}
