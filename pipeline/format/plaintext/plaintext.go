// Package plaintext turns the bytes of a file into plain text, whatever program saved it:
// decompressed, in UTF-8 without a byte-order mark, and with a line feed at the end of each
// line. What a file marks (a byte-order mark, the first bytes of gzip) is found out; what it
// does not mark (a code page) the source has to name.
//
// Places in the text are those in the decompressed, decoded file.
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

// Text is the text of a file.
type Text struct {
	io.Reader
	// Base is the offset of the first byte of the text in the file.
	Base int64
	// Notes say what was found that differs from the plain case.
	Notes []string
	// Same is true where the text is the file's, byte by byte.
	Same bool

	// Unpacked is true where an Extra decompresses the file.
	Unpacked bool
	// Element is the name of the elements that are the rows of an XML document.
	Element string
	// Wanted are the columns of the source that reads the text; nil while they are inferred.
	Wanted []plan.Field
	// Later has the notes about what was found after Open returned.
	Later format.Later
	// Findings grow while the text is read. Only the goroutine that reads may use them.
	Findings

	live    bool
	closers []func() error
}

// Findings are what a converted format knows about its columns that the converted text does not show.
type Findings struct {
	// NeedsVersion4 is as in plan.TableOptions.
	NeedsVersion4 bool
	// RevisedHeader is true where plan.TableOptions.SimpleHeader would give other columns.
	RevisedHeader bool
	// Durations names the columns with cells that are formatted as elapsed time.
	Durations []string
	// Shapes returns those that the rows of an XML document have had so far; nil for other formats.
	Shapes func() *plan.XMLShapes
	// UsedShapes are those by which the rows are converted.
	UsedShapes *plan.XMLShapes
}

// Close releases what decompresses the file. It does not close the file.
func (t *Text) Close() error {
	var err error
	for _, release := range t.closers {
		err = errors.Join(err, release())
	}
	t.closers = nil
	return err
}

// OnClose has Close call a function.
func (t *Text) OnClose(release func() error) { t.closers = append(t.closers, release) }

// Note adds one of the Notes.
func (t *Text) Note(format string, args ...any) {
	t.Notes = append(t.Notes, fmt.Sprintf(format, args...))
}

// headSize is how much of a file is looked at.
const headSize = 16 << 10

// Open returns the text of the file that r reads. How says what the source says of it. If r has the methods ReadAt and
// Size, an archive is read in place.
func Open(r io.Reader, how *plan.Reading) (*Text, error) { return begin(&Text{}, r, how) }

// OpenFor is Open for a source whose columns are known.
func OpenFor(r io.Reader, how *plan.Reading, wanted []plan.Field) (*Text, error) {
	return begin(&Text{Wanted: wanted}, r, how)
}

// OpenLive is Open for a text that comes line by line. It waits only for the first line.
func OpenLive(r io.Reader, how *plan.Reading) (*Text, error) { return begin(&Text{live: true}, r, how) }

func begin(t *Text, r io.Reader, how *plan.Reading) (*Text, error) {
	in := bufio.NewReaderSize(r, headSize)
	file := File{Reader: in, At: readerAt(r)}
	var err error
	if how.Form != "xlsx" { // which is no text before it is converted
		if err = t.open(in, file, how); err == nil && how.Crops() {
			err = t.crop(&how.TableOptions)
		}
		file = File{Reader: t.Reader}
	}
	if err == nil && how.Form != "" {
		t.Base, t.Same = 0, false
		t.Reader, err = t.extra("format", how.Form, file, how)
	}
	if err != nil {
		return nil, errors.Join(err, t.Close())
	}
	return t, nil
}

// readerAt returns nil unless r can be read at any place.
func readerAt(r io.Reader) *io.SectionReader {
	if f, ok := r.(interface {
		io.ReaderAt
		Size() int64
	}); ok {
		return io.NewSectionReader(f, 0, f.Size())
	}
	return nil
}

// open decompresses and decodes the file, which plain reads.
func (t *Text) open(plain *bufio.Reader, file File, how *plan.Reading) error {
	in := plain
	head, err := t.peek(in)
	if err != nil {
		return err
	}
	unpacked, err := t.decompress(plain, file, PackingOf(head), how)
	if err != nil {
		return err
	}
	if unpacked != nil {
		in = bufio.NewReaderSize(packed{unpacked}, headSize)
		if head, err = t.peek(in); err != nil {
			return err
		}
		if PackingOf(head) != "" {
			return errs.E(errs.Invalid, "read source", "the file is compressed twice").WithHint("decompress it once")
		}
	}
	encoding := how.Encoding
	if how.Form == "xml" {
		encoding = cmp.Or(encoding, declared(head))
	} else if err := refuse(head, in != plain); err != nil {
		return err
	}
	if in, err = t.decode(in, head, encoding); err != nil {
		return err
	}
	if head, err = t.peek(in); err != nil {
		return err
	}
	t.Reader, t.Same = in, plain == in
	if endsInCR(head) {
		t.Same = false
		t.Reader = transform.NewReader(in, crToLF{})
		t.Note("lines end in CR")
	}
	return nil
}

