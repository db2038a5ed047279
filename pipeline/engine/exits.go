package engine

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"hash"
	"io"
	"slices"
	"sync/atomic"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk/frame"
)

// Sender is the producing end of an edge. Send takes the frame over; it blocks while the
// reader is behind. Close flushes: when it returns nil, the peer has every frame.
type Sender interface {
	Send(ctx context.Context, f []byte) error
	Close(ctx context.Context) error
}

// Receiver is the consuming end of an edge. It returns io.EOF after the last frame.
type Receiver interface {
	Recv(ctx context.Context) ([]byte, error)
}

// An exit is where rows leave a trunk. Workers fill slots, one for each chunk and exit;
// commit is called with them in order, by one goroutine at a time.
type exit interface {
	slot() slot
	commit(ctx context.Context, s slot) error
}

// slot holds what one chunk hands to one exit.
type slot interface{ reset() }

// byteSlot collects encoded records.
type byteSlot struct {
	buf  []byte
	rows int64
}

func (s *byteSlot) reset() {
	if cap(s.buf) > 2*heldEach {
		s.buf = nil
	}
	s.buf, s.rows = s.buf[:0], 0
}

// Part describes one finished output.
type Part struct {
	Block  string
	Rows   int64
	Bytes  int64
	Header int64  // bytes of the format's header at its start
	Digest string // "sha256:…"
}

// fileExit writes records to a sink's or dlq's part.
type fileExit struct {
	name   string
	w      io.Writer
	enc    encoder        // nil for dlq
	pack   io.WriteCloser // takes what enc made instead of w, and writes to it; nil for text
	sum    hash.Hash      // nil: the part gets no digest
	rows   int64
	bytes  int64
	header int64
}

func newFileExit(b *plan.Block, w io.Writer, enc encoder, noDigest bool) (*fileExit, error) {
	x := &fileExit{name: b.Name, w: w, enc: enc}
	if !noDigest {
		x.sum = sha256.New()
	}
	if enc == nil {
		return x, nil
	}
	var err error
	if x.pack, err = pack(b, enc, writerFunc(x.write)); err != nil {
		return nil, err
	}
	if x.pack != nil {
		_, err = x.pack.Write(enc.header())
		return x, err
	}
	err = x.write(enc.header())
	x.header = x.bytes
	return x, err
}

// writerFunc is an io.Writer.
type writerFunc func(p []byte) error

