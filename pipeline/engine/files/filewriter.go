package files

import (
	"io"

	"github.com/runink/runink/internal/plan"
)

// A sink's file is not always a plain sequence of records: it may be a JSON array, or compressed.

// writerChain is the chain of writers that a file's records pass through.
type writerChain struct {
	io.Writer
	closers []func() error // Close functions, in the order in which the data passes through the writers
}

func (p *writerChain) Close() error {
	for _, closeWriter := range p.closers {
		if err := closeWriter(); err != nil {
			return err
		}
	}
	return nil
}

// newFileWriter returns the writer that turns a sink's encoded records into its file. It returns nil if the records
// are written as they are.
func newFileWriter(b *plan.Block, enc Encoder, w io.Writer) (io.WriteCloser, error) {
	if len(b.Files) > 0 { // The encoder compresses each file separately.
		return enc.fileWriter(w)
	}
	p, err := newContentWriter(b, enc, w)
	if err != nil || len(p.(*writerChain).closers) == 0 {
		return nil, err
	}
	return p, nil
}

// newContentWriter returns the writer that turns encoded records into the content of one file.
func newContentWriter(b *plan.Block, enc Encoder, w io.Writer) (io.WriteCloser, error) {
	p := &writerChain{Writer: w}
	add := func(w io.WriteCloser) {
		p.Writer = w
		p.closers = append([]func() error{w.Close}, p.closers...)
	}
	if c := b.FileOptions().Compression; c != "" {
		compressor, err := Compress(c, w)
		if err != nil {
			return nil, err
		}
		add(compressor)
	}
	inner, err := enc.fileWriter(p.Writer)
	if err != nil {
		return nil, err
	}
	if inner != nil {
		add(inner)
	}
	return p, nil
}

// Separator returns the field separator of a sink's CSV file.
func Separator(b *plan.Block) byte {
	if d := b.FileOptions().Delimiter; d != "" {
		return d[0]
	}
	return ','
}
