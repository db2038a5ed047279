package engine

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// keptFiles is how many local files of a source stay open for rows that may be rejected later, so that they can be replaced
// meanwhile. Other files are opened again.
const keptFiles = 64

const opReread = "read a rejected row again"

// rereader reads a rejected row of a source again, with the columns that nobody has needed. So good rows pay nothing for
// dead letters. It is a recordStore.
type rereader struct {
	most int // cursors that may rest

	mu      sync.Mutex
	files   []*fileRows // by their first offset
	kept    []*fileRows
	cursors []*cursor // at rest, the oldest first
}

// fileRows are the rows of one file. The file is open while it has users: its root, cursors, and rereader.kept.
type fileRows struct {
	base   int64
	read   func(anywhere) (format.ColumnReader, error)
	reopen func() (openFile, error) // nil: the file cannot be opened again

	mu    sync.Mutex
	file  openFile
	users int
}

type openFile struct {
	anywhere
	close func() error
}

// reopener returns what opens the file of rd again, or nil.
func (r *Run) reopener(ctx context.Context, b *block, rd Reader, split Split) func() (openFile, error) {
	switch rd := rd.(type) {
	case archived:
		return func() (openFile, error) { return openFile{rd, rd.Close}, nil }
	case *remote:
		src := rd.src
		return func() (openFile, error) {
			again, err := newRemote(ctx, src, split, r.job.Scratch)
			return openFile{again, again.Close}, err
		}
	case *fileReader:
		if split.Name == "" {
			return nil
		}
		was := rd.was
		return func() (openFile, error) {
			f, err := os.Open(split.Name)
			if err != nil {
				return openFile{}, fileError("open source", err)
			}
			again := &fileReader{File: f, was: was}
			if err := again.Verify(); err != nil {
				return openFile{}, errors.Join(errs.E(errs.KindOf(err), "source "+b.Name, "%w", err).WithHint("leave the files of a source as they are until the run has ended"), f.Close())
			}
			return openFile{again, f.Close}, nil
		}
	}
	return nil
}

func (f *fileRows) use() (in anywhere, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.users == 0 {
		if f.reopen == nil {
			return nil, errs.E(errs.Internal, opReread, "its file is closed")
		}
		if f.file, err = f.reopen(); err != nil {
			return nil, err
		}
	}
	f.users++
	return f.file.anywhere, nil
}

func (f *fileRows) done() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.users--; f.users > 0 {
		return nil
	}
	file := f.file
	f.file = openFile{}
	return file.close()
}

// cursor is a place in a file. Rejected rows come nearly in the order of the file, so each worker mostly keeps its own.
type cursor struct {
	of     *fileRows
	reader format.ColumnReader
	part   format.ColumnPart // nil before the first
	none   vector.Batch
}

// add takes a file that its root has open. If later is set, rows may be rejected after the root has ended, and add
// reports whether they can be read then.
func (r *rereader) add(f *fileRows, later, local bool) (lasts bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.files, f.users = append(r.files, f), 1
	// What came from a pipe fills a temporary file, so only the first of those is kept.
	if later && (local && len(r.kept) < keptFiles || f.reopen == nil && len(r.kept) == 0) {
		r.kept, f.users = append(r.kept, f), 2
		return true
	}
	return later && f.reopen != nil
}

// take returns the cursor that is nearest before a row, or a new one. It returns nil if the row is before all files.
func (r *rereader) take(offset int64) *cursor {
	r.mu.Lock()
	defer r.mu.Unlock()
	after, _ := slices.BinarySearchFunc(r.files, offset, func(f *fileRows, offset int64) int { return 2*vector.Bit(f.base > offset) - 1 })
	if after == 0 {
		return nil
	}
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

// at calls do with the part that has a row, and the row's place in it.
func (r *rereader) at(offset int64, do func(part format.ColumnPart, row int)) error {
	c := r.take(offset)
	if c == nil {
		return errs.E(errs.Corrupt, opReread, "this slice has read no row at offset %d", offset)
	}
	row := offset - c.of.base
	if err := c.seek(row); err != nil {
		return errors.Join(errs.Wrap(opReread, err), c.close())
	}
	do(c.part, int(row-c.part.First()))
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.cursors = append(r.cursors, c); len(r.cursors) <= r.most {
		return nil
	}
	oldest := r.cursors[0]
	r.cursors = slices.Delete(r.cursors, 0, 1)
	return oldest.close()
}

// original appends a row as JSON.
func (r *rereader) original(dst []byte, o sdk.Origin) ([]byte, error) {
	if o.Offset < 0 {
		return dst, nil
	}
	err := r.at(o.Offset, func(part format.ColumnPart, row int) { dst = part.AppendJSON(dst, row) })
	return dst, err
}

func (r *rereader) records(dst []byte, offset int64, most int) ([]byte, error) {
	err := r.at(offset, func(part format.ColumnPart, row int) {
		for end := min(row+most, part.Rows()); row < end && len(dst) < answerBytes; row++ {
			dst = appendRecord(dst, func(dst []byte) []byte { return part.AppendJSON(dst, row) })
		}
	})
	return dst, err
}

func (c *cursor) seek(row int64) error {
	if c.reader == nil {
		in, err := c.of.use()
		if err != nil {
			return err
		}
		reader, err := c.of.read(in)
		if err != nil {
			return errors.Join(err, c.of.done())
		}
		c.reader = reader
	}
	if s, ok := c.reader.(format.Seeker); ok && (c.part == nil || row >= c.part.First()+int64(c.part.Rows()*(1+c.part.Following()))) {
		if err := s.SeekRow(row); err != nil {
			return err
		}
	}
	_, sparse := c.reader.(format.Sparse)
	for c.part == nil || row >= c.part.First()+int64(c.part.Rows()) {
		next, err := c.reader.Next()
		if err != nil {
			return err
		}
		if c.part != nil {
			c.part.Close()
		}
		c.part = next
		// Parts that share a page give it back when all of them have been loaded.
		if !sparse && row >= next.First()+int64(next.Rows()) {
			continue
		}
		if _, err := next.Fill(&c.none, 0, 0); err != nil {
			return err
		}
	}
	return nil
}

func (c *cursor) close() error {
	if c.reader == nil {
		return nil
	}
	return errors.Join(c.reader.Close(), c.of.done())
}

// rest closes the cursors of a file whose root is done with it.
func (r *rereader) rest(f *fileRows) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cursors = slices.DeleteFunc(r.cursors, func(c *cursor) bool {
		if c.of == f {
			err = errors.Join(err, c.close())
		}
		return c.of == f
	})
	return errors.Join(err, f.done())
}

func (r *rereader) close() (err error) {
	for _, c := range r.cursors {
		err = errors.Join(err, c.close())
	}
	for _, f := range r.kept {
		err = errors.Join(err, f.done())
	}
	return err
}
