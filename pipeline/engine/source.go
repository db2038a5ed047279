package engine

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
)

// Split is a part of a source that is read by itself, in order.
type Split struct {
	Index int
	Size  int64 // bytes, -1 if not known
	// Name is the file of a source of several files.
	Name string
	told string // see nameSplits
	// Version is that of a connector's split.
	Version string
	// Path is the file's, as far as the names of its folders may give columns (plan.Partitions).
	Path string
	// Parts: Open can begin at any byte.
	Parts bool
	// Of a part, the bytes from..to (exclusive) in which its records begin. To is 0 if all is read.
	From, To int64

	member func() (Reader, error) // set for a file in an archive, which the Source does not know
}

// Source is where a source block's bytes come from. Open pins the identity of what it
// opens: if it changes while it is read, reading fails. The position is 0 where the split has no parts.
type Source interface {
	Splits(ctx context.Context) ([]Split, error)
	Open(ctx context.Context, split Split, position int64) (Reader, error)
}

// Reader reads the bytes of a split. Verify is called after the last byte was read and fails
// if the split is no longer what was opened.
type Reader interface {
	io.Reader
	Verify() error
	Close() error
}

// FileSource reads a file, given by path or as an open file. A path can have wildcards
// (MatchFiles): each file is a split.
type FileSource struct {
	Path string
	Dir  string   // the pipeline's: only the names of folders below it may give columns
	File *os.File // used instead of Path if not nil; Open takes it over
	Size int64    // of File, checked; 0: not checked

	kept bool // File stays open, because refresh= may read it again
}

// Splits implements Source: a file is one split.
func (s *FileSource) Splits(context.Context) ([]Split, error) {
	if s.File == nil && (plan.HasWildcard(s.Path) || IsFolder(s.Path)) {
		files, err := MatchFiles(s.Path)
		if err != nil {
			return nil, err
		}
		if files[0] != s.Path {
			splits := make([]Split, len(files))
			for i, f := range files {
				splits[i] = Split{Index: i, Size: -1, Name: f, Path: below(s.Dir, f)}
				if fi, err := os.Stat(f); err == nil && fi.Mode().IsRegular() { // else Open says it
					splits[i].Size, splits[i].Parts = fi.Size(), true
				}
			}
			return splits, nil
		}
	}
	fi, err := s.stat()
	if err != nil {
		return nil, err
	}
	return []Split{{Size: fi.Size(), Parts: fi.Mode().IsRegular(), Path: below(s.Dir, s.Path)}}, nil
}

// below returns a path relative to a folder, or as it is where it leads elsewhere.
func below(dir, path string) string {
	root, err := filepath.Abs(dir)
	if err != nil {
		return path
	}
	if rel, err := filepath.Rel(root, path); err == nil && filepath.IsLocal(rel) {
		return rel
	}
	return path
}

func (s *FileSource) stat() (os.FileInfo, error) {
	const op = "open source"
	var fi os.FileInfo
	var err error
	if s.File != nil {
		fi, err = s.File.Stat()
	} else {
		fi, err = os.Stat(s.Path)
	}
	if err != nil {
		return nil, fileError(op, err)
	}
	if fi.IsDir() {
		return nil, errs.E(errs.Invalid, op, "%s is a folder", s.Path).WithHint("name a file in it")
	}
	if s.File != nil && s.Size != 0 && fi.Size() != s.Size {
		return nil, errs.E(errs.Corrupt, op, "the input has %d bytes, not %d", fi.Size(), s.Size)
	}
	return fi, nil
}

func fileError(op string, err error) error {
	kind := errs.Internal
	switch {
	case errors.Is(err, os.ErrNotExist):
		kind = errs.NotFound
	case errors.Is(err, os.ErrPermission):
		kind = errs.Denied
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT), errors.Is(err, syscall.EFBIG):
		kind = errs.Exhausted
	}
	e := errs.E(kind, op, "%w", err)
	switch kind {
	case errs.NotFound:
		return e.WithHint("name a file that is there")
	case errs.Denied:
		return e.WithHint("see who may read the file and write the folder")
	case errs.Exhausted:
		if errors.Is(err, syscall.EFBIG) {
			return e.WithHint("no file of a slice may be larger than disk in @requires or, without it, than the node's disk: raise disk so that the slice is placed where there is enough")
		}
		return e.WithHint("make room on that disk")
	}
	return e
}

// Open implements Source.
func (s *FileSource) Open(_ context.Context, split Split, position int64) (Reader, error) {
	f := s.File
	if f == nil {
		path := s.Path
		if split.Name != "" {
			path = split.Name
		}
		var err error
		if f, err = os.Open(path); err != nil {
			return nil, fileError("open source", err)
		}
	}
	fi, err := f.Stat()
	if err != nil {
		return nil, errors.Join(fileError("open source", err), f.Close())
	}
	if !fi.Mode().IsRegular() {
		return stream{f}, nil
	}
	return &fileReader{File: f, was: fi, read: position, kept: s.kept}, nil
}

// stream is a pipe, terminal or socket: it ends where it ends.
type stream struct{ *os.File }

// Verify implements Reader.
func (stream) Verify() error { return nil }

type fileReader struct {
	*os.File
	was  os.FileInfo
	read int64
	kept bool
}

// Close implements io.Closer.
func (r *fileReader) Close() error {
	if r.kept {
		return nil
	}
	return r.File.Close()
}

