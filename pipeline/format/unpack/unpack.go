// Package unpack reads files that are compressed with bzip2 or xz, and ZIP archives.
//
// A file that is cut off or damaged gives an error and never a shorter text. So does one that unpacks without end.
package unpack

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"errors"
	"io"

	"github.com/ulikunitz/xz"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/plaintext"
)

const op = "read source"

// Bzip2 is a plaintext.Extra.
func Bzip2(t *plaintext.Text, in plaintext.File, how *plan.Reading) (io.Reader, error) {
	t.Note("decompressed from bzip2")
	packed := &counted{r: in}
	return &watched{r: bzip2.NewReader(packed), packed: packed, what: "bzip2", free: freeOf(how)}, nil
}

// XZ is a plaintext.Extra.
func XZ(t *plaintext.Text, in plaintext.File, how *plan.Reading) (io.Reader, error) {
	t.Note("decompressed from xz")
	packed := &counted{r: in}
	return &watched{r: NewXZ(packed), packed: packed, what: "xz", free: freeOf(how)}, nil
}

// A file may unpack to freeSize bytes, and beyond that to maxRatio times its size. Tables of real data stay below a hundred times.
const (
	freeSize = 1 << 30
	maxRatio = 500
)

// freeOf is freeSize, or no limit for a source that names its compression.
func freeOf(how *plan.Reading) int64 {
	if how.Compression != "" {
		return 1<<63 - 1
	}
	return freeSize
}

func endless(what string, packed, plain int64) *errs.Error {
	return errs.E(errs.Exhausted, op, "%d bytes of %s unpack to %d MiB or more, which is over %d times as much", packed, what, plain>>20, maxRatio)
}

const trustHint = "if the file is meant to be so, say compression=%s on @source"

// counted knows how much was read.
type counted struct {
	r io.Reader
	n int64
}

// Read implements io.Reader.
func (c *counted) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += int64(n)
	return n, err
}

// watched gives the errors of a decompressor their place, and ends one that has no end.
type watched struct {
	r      io.Reader
	packed *counted // nil where the sizes were checked before
	what   string
	n      int64
	free   int64
}

// Read implements io.Reader.
func (w *watched) Read(p []byte) (int, error) {
	n, err := w.r.Read(p)
	w.n += int64(n)
	_, said := errors.AsType[*errs.Error](err)
	switch {
	case w.packed != nil && w.n > w.free && w.n/maxRatio > w.packed.n:
		return n, endless(w.what, w.packed.n, w.n).WithHint(trustHint, w.what)
	case err == nil || err == io.EOF || said:
		return n, err
	case errors.Is(err, io.ErrUnexpectedEOF):
		return n, errs.E(errs.Corrupt, op, "the %s data ends in the middle, after %d unpacked bytes", w.what, w.n).WithHint("copy the file again: it was cut off")
	}
	return n, errs.E(errs.Corrupt, op, "the %s data cannot be read after %d unpacked bytes: %w", w.what, w.n, err).WithHint("copy the file again: it is damaged")
}

// NewXZ decompresses xz streams.
func NewXZ(r io.Reader) io.Reader { return &xzReader{in: footer{r: r}} }

// xzReader demands the footer of a stream. The library takes the end of its input for the end of the stream where a block could begin.
type xzReader struct {
	in footer
	z  *xz.Reader
}

// Read implements io.Reader.
func (x *xzReader) Read(p []byte) (n int, err error) {
	if x.z == nil {
		x.z, err = xz.NewReader(bufio.NewReaderSize(&x.in, 32<<10))
	}
	if err == nil {
		n, err = x.z.Read(p)
	}
	if err == io.EOF && !bytes.HasSuffix(x.in.last, []byte("YZ")) {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

// footer keeps the last two bytes that are no padding.
type footer struct {
	r    io.Reader
	last []byte
}

// Read implements io.Reader.
func (f *footer) Read(p []byte) (int, error) {
	n, err := f.r.Read(p)
	b := bytes.TrimRight(p[:n], "\x00")
	f.last = append(f.last[max(len(f.last)-2, 0):], b[max(len(b)-2, 0):]...)
	return n, err
}
