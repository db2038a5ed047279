package engine

import (
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// A sink's file can be more than its records one after the other: an array of JSON, or compressed.

// packer is what a file's records go through.
type packer struct {
	io.Writer
	ends []func() error // from the outer format to the inner one
}

func (p *packer) Close() error {
	for _, end := range p.ends {
		if err := end(); err != nil {
			return err
		}
	}
	return nil
}

// pack begins the file of a sink. It returns nil where records go into the file as they are.
func pack(b *plan.Block, enc encoder, w io.Writer) (io.WriteCloser, error) {
	p := &packer{Writer: w}
	add := func(w io.WriteCloser) {
		p.Writer = w
		p.ends = append([]func() error{w.Close}, p.ends...)
	}
	_, many := enc.(*manyFiles) // which compresses each file
	if c := b.How().Compression; c != "" && !many {
		packed, err := Compress(c, w)
		if err != nil {
			return nil, err
		}
		add(packed)
	}
	inner, err := enc.pack(p.Writer)
	if err != nil {
		return nil, err
	}
	if inner != nil {
		add(inner)
	}
	if len(p.ends) == 0 {
		return nil, nil
	}
	return p, nil
}

// Compress makes what compresses a file. The same input gives the same bytes.
func Compress(how string, w io.Writer) (io.WriteCloser, error) {
	const op = "compress output"
	switch how {
	case "gzip":
		return gzip.NewWriter(w), nil
	case "zstd":
		z, err := zstd.NewWriter(w, zstd.WithEncoderConcurrency(1)) // more would write other bytes
		if err != nil {
			return nil, errs.E(errs.Internal, op, "%w", err)
		}
		return z, nil
	}
	return nil, errs.E(errs.Unimplemented, op, "this program has no compression %q", how)
}

// Separator is what stands between the fields of a sink's CSV file.
func Separator(b *plan.Block) byte {
	if d := b.How().Delimiter; d != "" {
		return d[0]
	}
	return ','
}
