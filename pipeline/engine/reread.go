package engine

import (
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// keptFiles is how many files of a source stay open for rows that may be rejected later.
const keptFiles = 64

// rereader reads a rejected row of a source again, with the columns that nobody has needed. So good rows pay nothing for
// dead letters.
type rereader struct {
	// keeps says that rows may wait on disk before they are rejected.
	keeps bool
	// most is how many cursors may rest.
	most int

	mu      sync.Mutex
	files   []*fileRows // by their first offset
	cursors []*cursor   // at rest, the oldest first
}

// fileRows are the rows of one file.
type fileRows struct {
	base int64
	open func() (format.ColumnReader, error)
	kept io.Closer // the file, if it stays open until the slice ends
}

// cursor is a place in a file. Rejected rows come nearly in the order of the file, so each worker mostly keeps its own.
type cursor struct {
	of     *fileRows
	reader format.Seeker
	part   format.ColumnPart // nil before the first
	none   vector.Batch
}

func (r *rereader) add(base int64, file Reader, open func() (format.ColumnReader, error)) *fileRows {
	r.mu.Lock()
	defer r.mu.Unlock()
	f := &fileRows{base: base, open: open}
	if _, local := file.(*fileReader); local && r.keeps && len(r.files) < keptFiles {
		f.kept = file
	}
	r.files = append(r.files, f)
	return f
}

// take returns the cursor that is nearest before a row, or a new one.
func (r *rereader) take(offset int64) *cursor {
	r.mu.Lock()
	defer r.mu.Unlock()
	after, _ := slices.BinarySearchFunc(r.files, offset, func(f *fileRows, offset int64) int { return 2*vector.Bit(f.base > offset) - 1 })
	f, best := r.files[after-1], -1
	for i, c := range r.cursors {
		if c.of == f && c.part.First() <= offset-f.base && (best < 0 || c.part.First() > r.cursors[best].part.First()) {
			best = i
		}
	}
	if best < 0 {
		return &cursor{of: f}
	}
	c := r.cursors[best]
	r.cursors = slices.Delete(r.cursors, best, best+1)
	return c
}

// original appends a row as JSON.
func (r *rereader) original(dst []byte, o sdk.Origin) ([]byte, error) {
	if o.Offset < 0 {
		return dst, nil
	}
	c := r.take(o.Offset)
	row := o.Offset - c.of.base
	if err := c.seek(row); err != nil {
		return dst, errors.Join(errs.Wrap("read a rejected row again", err), c.close())
	}
	dst = c.part.AppendJSON(dst, int(row-c.part.First()))
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.cursors = append(r.cursors, c); len(r.cursors) <= r.most {
		return dst, nil
	}
	oldest := r.cursors[0]
	r.cursors = slices.Delete(r.cursors, 0, 1)
	return dst, oldest.close()
}

func (c *cursor) seek(row int64) error {
	if c.reader == nil {
		reader, err := c.of.open()
		if err != nil {
			return err
		}
		c.reader = reader.(format.Seeker)
	}
	if c.part == nil || row >= c.part.First()+int64(c.part.Rows()*(1+c.part.Following())) {
		c.reader.SeekRow(row)
	}
	for c.part == nil || row >= c.part.First()+int64(c.part.Rows()) {
		next, err := c.reader.Next()
		if err != nil {
			return err
		}
		if c.part != nil {
			c.part.Close()
		}
		c.part = next
		if _, err := next.Fill(&c.none, 0, 0); err != nil { // A page is given back when all its parts have been loaded.
			return err
		}
	}
	return nil
}

func (c *cursor) close() error {
	if c.reader == nil {
		return nil
	}
	return c.reader.Close()
}

// rest closes the cursors of a file whose trunk is done with it.
func (r *rereader) rest(f *fileRows) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cursors = slices.DeleteFunc(r.cursors, func(c *cursor) bool {
		if c.of == f {
			err = errors.Join(err, c.close())
		}
		return c.of == f
	})
	if f.kept == nil {
		f.open = nil
	}
	return err
}

func (r *rereader) close() (err error) {
	for _, f := range r.files {
		if f.kept != nil {
			err = errors.Join(err, r.rest(f), f.kept.Close())
		}
	}
	return err
}
