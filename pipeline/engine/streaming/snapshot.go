package streaming

import (
	"bufio"
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/sdk/frame"
)

// sectionHeader is the header of one block's section in a segment.
type sectionHeader struct {
	state.Head

	Splits map[string]*Split `json:"splits,omitempty"`
	Feed   string            `json:"feed,omitempty"`
	Wanted []string          `json:"wanted,omitzero"` // the columns in the row store

	Clock      *operator.Clock  `json:"clock,omitempty"`
	RightReady bool             `json:"right_ready,omitempty"`
	Fields     []operator.Field `json:"fields,omitempty"`
}

// snapshotState describes a slice's last snapshot.
type snapshotState struct {
	n               uint64
	segments        []blobFile
	needsFull       bool // the next segment must be a full snapshot
	sourcesWereDone bool
	awaitsSources   bool  // the coordinator holds a replacement until this slice reports that it is complete
	rows            int64 // total input and output rows of all blocks
	shapes          map[string]string
}

func (s *Runner) sliceState() checkpoint.SliceState {
	saved := checkpoint.SliceState{Slice: s.slice.Name, Copy: s.slice.Copy, Copies: s.slice.Copies}
	for _, b := range s.blocks {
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
func (s *Runner) changed() bool {
	return s.needsFull || s.awaitsSources && !s.rereading() || s.engine.Rows() != s.rows || slices.ContainsFunc(s.sources, func(f *streamSource) bool { return f.moved }) ||
		slices.ContainsFunc(s.steps, func(b *block) bool {
			return b.keyed.Store().Changed() || b.keyed.NeedsFlush != nil && b.keyed.NeedsFlush()
		})
}

// takeSnapshot takes the slice's snapshot for the next checkpoint, and sends the barrier downstream. The blobs are
// stored in the background while the slice continues.
func (s *Runner) takeSnapshot(ctx context.Context) error {
	report := &checkpoint.Report{N: s.n + 1, SourcesStopped: s.sourcesDone(), Rereading: s.rereading()}
	err := s.eachOutgoing(func(x *edgeOutput) error { return x.SendControl(ctx, frame.Barrier, int64(report.N), 0) })
	if err != nil {
		return err
	}
	for _, f := range s.sources {
		f.reader.snapshot()
	}
	began := time.Now()
	segment, err := s.writeSegment(ctx)
	if err != nil {
		return err
	}
	s.n, s.sourcesWereDone, s.rows = report.N, report.SourcesStopped, s.engine.Rows()
	s.awaitsSources = report.Rereading
	s.pacer.startInterval()
	var parts []blobFile
	for _, o := range s.outputs {
		part, blob, err := o.finishPart(ctx)
		if err != nil {
			return errors.Join(err, closeBlobs(parts))
		}
		if part.Rows > 0 || part.Replaces {
			report.Parts, parts = append(report.Parts, part), append(parts, blob)
		}
	}
	report.SliceState = s.sliceState()
	report.Counts, report.Tables = s.engine.TakeCounts()
	s.spawn(func() error {
		err := errors.Join(putAll(ctx, s.Store, slices.Concat(segment, parts)), closeBlobs(parts))
		if err == nil {
			err = fault.Hit("slice.checkpoint.stored")
		}
		if err == nil {
			report.StoreTime = time.Since(began)
			s.Link.Report(report)
		}
		return err
	})
	return nil
}

// smallState is the state size below which every segment is a full snapshot.
const smallState = 64 << 10

// writeSegment writes an incremental segment and returns it, if the state has changed. Once the segments have grown
// to twice the size of the live state, it replaces them with one full snapshot.
func (s *Runner) writeSegment(ctx context.Context) ([]blobFile, error) {
	live, written := int64(0), int64(0)
	for _, b := range s.steps {
		live += b.keyed.Store().Size()
	}
	for _, f := range s.sources {
		if f.rows != nil {
			live += f.rows.Table.Size()
		}
	}
	for _, x := range s.segments {
		written += x.Size
	}
	if len(s.shapes) == 0 || !s.changed() {
		s.needsFull = false
		return nil, nil
	}
	full, keep := s.needsFull || live < smallState || written > 2*live, 0
	if !full {
		keep = keptSegments(s.segments)
	}
	blob := &blobWriter{ctx: ctx, store: s.Store}
	w := bufio.NewWriterSize(blob, 256<<10)
	var err error
	for i := keep; i < len(s.segments) && !full && err == nil; i++ {
		_, err = io.Copy(w, io.NewSectionReader(s.segments[i].file, 0, s.segments[i].Size))
	}
	for _, f := range s.sources {
		if f.moved || full {
			err = errors.Join(err, f.writeSection(w, full))
		}
		f.moved = false
	}
	for _, b := range s.steps {
		k := b.keyed
		head := sectionHeader{Block: b.Name, Shape: s.shapes[b.Name], Forms: k.Schemas, Clock: &k.Clock, RightReady: k.RightReady, Fields: k.Fields}
		err = errors.Join(err, state.WriteSection(w, head, k.Store(), full))
	}
	err = errors.Join(err, w.Flush(), closeBlobs(s.segments[keep:]))
	s.segments, s.needsFull = s.segments[:keep], false
	if blob.file == nil {
		return nil, err
	}
	s.segments = append(s.segments, blob.finish())
	return s.segments[keep:], err
}

func (f *streamSource) writeSection(w *bufio.Writer, full bool) error {
	head := sectionHeader{Block: f.b.Name, Shape: f.s.shapes[f.b.Name], Splits: f.splits, Feed: f.feedName}
	if f.rows == nil {
		return state.WriteSection(w, head, nil, full)
	}
	head.Forms, head.Wanted = f.rows.schemas, f.rows.wanted
	return state.WriteSection(w, head, f.rows.Table, full)
}

// keptSegments returns how many leading segments are kept unchanged. The remaining segments are merged into the new
// segment. Each segment thus stays larger than all later segments combined, which keeps their number small.
func keptSegments(all []blobFile) int {
	const minSegmentsToMerge = 8
	if len(all) < minSegmentsToMerge {
		return len(all)
	}
	keep, laterSize := len(all)-1, all[len(all)-1].Size
	for ; keep > 1 && all[keep-1].Size <= 2*laterSize; keep-- {
		laterSize += all[keep-1].Size
	}
	return keep
}
