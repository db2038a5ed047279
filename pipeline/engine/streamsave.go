package engine

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"os"
	"slices"
	"time"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/sdk/frame"
)

// Store keeps the blobs of checkpoints. It waits while it is away or full. Its methods are safe for concurrent use.
type Store interface {
	// Create returns an empty file that can be read and written.
	Create(ctx context.Context) (*os.File, error)
	// Put makes the content of such a file durable. The file stays open.
	Put(ctx context.Context, f *os.File, b checkpoint.Blob) error
	// Open returns a blob whose content it has checked.
	Open(ctx context.Context, b checkpoint.Blob) (*os.File, error)
}

// digester is a Store with digests of its own. A digest is the prefix, and then the sum in hexadecimal.
type digester interface {
	newDigest() (sum hash.Hash, prefix string)
}

// stored is a blob in a file.
type stored struct {
	checkpoint.Blob
	file *os.File
}

func closeStored(all []stored) (err error) {
	for _, s := range all {
		err = errors.Join(err, s.file.Close())
	}
	return err
}

// blobWriter makes a blob. It has no file before its first byte.
type blobWriter struct {
	ctx   context.Context // io.Writer takes none
	store Store
	stored
	sum hash.Hash
}

// Write implements io.Writer.
func (w *blobWriter) Write(p []byte) (n int, err error) {
	if w.file == nil {
		if w.file, err = w.store.Create(w.ctx); err != nil {
			return 0, err
		}
		w.sum, w.Digest = sha256.New(), "sha256:"
		if own, ok := w.store.(digester); ok {
			w.sum, w.Digest = own.newDigest()
		}
	}
	w.sum.Write(p)
	n, err = w.file.Write(p)
	if w.Size += int64(n); err != nil {
		err = fileError("write a checkpoint", err)
	}
	return n, err
}

// take returns the blob, and begins the next one.
func (w *blobWriter) take() stored {
	done := w.stored
	if w.stored = (stored{}); done.file != nil {
		done.Digest += hex.EncodeToString(w.sum.Sum(nil))
	}
	return done
}

// section is the head of a block's part of a segment.
type section struct {
	state.Head

	Splits map[string]*split `json:"splits,omitempty"`

	Clock      *operator.Clock  `json:"clock,omitempty"`
	RightReady bool             `json:"right_ready,omitempty"`
	Fields     []operator.Field `json:"fields,omitempty"`
}

// saver is what a slice knows of its last cut.
type saver struct {
	n        uint64
	segments []stored
	whole    bool // the next segment must have all state
	wasQuiet bool
	counted  map[string]Count
	rows     int64 // of all blocks, in and out
	shapes   map[string]string
}

func (s *streaming) saved() checkpoint.Saved {
	saved := checkpoint.Saved{Slice: s.r.g.Name, Copy: s.r.g.Copy, Copies: s.r.g.Copies}
	for _, b := range s.r.g.blocks {
		if s.shapes[b.Name] != "" {
			saved.Blocks = append(saved.Blocks, b.Name)
		}
	}
	for _, x := range s.segments {
		saved.Segments = append(saved.Segments, x.Blob)
	}
	return saved
}

// changed reports whether a checkpoint would differ from the last one.
func (s *streaming) changed() bool {
	return s.whole || s.r.counts.rows() != s.rows || slices.ContainsFunc(s.sources, func(f *followed) bool { return f.moved }) ||
		slices.ContainsFunc(s.steps, func(b *block) bool { return b.keyed.Table.Changed() })
}

