package files

import (
	"context"
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// maxOpenFiles limits how many local files of a source are kept open, in case their rows are rejected later. Keeping
// a file open has the advantage that its rows stay readable even if another file replaces it. Files beyond the limit
// are reopened on demand.
const maxOpenFiles = 64

const opReread = "reread rejected row"

// Rereader is an exchange.RecordStore that reads a rejected row from its source again, this time including the
// columns that the pipeline does not use. The first read can therefore skip those columns, and only rejected rows
// pay the cost of a complete dead letter.
type Rereader struct {
	maxCursors int // maximum number of idle cursors

	mu       sync.Mutex
	files    []*rereadFile // sorted by base offset
	keptOpen []*rereadFile
	cursors  []*rowCursor // idle cursors, oldest first
}

// rereadFile is a reference-counted file from which rows can be reread. It stays open while its split reader, a
// cursor or Rereader.keptOpen references it.
type rereadFile struct {
	in     *Input
	base   int64
	split  Split
	reopen func(Split) (openFile, error) // nil if the file cannot be reopened; takes split, so that it need not hold a copy

	mu   sync.Mutex
	file openFile
	refs int
}

type openFile struct {
	RandomAccess
	close func() error
}

// newRereadFile returns the record of a split. The record is small, because it is kept until the slice ends.
func (in *Input) newRereadFile(split Split, base int64, reopen func(Split) (openFile, error)) *rereadFile {
	return &rereadFile{in: in, base: base, split: split, reopen: reopen}
}

// reopener returns a function that reopens rd's file, or nil if the file cannot be reopened.
func (in *Input) reopener(ctx context.Context, rd Reader, split Split) func(Split) (openFile, error) {
	switch rd := rd.(type) {
	case archiveEntryReader:
		return func(Split) (openFile, error) { return openFile{rd, rd.Close}, nil }
	case *remoteFile:
		src := rd.src
		return func(split Split) (openFile, error) {
			reopened, err := newRemoteFile(ctx, src, split, in.Scratch)
			return openFile{reopened, reopened.Close}, err
		}
	case *fileReader:
		if split.Name == "" {
			return nil
		}
		info := rd.info
		return func(split Split) (openFile, error) {
			f, err := os.Open(split.Name)
			if err != nil {
				return openFile{}, WrapError("open source", err)
			}
			reopened := &fileReader{File: f, info: info}
			if err := reopened.Verify(); err != nil {
				return openFile{}, errors.Join(errs.E(errs.KindOf(err), "source "+in.Block.Name, "%w", err).WithHint("do not modify a source's files until the run has finished"), f.Close())
			}
			return openFile{reopened, f.Close}, nil
		}
	}
	return nil
}

func (f *rereadFile) acquire() (in RandomAccess, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.refs == 0 {
		if f.reopen == nil {
			return nil, errs.E(errs.Internal, opReread, "the file is already closed")
		}
		if f.file, err = f.reopen(f.split); err != nil {
			return nil, err
		}
	}
	f.refs++
	return f.file.RandomAccess, nil
}

func (f *rereadFile) release() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.refs--
	if f.refs > 0 {
		return nil
	}
	file := f.file
	f.file = openFile{}
	return file.close()
}

// rowCursor is a position in a file. Rejected rows arrive roughly in file order, so a worker usually gets the same
// cursor back.
type rowCursor struct {
	file    *rereadFile
	reader  format.ColumnReader
	part    format.ColumnPart // nil until the first part is read
	scratch vector.Batch
}

// add registers a file that a split reader has open. neededLater means that rows may be rejected after the split
// reader has finished. add reports whether those rows will still be readable.
func (r *Rereader) add(f *rereadFile, neededLater, local bool) (readable bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.files, f.refs = append(r.files, f), 1
	// Input from a pipe cannot be reopened, and keeping it occupies a temporary file, so only the first such input
	// is kept.
	if neededLater && (local && len(r.keptOpen) < maxOpenFiles || f.reopen == nil && len(r.keptOpen) == 0) {
		r.keptOpen, f.refs = append(r.keptOpen, f), 2
		return true
	}
	return neededLater && f.reopen != nil
}

// fileAt returns the file that contains the row at offset, or nil if offset precedes all files. The caller must hold
// mu.
func (r *Rereader) fileAt(offset int64) *rereadFile {
	after, _ := slices.BinarySearchFunc(r.files, offset, func(f *rereadFile, offset int64) int { return 2*vector.Bit(f.base > offset) - 1 })
	if after == 0 {
		return nil
	}
	return r.files[after-1]
}

// takeCursor returns the nearest idle cursor at or before offset, or a new cursor. It returns nil if offset precedes
// all files.
func (r *Rereader) takeCursor(offset int64) *rowCursor {
	r.mu.Lock()
	defer r.mu.Unlock()
	f, best := r.fileAt(offset), -1
	if f == nil {
		return nil
	}
	for i, c := range r.cursors {
		if c.file == f && c.part.StartRow() <= offset-f.base && (best < 0 || c.part.StartRow() > r.cursors[best].part.StartRow()) {
			best = i
		}
	}
	if best < 0 {
		return &rowCursor{file: f}
	}
	c := r.cursors[best]
	r.cursors = slices.Delete(r.cursors, best, best+1)
	return c
}

