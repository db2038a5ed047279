package files

import (
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/runink/runink/internal/errs"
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

// Compressor is a writer that compresses its input. Reset starts a new stream.
type Compressor interface {
	io.WriteCloser
	Reset(w io.Writer)
}

// Compress returns a Compressor that writes to w. The same input always produces the same bytes.
func Compress(codec string, w io.Writer) (Compressor, error) {
	const op = "compress output"
	switch codec {
	case "gzip":
		return gzip.NewWriter(w), nil
	case "zstd":
		z, err := zstd.NewWriter(w, zstd.WithEncoderConcurrency(1)) // higher concurrency would change the output bytes
		if err != nil {
			return nil, errs.E(errs.Internal, op, "%w", err)
		}
		return z, nil
	}
	return nil, errs.E(errs.Unimplemented, op, "this binary does not support compression %q", codec)
}

// Separator returns the field separator of a sink's CSV file.
func Separator(b *plan.Block) byte {
	if d := b.FileOptions().Delimiter; d != "" {
		return d[0]
	}
	return ','
}
