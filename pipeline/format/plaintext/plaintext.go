// Package plaintext normalises the bytes of a file to plain text, regardless of the program that saved it. The
// result is decompressed, is UTF-8 without a byte order mark, and has a line feed at the end of each line.
// Properties that are visible in the file, such as a byte order mark or the gzip magic, are detected automatically.
// Other properties, such as a code page, must be set on the source.
//
// Offsets refer to the decompressed and decoded text.
package plaintext

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/text/transform"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
)

// Text reads the normalised text of a file.
type Text struct {
	io.Reader
	// Base is the file offset of the first byte of the text.
	Base int64
	// Notes describes anything unusual that was found in the file.
	Notes []string
	// Unchanged is true if the text is byte-for-byte identical to the file.
	Unchanged bool
	// Lines gives the lines their numbers in the file. It grows while the text is read. A converter finds it nil, and sets
	// it if it knows the numbers. InputLines is that of the converter's input.
	Lines, InputLines *LineMap

	// Unpacked is true if an Extra decompresses the file.
	Unpacked bool
	// Element is the name of the row elements of an XML document.
	Element string
	// SourceColumns holds the columns of the source that reads the text. It is nil during inference.
	SourceColumns []plan.Field
	// LateNotes collects the notes that arise after Open has returned.
	LateNotes format.LateNotes
	// Findings are updated while the text is read, so only the reading goroutine may access them.
	Findings

	live    bool
	closers []func() error
}

// Findings holds what a converter knows about the columns but cannot express in the converted text.
type Findings struct {
	// RevisedHeader is true if the detected header differs from the header that would be used if
	// plan.TableOptions.SimpleHeader were set.
	RevisedHeader bool
	// Durations lists the columns that have cells formatted as elapsed time.
	Durations []string
	// RepeatedLabels lists the columns that had a label in a skipped repetition of the header.
	RepeatedLabels []string
	// OtherSheets lists the sheets of a workbook that are not read, unless the source has selected its sheet.
	OtherSheets []string
	// RowText says for each column of an XML document whether all its values are the own text of rows.
	RowText map[string]bool
	// Shapes returns the shapes seen so far in the rows of an XML document. It is nil for other formats.
	Shapes func() *plan.XMLShapes
	// UsedShapes holds the shapes that are used to convert the rows.
	UsedShapes *plan.XMLShapes
}

// NameOtherSheets returns OtherSheets as the suffix of a message, or "" if there are none.
func (f *Findings) NameOtherSheets() string {
	if len(f.OtherSheets) == 0 {
		return ""
	}
	return "; the other sheets are " + format.Quote(f.OtherSheets)
}

// Close releases the decompressors. It does not close the file.
func (t *Text) Close() error {
	var err error
	for _, release := range t.closers {
		err = errors.Join(err, release())
	}
	t.closers = nil
	return err
}

// OnClose registers a function for Close to call.
func (t *Text) OnClose(release func() error) { t.closers = append(t.closers, release) }

// Note formats a message and appends it to Notes.
func (t *Text) Note(format string, args ...any) {
	t.Notes = append(t.Notes, fmt.Sprintf(format, args...))
}

// headSize is the number of bytes that are inspected at the start of a file.
const headSize = 16 << 10

// Open returns the normalised text of the file that r reads. opts holds the source's options. If r has ReadAt and
// Size methods, an archive is read in place instead of being copied.
func Open(r io.Reader, opts *plan.ReadOptions) (*Text, error) { return openText(&Text{}, r, opts) }

// OpenFor is like Open, for a source whose columns are known.
func OpenFor(r io.Reader, opts *plan.ReadOptions, wanted []plan.Field) (*Text, error) {
	return openText(&Text{SourceColumns: wanted}, r, opts)
}

// OpenLive is like Open, for input that arrives line by line. It waits only for the first line.
func OpenLive(r io.Reader, opts *plan.ReadOptions) (*Text, error) {
	return openText(&Text{live: true}, r, opts)
}

