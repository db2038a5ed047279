package files

import (
	"bufio"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/plaintext"
	"github.com/runink/runink/pipeline/format/records"
)

// TextReader reads the text of one split in chunks.
type TextReader struct {
	in          *Input
	rd          Reader
	size        int64 // of the split in bytes; 0 or -1 if unknown
	text        *plaintext.Text
	description *Text
	chunks      *chunker
	openNotes   []string // notes from opening the split; see notes
	lateNotes   *format.LateNotes
	footer      footer
	line        int         // of the next chunk in the text, from 1; 0 if the lines are unknown
	span        *RecordSpan // set if the reader is restricted to a range with a RangeStart
}

// openSplit opens a split for reading. Its first row gets the offset base.
func (in *Input) openSplit(ctx context.Context, split Split, base int64) (splitReader, error) {
	r, err := in.prepareSplit(ctx, split)
	if err == nil {
		r.start(base)
	}
	return r, err
}

// prepareSplit does the part of openSplit that does not depend on the earlier splits.
func (in *Input) prepareSplit(ctx context.Context, split Split) (splitReader, error) {
	if split.isLocal() {
		rd, err := new(FileSource).Open(ctx, split, 0)
		if err != nil {
			return nil, err
		}
		return in.newColumnReader(ctx, rd, split)
	}
	isColumnar := in.columnar != nil
	if src, ok := in.Source.(RangeSource); ok && isColumnar && split.Seekable {
		rd, err := newRemoteFile(ctx, src, split, in.Scratch)
		if err != nil {
			return nil, err
		}
		return in.newColumnReader(ctx, rd, split)
	}
	open, opts := func() (Reader, error) { return in.Source.Open(ctx, split, 0) }, in.Block.FileOptions()
	if split.member != nil {
		open, opts = split.member, plaintext.WithinArchive(opts)
	}
	rd, err := open()
	if err != nil {
		return nil, err
	}
	if isColumnar {
		return in.newColumnReader(ctx, rd, split)
	}
	s := &TextReader{in: in, rd: rd, size: split.Size}
	if err := s.open(&opts, split.Path); err != nil {
		return nil, errors.Join(err, s.close())
	}
	if split.To > 0 {
		if err := s.restrictTo(ctx, split); err != nil {
			return nil, errors.Join(err, s.close())
		}
	}
	return s, nil
}

// restrictTo limits the reader to the records that start in a byte range of the split. If the text cannot be read
// from an arbitrary offset, the slice that was assigned the first range reads the entire text, and the other slices
// read nothing. It is called before start.
func (s *TextReader) restrictTo(ctx context.Context, part Split) error {
	c := s.chunks
	if !s.canSeek() || !s.description.Lines && part.Start.Mode == StartAtLine {
		if part.From > 0 {
			c.buffered, c.consumed, c.eof = nil, 0, true
		}
		return nil
	}
	c.limit = part.To
	if !s.description.Lines {
		s.span = &RecordSpan{Start: c.off}
	}
	if part.From <= c.off && part.Start.Mode != StartAtOffset { // the range includes the end of the header
		return nil
	}
	s.line = 0 // Counting the earlier lines would make each range read the file from its start.
	// Start one byte early. If a record starts exactly at the start of the range, the line break that ends the
	// previous record is in that byte.
	before := part.From - 1
	if part.Start.Mode == StartAtOffset {
		before = part.Start.Offset - 1
	}
	if f, ok := s.rd.(*fileReader); ok {
		f.offset = before
	} else {
		err := s.close() // a connector reads one split at a time
		s.text, s.rd = nil, nil
		if err != nil {
			return err
		}
		if s.rd, err = s.in.Source.Open(ctx, part, before); err != nil {
			return err
		}
	}
	in := bufio.NewReaderSize(s.rd, 64<<10)
	skipped, err := int64(1), error(nil)
	if part.Start.Mode == StartAtOffset {
		_, err = in.Discard(1)
	} else {
		skipped, err = skipLine(in)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return errs.WrapAs(errs.Unavailable, "read source", err)
	}
	c.r, c.buffered, c.consumed, c.eof = in, nil, 0, false
	c.off = before + skipped
	if s.span != nil {
		s.span.Start = before + skipped
	}
	return nil
}