// cut takes the slice's part of the next checkpoint. The blobs are stored while the slice goes on.
func (s *streaming) cut(ctx context.Context) error {
	report := &checkpoint.Report{N: s.n + 1, Quiet: s.quiet()}
	err := s.endlessExits(func(_ int, x *edgeExit) error { return x.signal(ctx, frame.Barrier, int64(report.N), 0) })
	if err != nil {
		return err
	}
	for _, f := range s.sources {
		f.reader.cut()
	}
	began := time.Now()
	segment, err := s.writeSegment(ctx)
	if err != nil {
		return err
	}
	s.n, s.wasQuiet, s.rows = report.N, report.Quiet, s.r.counts.rows()
	report.Tables, s.tables.New = s.tables, false
	s.pace.cut()
	var parts []stored
	for _, o := range s.outputs {
		part, blob, err := o.cut()
		if err != nil {
			return errors.Join(err, closeStored(parts))
		}
		if part.Rows > 0 {
			report.Parts, parts = append(report.Parts, part), append(parts, blob)
		}
	}
	report.Saved, report.Counts = s.saved(), s.countsSinceCut()
	s.spawn(func() error {
		err := errors.Join(putAll(ctx, s.Store, slices.Concat(segment, parts)), closeStored(parts))
		if err == nil {
			err = fault.Hit("slice.checkpoint.stored")
		}
		if err == nil {
			report.Storing = time.Since(began)
			s.Link.Report(report)
		}
		return err
	})
	return nil
}

func putAll(ctx context.Context, store Store, blobs []stored) error {
	done := make(chan error)
	for _, b := range blobs {
		go func() { done <- store.Put(ctx, b.file, b.Blob) }()
	}
	var first error
	for range blobs {
		if err := <-done; first == nil {
			first = err
		}
	}
	return first
}

func (s *streaming) countsSinceCut() map[string]checkpoint.Count {
	now, since := s.r.Counts(), map[string]checkpoint.Count{}
	s.r.counts.clearMeasures()
	for name, c := range now {
		old := s.counted[name]
		d := checkpoint.Count{In: c.In - old.In, Out: c.Out - old.Out, Bytes: c.Bytes - old.Bytes, Why: c.Why, WhyRows: c.WhyRows, Measures: c.Measures}
		for kind, n := range c.Rejected {
			if d.Rejected == nil {
				d.Rejected = map[string]int64{}
			}
			d.Rejected[kind] = n - old.Rejected[kind]
		}
		if d.In+d.Out > 0 {
			since[name] = d
		}
	}
	s.counted = now
	return since
}

// smallState is the size up to which every segment has all state.
const smallState = 64 << 10

// writeSegment adds one with the changes, and returns it if there are any. When the segments have grown to twice the state,
// it replaces them by one with all of it.
func (s *streaming) writeSegment(ctx context.Context) ([]stored, error) {
	live, written := int64(0), int64(0)
	for _, b := range s.steps {
		live += b.keyed.Table.Size()
	}
	for _, x := range s.segments {
		written += x.Size
	}
	if len(s.shapes) == 0 || !s.changed() {
		s.whole = false
		return nil, nil
	}
	whole, keep := s.whole || live < smallState || written > 2*live, 0
	if !whole {
		keep = keptSegments(s.segments)
	}
	blob := &blobWriter{ctx: ctx, store: s.Store}
	w := bufio.NewWriterSize(blob, 256<<10)
	var err error
	for i := keep; i < len(s.segments) && !whole && err == nil; i++ {
		_, err = io.Copy(w, io.NewSectionReader(s.segments[i].file, 0, s.segments[i].Size))
	}
	for _, f := range s.sources {
		if f.moved || whole {
			err = errors.Join(err, state.WriteSection(w, section{Head: state.Head{Block: f.b.Name, Shape: s.shapes[f.b.Name]}, Splits: f.splits}, nil, whole))
		}
		f.moved = false
	}
	for _, b := range s.steps {
		k := b.keyed
		head := section{Head: state.Head{Block: b.Name, Shape: s.shapes[b.Name], Forms: k.Forms}, Clock: &k.Clock, RightReady: k.RightReady, Fields: k.Fields}
		err = errors.Join(err, state.WriteSection(w, head, k.Table, whole))
	}
	err = errors.Join(err, w.Flush(), closeStored(s.segments[keep:]))
	s.segments, s.whole = s.segments[:keep], false
	if blob.file == nil {
		return nil, err
	}
	s.segments = append(s.segments, blob.take())
	return s.segments[keep:], err
}

// keptSegments returns how many stay as they are. The others are joined with the next one, so that each segment is
// larger than all later ones together and there are few.
func keptSegments(all []stored) int {
	const few = 8
	if len(all) < few {
		return len(all)
	}
	keep, later := len(all)-1, all[len(all)-1].Size
	for ; keep > 1 && all[keep-1].Size <= 2*later; keep-- {
		later += all[keep-1].Size
	}
	return keep
}