func openText(t *Text, r io.Reader, opts *plan.ReadOptions) (*Text, error) {
	in := bufio.NewReaderSize(r, headSize)
	file := File{Reader: in, RandomAccess: readerAt(r)}
	t.Lines = &LineMap{}
	var err error
	if opts.SourceFormat != "xlsx" { // a workbook is not text until it is converted
		if err = t.open(in, file, opts); err == nil && opts.Crops() {
			err = t.crop(&opts.TableOptions)
		}
		file = File{Reader: t.Reader}
	}
	if err == nil && opts.SourceFormat != "" {
		t.Base, t.Unchanged = 0, false
		t.Lines, t.InputLines = nil, t.Lines
		t.Reader, err = t.applyExtra("format", opts.SourceFormat, file, opts)
	}
	if err != nil {
		return nil, errors.Join(err, t.Close())
	}
	return t, nil
}

// readerAt returns a random-access view of r, or nil if r does not support random access.
func readerAt(r io.Reader) *io.SectionReader {
	if f, ok := r.(interface {
		io.ReaderAt
		Size() int64
	}); ok {
		return io.NewSectionReader(f, 0, f.Size())
	}
	return nil
}

// open decompresses and decodes the file. raw reads the file's bytes.
func (t *Text) open(raw *bufio.Reader, file File, opts *plan.ReadOptions) error {
	in := raw
	head, err := t.peek(in)
	if err != nil {
		return err
	}
	unpacked, err := t.decompress(raw, file, CompressionOf(head), opts)
	if err != nil {
		return err
	}
	if unpacked != nil {
		in = bufio.NewReaderSize(decompressedReader{unpacked}, headSize)
		if head, err = t.peek(in); err != nil {
			return err
		}
		if CompressionOf(head) != "" {
			return errs.E(errs.Invalid, "read source", "the file is compressed twice").WithHint("decompress it once")
		}
	}
	encoding := opts.Encoding
	if opts.SourceFormat == "xml" {
		encoding = cmp.Or(encoding, declaredEncoding(head))
	} else if err := checkIsText(head, in != raw); err != nil {
		return err
	}
	if in, err = t.decode(in, head, encoding); err != nil {
		return err
	}
	if head, err = t.peek(in); err != nil {
		return err
	}
	t.Reader, t.Unchanged = in, raw == in
	if endsInCR(head) {
		t.Unchanged = false
		t.Reader = transform.NewReader(in, crToLF{})
		t.Note("lines end with CR")
	}
	return nil
}

// peek returns the first bytes of in without consuming them.
func (t *Text) peek(in *bufio.Reader) (head []byte, err error) {
	if !t.live {
		head, err = in.Peek(headSize)
	}
	for err == nil && len(head) < headSize && (len(head) < in.Buffered() || bytes.IndexByte(head, '\n') < 0) {
		head, err = in.Peek(min(max(in.Buffered(), len(head)+1), headSize))
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, readError(err)
	}
	return head, nil
}

func readError(err error) error {
	if _, ok := errors.AsType[*errs.Error](err); ok {
		return err
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return errs.E(errs.Corrupt, "read source", "the compressed file ends unexpectedly: %w", err).
			WithHint("the file is truncated; copy it again")
	}
	return errs.E(errs.Unavailable, "read source", "%w", err)
}

// decompressedReader wraps the errors of a decompressor, so that a truncated file is reported as such.
type decompressedReader struct{ r io.Reader }

// Read implements io.Reader.
func (p decompressedReader) Read(b []byte) (int, error) {
	n, err := p.r.Read(b)
	if err != nil && err != io.EOF {
		err = readError(err)
	}
	return n, err
}