// canSeek reports whether the offsets in the text are those in the file.
func (s *TextReader) canSeek() bool { return s.text.Unchanged && !s.description.reshaped }

// skipLine reads through the next line break, and returns the number of bytes read.
func skipLine(in *bufio.Reader) (int64, error) {
	n := int64(0)
	for {
		b, err := in.ReadSlice('\n')
		n += int64(len(b))
		if !errors.Is(err, bufio.ErrBufferFull) {
			return n, err
		}
	}
}

func (s *TextReader) open(opts *plan.ReadOptions, path string) error {
	var err error
	if s.text, err = plaintext.OpenFor(s.rd, opts, s.in.Block.Fields); err != nil {
		return err
	}
	in := &lookahead{rest: s.text, path: path}
	if 0 < s.size && s.size < initialHeadSize { // most small files need no larger buffer
		if err := in.grow(int(s.size) + 1); err != nil {
			return err
		}
	}
	if s.description, err = s.in.openText(in); err != nil {
		return err
	}
	s.chunks = newChunker(in, s.description.Text, s.text.Base, &s.in.buffers)
	if s.text.Lines != nil && !s.description.reshaped && readsFiles(s.in.Block.Block) {
		s.line = 1 + countLines(in.head.Data[:s.description.Start])
	}
	s.openNotes, s.lateNotes = append(s.text.Notes, s.description.Notes...), &s.text.LateNotes
	return nil
}

func (s *TextReader) start(base int64) {
	s.chunks.startAt(base)
	if s.description.layout != "" {
		s.in.Layouts.Add(s.in.Block.Name, FileLayout{base, s.description.layout})
	}
}

func (s *TextReader) notes() []string {
	return slices.Concat(format.NoteTexts(s.description.LateNotes.All()), s.openNotes, format.NoteTexts(s.lateNotes.All()))
}

func (s *TextReader) end() int64 { return s.chunks.off }

func (s *TextReader) next(context.Context) (Chunk, error) {
	data, base, err := s.chunks.chunk()
	c, atEOF := Chunk{Text: s, Data: data, Base: base}, errors.Is(err, io.EOF)
	if err == nil {
		err = s.inspectEnd(&c)
	}
	if err != nil && !atEOF {
		return Chunk{}, err
	}
	if s.chunks.isDrained() {
		s.lateNotes.AddDoubt(s.footer.totals)
	}
	if err := s.in.checkDoubts(s.lateNotes.Doubts()); err != nil {
		return Chunk{}, err
	}
	if !atEOF && s.line > 0 {
		c.cursor = lineCursor{line: s.line, inFile: *s.text.Lines}
		s.line += countLines(*data)
	}
	if !atEOF {
		return c, nil
	}
	if err := s.rd.Verify(); err != nil {
		return Chunk{}, err
	}
	if s.span != nil {
		s.span.End = s.chunks.off - s.chunks.base
	}
	return Chunk{}, io.EOF
}

// verify does nothing, because next has read all bytes, and has verified them.
func (*TextReader) verify() error { return nil }

func (s *TextReader) close() error {
	if s.rd == nil {
		return nil
	}
	if s.text == nil {
		return s.rd.Close()
	}
	return errors.Join(s.text.Close(), s.rd.Close())
}

// NewDecoder returns a decoder for the text's chunks. Each worker needs its own.
func (s *TextReader) NewDecoder() *records.Decoder { return s.description.decoder() }

// Verbatim returns the matcher for the records that InputConfig.CopyTo accepts as they are. It returns nil if every
// record must be decoded.
func (s *TextReader) Verbatim() VerbatimMatcher { return s.description.verbatim }
