package files

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"sync"

	"github.com/klauspost/compress/flate"
	"github.com/klauspost/compress/zstd"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/parallel"
)

// Compressor is a writer that compresses its input. Reset starts a new stream.
type Compressor interface {
	io.WriteCloser
	Reset(w io.Writer)
}

// Compress returns a Compressor that uses all cores, and that writes to w only during its own calls. The result is a
// single gzip member or zstd frame, because some readers stop after the first. The same input always produces the same
// bytes.
func Compress(codec string, w io.Writer) (Compressor, error) {
	const op = "compress output"
	switch codec {
	case "gzip":
		return &gzipWriter{w: w}, nil
	case "zstd":
		z := &zstdWriter{w: w}
		var err error
		// With a concurrency of 1, the library would produce other bytes. Each job has four times the window's size.
		z.encoder, err = zstd.NewWriter(&z.output, zstd.WithConcurrentBlocks(true), zstd.WithEncoderConcurrency(max(parallel.Workers(), 2)), zstd.WithWindowSize(1<<20))
		if err != nil {
			return nil, errs.E(errs.Internal, op, "%w", err)
		}
		return z, nil
	}
	return nil, errs.E(errs.Unimplemented, op, "this binary does not support compression %q", codec)
}

// zstdWriter passes on the output of an encoder, which writes from its own goroutines.
type zstdWriter struct {
	w       io.Writer
	encoder *zstd.Encoder
	output  lockedBuffer
}

// Write implements io.Writer.
func (z *zstdWriter) Write(p []byte) (int, error) {
	n, err := z.encoder.Write(p)
	return n, errors.Join(err, z.output.moveTo(z.w))
}

// Close implements io.Closer.
func (z *zstdWriter) Close() error { return errors.Join(z.encoder.Close(), z.output.moveTo(z.w)) }

// Reset implements Compressor.
func (z *zstdWriter) Reset(w io.Writer) {
	z.encoder.Reset(&z.output)
	z.w = w
	z.output.buf.Reset()
}

type lockedBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

// Write implements io.Writer.
func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *lockedBuffer) moveTo(w io.Writer) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, err := b.buf.WriteTo(w)
	return err
}

const (
	gzipBlockSize = 1 << 20
	// deflateWindow is how far back a deflate stream can refer.
	deflateWindow = 32 << 10
	// gzipHeader names deflate, and has no flags, time or operating system.
	gzipHeader = "\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\xff"
)

// gzipWriter compresses blocks concurrently, as pigz does. Each block has the end of the previous one as its dictionary,
// and ends at a byte boundary, so together they are one deflate stream.
type gzipWriter struct {
	w           io.Writer
	filling     *gzipBlock
	compressing []*gzipBlock // oldest first
	crc, size   uint32
}

type gzipBlock struct {
	input    []byte // begins with the dictionary
	dictSize int
	output   bytes.Buffer
	done     *parallel.Future
}

var (
	idleGzipBlocks = sync.Pool{New: func() any { return &gzipBlock{} }}
	idleDeflaters  sync.Pool
)

func newGzipBlock(dict []byte) *gzipBlock {
	b := idleGzipBlocks.Get().(*gzipBlock)
	b.input, b.dictSize = append(b.input[:0], dict...), len(dict)
	b.output.Reset()
	if len(dict) == 0 {
		b.output.WriteString(gzipHeader)
	}
	return b
}

func (b *gzipBlock) compress(isLast bool) (err error) {
	deflater, ok := idleDeflaters.Get().(*flate.Writer)
	if !ok {
		if deflater, err = flate.NewWriter(nil, flate.DefaultCompression); err != nil {
			return err
		}
	}
	defer idleDeflaters.Put(deflater)
	deflater.ResetDict(&b.output, b.input[:b.dictSize])
	if _, err := deflater.Write(b.input[b.dictSize:]); err != nil {
		return err
	}
	if isLast {
		return deflater.Close()
	}
	return deflater.Flush()
}

// Write implements io.Writer.
func (z *gzipWriter) Write(p []byte) (int, error) {
	if z.filling == nil {
		z.filling = newGzipBlock(nil)
	}
	z.crc, z.size = crc32.Update(z.crc, crc32.IEEETable, p), z.size+uint32(len(p))
	for rest := p; len(rest) > 0; {
		b := z.filling
		n := min(len(rest), b.dictSize+gzipBlockSize-len(b.input))
		b.input, rest = append(b.input, rest[:n]...), rest[n:]
		if len(rest) == 0 {
			break
		}
		z.filling = newGzipBlock(b.input[len(b.input)-deflateWindow:])
		b.done, z.compressing = parallel.Go(func() error { return b.compress(false) }), append(z.compressing, b)
		if err := z.writeBlocks(parallel.Workers()); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// writeBlocks writes the oldest blocks until at most the given number remain.
func (z *gzipWriter) writeBlocks(remain int) error {
	for len(z.compressing) > remain {
		b := z.compressing[0]
		z.compressing = z.compressing[1:]
		if err := b.done.Wait(); err != nil {
			return err
		}
		if err := z.writeBlock(b); err != nil {
			return err
		}
	}
	return nil
}

func (z *gzipWriter) writeBlock(b *gzipBlock) error {
	defer idleGzipBlocks.Put(b)
	_, err := b.output.WriteTo(z.w)
	return err
}

// Close implements io.Closer.
func (z *gzipWriter) Close() error {
	last := z.filling
	if last == nil {
		last = newGzipBlock(nil)
	}
	z.filling = nil
	if err := errors.Join(last.compress(true), z.writeBlocks(0)); err != nil {
		return err
	}
	last.output.Write(binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(nil, z.crc), z.size))
	return z.writeBlock(last)
}

// Reset implements Compressor.
func (z *gzipWriter) Reset(w io.Writer) { *z = gzipWriter{w: w} }