// peek returns the beginning of what in reads, without reading it.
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
		return errs.E(errs.Corrupt, "read source", "the compressed file ends in the middle: %w", err).
			WithHint("copy the file again: it was cut off")
	}
	return errs.E(errs.Unavailable, "read source", "%w", err)
}

// packed says of a compressed file that ends in the middle that it does.
type packed struct{ r io.Reader }

// Read implements io.Reader.
func (p packed) Read(b []byte) (int, error) {
	n, err := p.r.Read(b)
	if err != nil && err != io.EOF {
		err = readError(err)
	}
	return n, err
}

// decompress returns the content of a file that is compressed as found says, nil for a plain one.
func (t *Text) decompress(in *bufio.Reader, file File, found string, how *plan.Reading) (io.Reader, error) {
	switch said := how.Compression; {
	case said == "none" || said == "" && found == "":
		return nil, nil
	case said != "" && said != found:
		return nil, errs.E(errs.Invalid, "read source", "the file is not compressed with %s, as compression= says", said).
			WithHint("remove compression=: it is recognised by the content")
	case found == "gzip":
		z, err := newMembers(in)
		if err != nil {
			return nil, readError(err)
		}
		t.Note("decompressed from gzip") // Its Close would only repeat the error of a read.
		return z, nil
	case found == "zstd":
		// One goroutine: the workers parse while it decompresses.
		z, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(64<<20))
		if err != nil {
			return nil, readError(err)
		}
		t.OnClose(func() error { z.Close(); return nil })
		t.Note("decompressed from zstd")
		return z, nil
	}
	t.Unpacked = true
	return t.extra("compression", found, file, how)
}

// tarMagicAt is where a tar archive says what it is (POSIX.1-2001, ustar).
const tarMagicAt = 257

// others are files that people take for text, by their first bytes.
var others = []struct{ magic, what, hint string }{
	{"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1", "an Excel workbook of the old form, or one with a password", "save it as .xlsx, without a password"},
	{"SQLite format 3\x00", "an SQLite database", "export the table as CSV"},
	{"%PDF-", "a PDF document", "export the table as CSV"},
	{"<!DOCTYPE", "a web page", "look at it: it may say why the data was not sent"},
	{"<!doctype", "a web page", "look at it: it may say why the data was not sent"},
	{"<html", "a web page", "look at it: it may say why the data was not sent"},
	{"<?xml", "an XML document", "if it has the rows, say format=xml on @source"},
}

// typed are files whose format a source finds out itself, unless it is first given one when it runs.
var typed = []struct{ magic, what, format string }{
	{"PAR1\x15", "a Parquet file", "parquet"},
	{"ARROW1\x00\x00", "an Arrow file", "arrow"},
	{"\xff\xff\xff\xff", "an Arrow stream", "arrows"},
	{"Obj\x01", "an Avro file", "avro"},
}

// refuse returns the error of a file that is no text. packed says that it stood in a compressed one.
func refuse(head []byte, packed bool) error {
	for _, f := range typed {
		if bytes.HasPrefix(head, []byte(f.magic)) {
			e := errs.E(errs.Invalid, "read source", "the file is %s, and the source reads text", f.what)
			if packed {
				return e.WithHint("unpack it: such files are compressed inside")
			}
			return e.WithHint("say format=%s on @source", f.format)
		}
	}
	if len(head) > tarMagicAt && bytes.HasPrefix(head[tarMagicAt:], []byte("ustar")) {
		return errs.E(errs.Invalid, "read source", "the file is a tar archive").WithHint("unpack it, and read its files by a name with *")
	}
	head = bytes.TrimPrefix(head, []byte("\xef\xbb\xbf"))
	for _, o := range others {
		if bytes.HasPrefix(head, []byte(o.magic)) {
			return errs.E(errs.Invalid, "read source", "the file is %s", o.what).WithHint("%s", o.hint)
		}
	}
	return nil
}

// endsInCR reports whether lines end with CR alone, as old Mac programs write them. A line break
// within a quoted cell may still be a line feed.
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

// crToLF ends lines with LF where a file ends them with CR.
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