// withRow calls do with the part that contains the row at offset, and the row's index in that part.
func (r *Rereader) withRow(offset int64, do func(part format.ColumnPart, row int)) error {
	c := r.takeCursor(offset)
	if c == nil {
		return errs.E(errs.Corrupt, opReread, "this slice has not read a row at offset %d", offset)
	}
	row := offset - c.file.base
	if err := c.seek(row); err != nil {
		return errors.Join(errs.Wrap(opReread, err), c.close())
	}
	do(c.part, int(row-c.part.StartRow()))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cursors = append(r.cursors, c)
	if len(r.cursors) <= r.maxCursors {
		return nil
	}
	oldest := r.cursors[0]
	r.cursors = slices.Delete(r.cursors, 0, 1)
	return oldest.close()
}

// Original appends a row to dst as JSON.
func (r *Rereader) Original(dst []byte, o sdk.Origin) ([]byte, error) {
	if o.Offset < 0 {
		return dst, nil
	}
	err := r.withRow(o.Offset, func(part format.ColumnPart, row int) { dst = part.AppendJSON(dst, row) })
	return dst, err
}

// Records appends between one and limit consecutive rows to dst as JSON, each with a four-byte length prefix.
func (r *Rereader) Records(dst []byte, offset int64, limit int) ([]byte, error) {
	err := r.withRow(offset, func(part format.ColumnPart, row int) {
		for end := min(row+limit, part.Rows()); row < end && len(dst) < maxResponseBytes; row++ {
			dst = appendRecord(dst, func(dst []byte) []byte { return part.AppendJSON(dst, row) })
		}
	})
	return dst, err
}

// RereadGroup reads the planner.Block.Validated columns of the row group that contains the row at offset. It calls
// visit with each part and the offset of that part's first row.
func (in *Input) RereadGroup(offset int64, visit func(first int64, rows *vector.Batch) error) (err error) {
	in.reread.mu.Lock()
	f := in.reread.fileAt(offset)
	in.reread.mu.Unlock()
	file, err := f.acquire()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(errs.Wrap(opReread, err), f.release()) }()
	src := in.sourceFor(f.split)
	src.Columns = slices.Clone(src.Columns)
	for i := range src.Columns {
		src.Columns[i].Unused = !slices.Contains(in.Block.Validated, i)
	}
	reader, err := in.columnar.Open(src, file, file.Size())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, reader.Close()) }()
	var rows vector.Batch
	err = reader.(format.Seeker).SeekRow(offset - f.base)
	for more := true; more && err == nil; {
		var part format.ColumnPart
		if part, err = reader.Next(); err != nil {
			break
		}
		if _, err = part.Fill(&rows, 0, part.Rows()); err == nil { // the first read has dealt with invalid rows
			err = visit(f.base+part.StartRow(), &rows)
		}
		more = part.PartsSharingPages() > 0
		part.Close()
	}
	return err
}

func (c *rowCursor) seek(row int64) error {
	if c.reader == nil {
		in, err := c.file.acquire()
		if err != nil {
			return err
		}
		reader, err := c.file.in.columnar.Open(c.file.in.sourceFor(c.file.split), in, in.Size())
		if err != nil {
			return errors.Join(err, c.file.release())
		}
		c.reader = reader
	}
	if s, ok := c.reader.(format.Seeker); ok && (c.part == nil || row >= c.part.StartRow()+int64(c.part.Rows()*(1+c.part.PartsSharingPages()))) {
		if err := s.SeekRow(row); err != nil {
			return err
		}
	}
	for c.part == nil || row >= c.part.StartRow()+int64(c.part.Rows()) {
		next, err := c.reader.Next()
		if err != nil {
			return err
		}
		if c.part != nil {
			c.part.Close()
		}
		c.part = next
		if row >= next.StartRow()+int64(next.Rows()) {
			continue
		}
		if _, err := next.Fill(&c.scratch, 0, 0); err != nil {
			return err
		}
	}
	return nil
}

func (c *rowCursor) close() error {
	if c.reader == nil {
		return nil
	}
	return errors.Join(c.reader.Close(), c.file.release())
}

// finishFile closes the idle cursors of a file and drops the split reader's reference to it.
func (r *Rereader) finishFile(f *rereadFile) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cursors = slices.DeleteFunc(r.cursors, func(c *rowCursor) bool {
		if c.file == f {
			err = errors.Join(err, c.close())
		}
		return c.file == f
	})
	return errors.Join(err, f.release())
}

func (r *Rereader) close() (err error) {
	for _, c := range r.cursors {
		err = errors.Join(err, c.close())
	}
	for _, f := range r.keptOpen {
		err = errors.Join(err, f.release())
	}
	return err
}

// maxResponseBytes is the size at which no more records are added to a response.
const maxResponseBytes = 1 << 20

// appendRecord appends the output of record to dst, with a length prefix.
func appendRecord(dst []byte, record func([]byte) []byte) []byte {
	at := len(dst)
	dst = record(append(dst, 0, 0, 0, 0))
	binary.LittleEndian.PutUint32(dst[at:], uint32(len(dst)-at-4))
	return dst
}