// Read implements io.Reader. It ends with the size that the file had.
func (r *fileReader) Read(p []byte) (int, error) {
	rest := r.was.Size() - r.read
	if rest <= 0 {
		return 0, io.EOF
	}
	n, err := r.ReadAt(p[:min(int64(len(p)), rest)], r.read)
	r.read += int64(n)
	if errors.Is(err, io.EOF) {
		if err = nil; r.read < r.was.Size() {
			return n, errs.E(errs.Unavailable, "read source", "%w: the file became shorter while it was read", io.ErrUnexpectedEOF)
		}
	}
	if err != nil {
		err = errs.E(errs.Unavailable, "read source", "%w", err)
	}
	return n, err
}

// Size is how many bytes the file had when it was opened. Only a file has a size: what has it can be
// read at any place.
func (r *fileReader) Size() int64 { return r.was.Size() }

func (r *fileReader) Verify() error {
	now, err := r.Stat()
	if err != nil {
		return fileError("verify source", err)
	}
	if now.Size() != r.was.Size() || !now.ModTime().Equal(r.was.ModTime()) {
		return errs.E(errs.Conflict, "verify source", "%s changed while it was read", r.Name()).
			WithHint("write a new file and rename it over the old one")
	}
	return nil
}

// maxRecord bounds one record, so that a file without line ends is an error and not an
// out-of-memory kill.
const maxRecord = 16 << 20

// chunker cuts a text into chunks: records that start in [k*ChunkSize, (k+1)*ChunkSize)
// belong to chunk k, whatever sizes reads return. Not for concurrent use.
type chunker struct {
	r    io.Reader
	next func(data []byte, least int, last bool) int
	base int64 // offset of the text's first byte
	off  int64 // of the next record
	to   int64 // the offset behind which no record begins that is to be read; 0: there is none
	// held is what was read from there on; at is how much of it was taken.
	held []byte
	at   int
	end  bool // there is no more to read
	pool sync.Pool
}

// newChunker reads on after the head of a text whose first byte has the offset base, with skipped
// bytes before the head.
func newChunker(in *Lookahead, t *format.Text, base, skipped int64) *chunker {
	return &chunker{
		r: in.rest, next: t.Next, base: base, off: base + skipped + int64(t.Start), held: in.head.Data[t.Start:], end: in.head.Whole,
		pool: sync.Pool{New: func() any { return new([]byte) }},
	}
}

// chunk returns the bytes of the next chunk and the offset of the first, or io.EOF. The
// caller gives the buffer back with put.
func (c *chunker) chunk() (*[]byte, int64, error) {
	start := c.off
	if c.to > 0 && start >= c.to {
		return nil, 0, io.EOF
	}
	least := int((start/ChunkSize+1)*ChunkSize - 1 - start)
	if c.to > 0 {
		least = min(least, int(c.to-1-start))
	}
	b := c.pool.Get().(*[]byte)
	buf := (*b)[:0]
	for want := least + (4 << 10); ; want = len(buf) + max(64<<10, (len(buf)-least)*2) {
		if err := c.fill(&buf, want); err != nil {
			return nil, 0, err
		}
		all := c.end && c.at == len(c.held)
		if all && len(buf) == 0 {
			return nil, 0, io.EOF
		}
		end := c.next(buf, least, all)
		if end < 0 && len(buf)-least > maxRecord {
			// The record may be one line whose quote is never closed.
			if end = c.next(buf, least, true); end == len(buf) {
				return nil, 0, c.tooLong(c.lastRecord(buf, false))
			}
		}
		if end < 0 {
			continue
		}
		if end > maxRecord { // a read can bring much more than was needed
			if at := c.lastRecord(buf[:end], true); len(bytes.TrimRight(buf[at:end], "\r\n")) > maxRecord {
				return nil, 0, c.tooLong(at)
			}
		}
		c.back(buf[end:])
		c.off += int64(end)
		if cap(buf) > 4*ChunkSize && end <= 2*ChunkSize {
			buf = slices.Clone(buf[:end]) // the search for its end made it large
		}
		*b = buf[:end]
		return b, start, nil
	}
}

// fill reads until buf has that many bytes, or to the end of the text.
func (c *chunker) fill(buf *[]byte, want int) error {
	b := *buf
	if c.end { // no more room than there is text
		want = min(want, len(b)+len(c.held)-c.at)
	}
	b = slices.Grow(b, max(want-len(b), 0))
	for len(b) < want {
		if c.at < len(c.held) {
			n := copy(b[len(b):want], c.held[c.at:])
			b, c.at = b[:len(b)+n], c.at+n
			continue
		}
		if c.end {
			break
		}
		c.held, c.at = nil, 0 // what is taken back is not in it any more
		n, err := c.r.Read(b[len(b):want])
		b = b[:len(b)+n]
		if errors.Is(err, io.EOF) {
			c.end = true
		} else if err != nil {
			return err
		}
	}
	*buf = b
	return nil
}

// back takes back what was read behind a chunk.
func (c *chunker) back(rest []byte) {
	if len(rest) <= c.at {
		c.at -= len(rest)
		return
	}
	c.held, c.at = slices.Concat(rest, c.held[c.at:]), 0
}

// lastRecord returns where the last record starts in buf. With whole, that one ends with buf; otherwise it has no end there.
func (c *chunker) lastRecord(buf []byte, whole bool) (at int) {
	for {
		end := c.next(buf[at:], 0, whole)
		if end <= 0 || at+end == len(buf) {
			return at
		}
		at += end
	}
}

// tooLong names the record that starts at a place of the next chunk.
func (c *chunker) tooLong(at int) error {
	return errs.E(errs.Invalid, "read source", "the record at byte %d is longer than %d bytes", c.off-c.base+int64(at), maxRecord).
		WithHint("a record ends with its line: look whether the file is of the format that its name says")
}

// put takes a buffer back. One that a long record made large is left to the collector.
func (c *chunker) put(b *[]byte) {
	if cap(*b) <= 2*ChunkSize {
		c.pool.Put(b)
	}
}