// Write implements io.Writer.
func (f writerFunc) Write(p []byte) (int, error) {
	if err := f(p); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (x *fileExit) encoder() encoder { return x.enc }

func (x *fileExit) slot() slot { return &byteSlot{} }

func (x *fileExit) commit(_ context.Context, s slot) error {
	b := s.(*byteSlot)
	x.rows += b.rows
	if x.pack != nil {
		if _, err := x.pack.Write(b.buf); err != nil {
			return err
		}
	} else if err := x.write(b.buf); err != nil {
		return err
	}
	return fault.Hit("slice.sink.written")
}

// end writes what ends the file. A second call does nothing.
func (x *fileExit) end() error {
	if x.pack == nil {
		return nil
	}
	pack := x.pack
	x.pack = nil
	return pack.Close()
}

// sync waits until a file that will be published is on the disk. Its sink has then little left to wait for.
func (x *fileExit) sync() error {
	if file, ok := x.w.(*draining); ok {
		if err := file.Sync(); err != nil {
			return fileError("write "+x.name, err)
		}
	}
	return nil
}

func (x *fileExit) write(p []byte) error {
	if len(p) == 0 {
		return nil
	}
	if x.sum != nil {
		x.sum.Write(p)
	}
	n, err := x.w.Write(p)
	x.bytes += int64(n)
	if err != nil {
		return fileError("write "+x.name, err)
	}
	return nil
}

func (x *fileExit) part() Part {
	p := Part{Block: x.name, Rows: x.rows, Bytes: x.bytes, Header: x.header}
	if x.sum != nil {
		p.Digest = "sha256:" + hex.EncodeToString(x.sum.Sum(nil))
	}
	return p
}

// frameSlot collects the frames of a typed edge, or the lines of an edge of rejects.
type frameSlot struct {
	frames [][]byte
	lines  [][]byte
	rows   int64
}

func (s *frameSlot) reset() {
	clear(s.frames) // the sender owns them now
	clear(s.lines)
	s.frames, s.lines, s.rows = s.frames[:0], s.lines[:0], 0
}

// edgeExit sends frames to another slice or into a spool.
type edgeExit struct {
	e     *edge
	to    Sender
	codec vector.Codec
	hash  uint64 // of the schema
	base  frame.Header
	rows  atomic.Int64
	// source is the number of a source in the plan: with it the reader names the source of
	// a row that it rejects. The frame's Split is source<<16 + split.
	source  map[string]int
	layouts *layouts // nil: none are sent
	lender  *lender  // nil: the peer cannot ask for records
}

func (x *edgeExit) slot() slot { return &frameSlot{} }

// encode makes a frame of a batch. It uses two vectors of the worker.
func (x *edgeExit) encode(b *vector.Batch, offsets, originals *vector.Vector) ([]byte, error) {
	h, from := x.base, *b.From
	h.Kind, h.Schema, h.Seq, h.Split, h.Rows = frame.Data, x.hash, from.Seq, uint32(x.source[from.Source])<<16|uint32(from.Split)&0xffff, uint32(b.Len)
	h.Flags = frame.HasOrigins
	if !x.e.Original || x.e.cut == nil && x.lender == nil {
		from.Store = 0
	}
	h.Mark = int64(from.Store)
	rows := vector.Batch{Len: b.Len, From: &from, Index: b.Index}
	if err := rows.Detach(offsets, originals, x.e.Original); err != nil {
		return nil, err
	}
	raw := x.e.Original && (x.e.cut == nil && from.Store == 0 || len(originals.Data) > 0)
	if raw {
		h.Flags |= frame.HasRaw
	}
	if from.Marks != nil {
		h.Flags |= frame.HasMarks
	}
	size := frame.HeaderSize + b.Len*12*(len(x.codec)+1) + len(originals.Data)
	for _, v := range b.Cols {
		if v != nil {
			size += v.TextSize(nil)
		}
	}
	f := frame.Append(make([]byte, 0, size), h)
	f = append(x.codec.Append(f, b), vector.Cast[byte](offsets.N)...)
	if raw {
		if f = vector.AppendColumn(f, originals, vector.Type{Kind: vector.Text}); x.layouts != nil {
			f = x.layouts.appendColumn(f, from.Source, offsets.N)
		}
	}
	for row := 0; row < b.Len && from.Marks != nil; row++ {
		f = binary.LittleEndian.AppendUint64(f, uint64(b.Mark(row)))
	}
	return f, frame.Seal(f, 0)
}

func (x *edgeExit) commit(ctx context.Context, s slot) error {
	fs := s.(*frameSlot)
	for _, f := range fs.frames {
		if x.lender != nil {
			if err := x.lender.admit(ctx, f); err != nil {
				return err
			}
		}
		if err := x.to.Send(ctx, f); err != nil {
			return err
		}
	}
	x.rows.Add(fs.rows)
	if len(fs.lines) == 0 {
		return nil
	}
	h := x.base
	h.Kind, h.Rows = frame.Data, uint32(len(fs.lines))
	f := frame.Append(nil, h)
	for _, l := range fs.lines {
		f = frame.AppendU32(f, uint32(len(l)))
	}
	f = append(f, slices.Concat(fs.lines...)...)
	if err := frame.Seal(f, 0); err != nil {
		return err
	}
	return x.to.Send(ctx, f)
}

// end says that no rows follow.
func (x *edgeExit) end(ctx context.Context) error {
	if x.lender != nil && x.lender.lent {
		return x.mark(ctx, frame.Last)
	}
	return x.close(ctx)
}

// close says that nothing follows and waits until the peer has everything.
func (x *edgeExit) close(ctx context.Context) error {
	if err := x.mark(ctx, frame.End); err != nil {
		return err
	}
	return x.to.Close(ctx)
}

func (x *edgeExit) mark(ctx context.Context, kind frame.Kind) error {
	return x.signal(ctx, kind, x.rows.Load(), 0)
}

// signal sends a frame without rows.
func (x *edgeExit) signal(ctx context.Context, kind frame.Kind, mark int64, flags uint64) error {
	h := x.base
	h.Kind, h.Mark, h.Seq = kind, mark, flags
	f := frame.Append(nil, h)
	if err := frame.Seal(f, 0); err != nil {
		return err
	}
	return x.to.Send(ctx, f)
}

// errNoWriter is a defect of the caller: every sink of the slice needs an output.
func errNoWriter(what, name string) error {
	return errs.E(errs.Invalid, "prepare slice", "no %s for %q", what, name).WithField(name)
}
