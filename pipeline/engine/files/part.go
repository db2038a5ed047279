package files

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"hash"
	"io"
	"os"

	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/internal/plan"
)

// Part describes one finished output.
type Part struct {
	Block  string
	Rows   int64
	Bytes  int64
	Header int64  // size of the format's header at the start of the part, in bytes
	Digest string // "sha256:…"
	// StagedBytes is the size of the files that the part lists, if it is the manifest of a staged sink.
	StagedBytes int64
	// IsHeld is true if a PartStore has the content.
	IsHeld bool `json:",omitempty"`
}

// PartFile is a file that holds one part of a sink's output.
type PartFile struct {
	File       *os.File
	Rows, Size int64
	Header     int64 // size of the header at the start of every part, in bytes
	// IsManifest is true if the file lists what has been staged, instead of holding rows.
	IsManifest bool
}

// PartWriter writes records to a part of a sink or dlq.
type PartWriter struct {
	name       string
	w          io.Writer
	enc        Encoder        // nil for a dlq
	fileWriter io.WriteCloser // converts enc's output and writes it to w; nil for plain text
	sum        hash.Hash      // nil if the part needs no digest
	rows       int64
	bytes      int64
	header     int64

	stagedBytes int64 // see Part.StagedBytes

	interrupted func() error // set by EndContext
}

// NewPartWriter starts a part of output b by writing its header to w. enc is nil for a dlq. If noDigest is set,
// Part.Digest stays empty.
func NewPartWriter(b *plan.Block, w io.Writer, enc Encoder, noDigest bool) (*PartWriter, error) {
	x := &PartWriter{name: b.Name, w: w, enc: enc}
	if !noDigest {
		x.sum = sha256.New()
	}
	if enc == nil {
		return x, nil
	}
	var err error
	if x.fileWriter, err = newFileWriter(b, enc, writerFunc(x.write)); err != nil {
		return nil, err
	}
	if x.fileWriter != nil {
		_, err = x.fileWriter.Write(enc.header())
		return x, err
	}
	err = x.write(enc.header())
	x.header = x.bytes
	return x, err
}

// writerFunc adapts a function to io.Writer.
type writerFunc func(p []byte) error

// Write implements io.Writer.
func (f writerFunc) Write(p []byte) (int, error) {
	if err := f(p); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Encoder returns the encoder whose output Append accepts.
func (x *PartWriter) Encoder() Encoder { return x.enc }

// Append adds the given number of encoded records to the part.
func (x *PartWriter) Append(records []byte, rows int64) error {
	x.rows += rows
	if x.fileWriter != nil {
		if _, err := x.fileWriter.Write(records); err != nil {
			return err
		}
	} else if err := x.write(records); err != nil {
		return err
	}
	return fault.Hit("slice.sink.written")
}

// End finishes the file. Further calls do nothing.
func (x *PartWriter) End() error {
	if x.fileWriter == nil {
		return nil
	}
	w := x.fileWriter
	x.fileWriter = nil
	return w.Close()
}

// EndContext is like End, but stops early if ctx is done. A sink with many files does most of its work at the end.
func (x *PartWriter) EndContext(ctx context.Context) error {
	x.interrupted = func() error { return context.Cause(ctx) }
	return x.End()
}

// Discard releases a part that will not be published. It does nothing after End.
func (x *PartWriter) Discard() {
	if w, ok := x.fileWriter.(interface{ discard() }); ok {
		w.discard()
		x.fileWriter = nil
	}
	_ = x.End() // waits for the encoder to finish
}

// Sync flushes the part to disk if its file will be published, so that the sink's own sync has little left to do.
func (x *PartWriter) Sync() error {
	if file, ok := x.w.(*writebackFile); ok {
		if err := file.Sync(); err != nil {
			return WrapError("write "+x.name, err)
		}
	}
	return nil
}

func (x *PartWriter) write(p []byte) error {
	if len(p) == 0 {
		return nil
	}
	if x.interrupted != nil {
		if err := x.interrupted(); err != nil {
			return err
		}
	}
	if x.sum != nil {
		x.sum.Write(p)
	}
	n, err := x.w.Write(p)
	x.bytes += int64(n)
	if err != nil {
		return WrapError("write "+x.name, err)
	}
	return nil
}

// Part describes the data written so far.
func (x *PartWriter) Part() Part {
	p := Part{Block: x.name, Rows: x.rows, Bytes: x.bytes, Header: x.header, StagedBytes: x.stagedBytes}
	if x.sum != nil {
		p.Digest = "sha256:" + hex.EncodeToString(x.sum.Sum(nil))
	}
	return p
}
