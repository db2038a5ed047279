package files

import (
	"cmp"
	"context"
	"errors"
	"io"
)

// File is one open file of an unbounded source. Its offsets start at zero.
type File struct {
	in     *Input
	split  Split
	reader splitReader
}

// OpenFile opens one file of an unbounded source.
func (in *Input) OpenFile(ctx context.Context, split Split) (*File, error) {
	named := []Split{split}
	nameSplits(named)
	in.partsPerChunk = SingleParts
	reader, err := in.openSplit(ctx, named[0], 0)
	if err != nil {
		return nil, err
	}
	in.Names.add(in.Block.Name, 0, named[0])
	return &File{in: in, split: named[0], reader: reader}, nil
}

// Next returns the next chunk, or io.EOF. The chunk boundaries are the same every time a file is read.
func (f *File) Next(ctx context.Context) (Chunk, error) {
	c, err := f.reader.next(ctx)
	if errors.Is(err, io.EOF) {
		err = cmp.Or(f.reader.verify(), err)
	}
	return c, err
}

// End returns the offset after the last chunk that Next has returned: in bytes for text, and in rows for a columnar
// file.
func (f *File) End() int64 { return f.reader.end() }

// Text returns the description of a text file, or nil for a columnar file.
func (f *File) Text() *Text {
	if r, ok := f.reader.(*TextReader); ok {
		return r.description
	}
	return nil
}

// Content returns the bytes of a columnar file, or nil for a text file.
func (f *File) Content() RandomAccess {
	if r, ok := f.reader.(*ColumnReader); ok {
		return r.reread.file
	}
	return nil
}

// Close reports the file's notes and closes it. None of its rows may be in flight.
func (f *File) Close() error {
	in := f.in
	in.reportNotes(f.split, f.reader.notes())
	in.Names.forget(in.Block.Name)
	err := errors.Join(f.reader.close(), in.reread.close())
	in.reread.files, in.reread.keptOpen, in.reread.cursors = nil, nil, nil
	return err
}
