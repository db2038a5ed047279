package infer

import (
	"bytes"
	"errors"
	"io"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
)

// maxSampleSize leaves room for a header and a first record of the largest size.
const maxSampleSize = format.MaxRecord + 1<<20

// sampleText calls infer with the first size bytes of a text, and with more for as long as it returns format.ErrShort.
// isTruncated is true if r ends before the text does. isLargest tells infer that it cannot get more.
func sampleText(r io.Reader, size int, isTruncated bool, infer func(head format.Head, isLargest bool) (*Table, error)) (*Table, error) {
	// Unlike Grow, make does not touch new pages, of which a small file needs few.
	text := bytes.NewBuffer(make([]byte, 0, size+1+bytes.MinRead))
	for ; ; size = min(4*size, maxSampleSize) {
		if _, err := text.ReadFrom(io.LimitReader(r, int64(size+1-text.Len()))); err != nil {
			return nil, err
		}
		head := format.Head{Data: text.Bytes()[:min(text.Len(), size)], Complete: text.Len() <= size && !isTruncated}
		t, err := infer(head, size == maxSampleSize || text.Len() <= size)
		switch {
		case head.Complete || !errors.Is(err, format.ErrShort):
			return t, err
		case text.Len() <= size:
			return nil, errs.E(errs.Invalid, "read the rows", "the first record is longer than the %d MiB that are sampled from this source", SampleSize>>20).
				WithHint("give the source a contract")
		case size == maxSampleSize:
			return nil, errs.E(errs.Invalid, "read the rows", "the first record is longer than %d bytes", format.MaxRecord).
				WithHint("records are separated by line breaks; check that the file has the format that its name suggests")
		}
	}
}