// decompress returns the decompressed content of a file. detected is the compression format that was detected from
// the file's first bytes. decompress returns nil if the file is not compressed.
func (t *Text) decompress(in *bufio.Reader, file File, detected string, opts *plan.ReadOptions) (io.Reader, error) {
	switch specified := opts.Compression; {
	case specified == "none" || specified == "" && detected == "":
		return nil, nil
	case specified != "" && specified != detected:
		return nil, errs.E(errs.Invalid, "read source", "the file is not compressed with %s, which compression= specifies", specified).
			WithHint("remove compression=; the compression is detected from the content")
	case detected == "gzip":
		z, err := newGzipReader(in)
		if err != nil {
			return nil, readError(err)
		}
		t.Note("decompressed from gzip") // z is never closed, because its Close would only return the last read error again
		return z, nil
	case detected == "zstd":
		// One goroutine is enough, because decompression runs in parallel with the workers that parse.
		z, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(64<<20))
		if err != nil {
			return nil, readError(err)
		}
		t.OnClose(func() error { z.Close(); return nil })
		t.Note("decompressed from zstd")
		return z, nil
	}
	t.Unpacked = true
	return t.applyExtra("compression", detected, file, opts)
}

// tarMagicOffset is the offset of the magic in a tar archive (POSIX.1-2001, ustar).
const tarMagicOffset = 257

// nonTextFormats lists, by magic, the file types that users commonly mistake for text data.
var nonTextFormats = []struct{ magic, description, hint string }{
	{"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1", "a legacy or password-protected Excel workbook", "save it as .xlsx, without a password"},
	{"SQLite format 3\x00", "an SQLite database", "export the table as CSV"},
	{"%PDF-", "a PDF document", "export the table as CSV"},
	{"<!DOCTYPE", "a web page", "open the page; it may explain why the data was not sent"},
	{"<!doctype", "a web page", "open the page; it may explain why the data was not sent"},
	{"<html", "a web page", "open the page; it may explain why the data was not sent"},
	{"<?xml", "an XML document", "if it contains the rows, set format=xml on @source"},
}

// schemaFormats lists the typed binary formats, which are normally detected when the pipeline is compiled. If such a
// file first appears at run time, the source was already compiled to read text, so checkIsText rejects the file.
var schemaFormats = []struct{ magic, description, format string }{
	{"PAR1\x15", "a Parquet file", "parquet"},
	{"ARROW1\x00\x00", "an Arrow file", "arrow"},
	{"\xff\xff\xff\xff", "an Arrow stream", "arrows"},
	{"Obj\x01", "an Avro file", "avro"},
}

// checkIsText returns an error if head is the start of a known non-text format. compressed is true if the file was
// inside a compressed file.
func checkIsText(head []byte, compressed bool) error {
	for _, f := range schemaFormats {
		if bytes.HasPrefix(head, []byte(f.magic)) {
			e := errs.E(errs.Invalid, "read source", "the file is %s, but the source reads text", f.description)
			if compressed {
				return e.WithHint("extract the file first; this format has its own compression")
			}
			return e.WithHint("set format=%s on @source", f.format)
		}
	}
	if len(head) > tarMagicOffset && bytes.HasPrefix(head[tarMagicOffset:], []byte("ustar")) {
		return errs.E(errs.Invalid, "read source", "the file is a tar archive").WithHint("extract the archive, and read its files with a * pattern")
	}
	head = bytes.TrimPrefix(head, []byte("\xef\xbb\xbf"))
	for _, o := range nonTextFormats {
		if bytes.HasPrefix(head, []byte(o.magic)) {
			return errs.E(errs.Invalid, "read source", "the file is %s", o.description).WithHint("%s", o.hint)
		}
	}
	return nil
}

// endsInCR reports whether lines end with a lone CR, as old Mac programs write them. A line break inside a quoted
// cell may still be a line feed.
func endsInCR(head []byte) bool {
	quoted, found := false, false
	for i, c := range head {
		switch {
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '\n':
			return false
		case c == '\r' && i+1 < len(head):
			found = true
		case c == '\r':
			found = found || bytes.IndexByte(head, '\n') < 0
		}
	}
	return found
}

// crToLF replaces each CR with LF.
type crToLF struct{ transform.NopResetter }

// Transform implements transform.Transformer.
func (crToLF) Transform(dst, src []byte, _ bool) (nDst, nSrc int, err error) {
	n := copy(dst, src)
	for i, c := range dst[:n] {
		if c == '\r' {
			dst[i] = '\n'
		}
	}
	if n < len(src) {
		err = transform.ErrShortDst
	}
	return n, n, err
}
