package files

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
)

// splitReader reads one split of a source.
type splitReader interface {
	// next returns the next chunk, or io.EOF after the last one.
	next(ctx context.Context) (Chunk, error)
	close() error
	// notes describes anything unusual that was detected in the split. More notes may appear after the rows have
	// been read.
	notes() []string
	// end returns the offset after the last row. It is final once next has returned io.EOF.
	end() int64
}

// SourceReader reads the splits of a source one after another. Offsets continue from one split to the next, so they
// identify each row uniquely across all files of the source.
type SourceReader struct {
	in      *Input
	splits  []Split
	cur     *openedSplit
	split   Split // the split that cur reads
	base    int64
	sawData bool // at least one split was not an empty file
	shared  bool // other slices may read other splits of this source, so the offsets of each start afresh
	// mayBeEmpty is Share.MayBeEmpty.
	mayBeEmpty bool

	archive *openArchive
	spans   []*RecordSpan
}

// openedSplit is a reference-counted split that is closed after its last chunk has been loaded. Some workers may
// still be processing its chunks while another worker opens the next split.
type openedSplit struct {
	splitReader
	reportNotes func(notes []string)
	mu          sync.Mutex
	refs        int // one per chunk in flight, plus one while the SourceReader reads the split
}

func (s *openedSplit) acquire() {
	s.mu.Lock()
	s.refs++
	s.mu.Unlock()
}

func (s *openedSplit) release() error {
	s.mu.Lock()
	s.refs--
	last := s.refs == 0
	s.mu.Unlock()
	if last {
		s.reportNotes(s.notes())
		return s.close()
	}
	return nil
}

// Listing is the result of listing a bounded source.
type Listing struct {
	Splits []Split
	// Skipped is the number of files that are not in Splits, because a filter excludes their rows.
	Skipped int
	isTable bool
}

// List returns the splits of a bounded source that the pipeline needs.
func (in *Input) List(ctx context.Context) (Listing, error) {
	splits, err := in.Source.Splits(ctx)
	if err != nil {
		return Listing{}, err
	}
	nameSplits(splits)
	isTable := len(splits) > 0 && splits[0].Table != nil
	needed := in.withoutExcludedFiles(slices.Clone(splits), isTable)
	for i := range needed {
		needed[i].File = WithoutBounds(needed[i].File)
	}
	return Listing{needed, len(splits) - len(needed), isTable}, nil
}

// ReportSkipped reports a note if a listing omits files.
func (in *Input) ReportSkipped(l Listing) {
	excluded := "directories"
	if l.isTable {
		excluded = "partitions or value ranges"
	}
	if l.Skipped > 0 {
		in.reportNotes(Split{}, []string{fmt.Sprintf("skipped %d of %d files, because a filter excludes their %s", l.Skipped, l.Skipped+len(l.Splits), excluded)})
	}
}

// Read starts reading the share of a bounded source that belongs to this slice. A chunk of a columnar file has at
// most partsPerChunk parts.
func (in *Input) Read(ctx context.Context, partsPerChunk int) (*SourceReader, error) {
	in.reported = nil
	l, err := in.List(ctx)
	if err != nil {
		return nil, err
	}
	if in.Slice.Copy == 0 {
		in.ReportSkipped(l)
	}
	shared := in.Slice.Copies > 1
	return in.read(ctx, Share{assignSplits(l.Splits, in.Slice.Slice), shared && len(l.Splits) > 1 || l.Skipped > 0}, shared || in.Slice.Plan.SamplesByFile, partsPerChunk)
}

func (in *Input) read(ctx context.Context, share Share, shared bool, partsPerChunk int) (*SourceReader, error) {
	in.partsPerChunk = partsPerChunk
	s := &SourceReader{in: in, splits: share.Splits, shared: shared, mayBeEmpty: share.MayBeEmpty}
	if err := s.open(ctx); err != nil {
		return nil, errors.Join(err, s.closeArchive())
	}
	return s, nil
}

// open opens the next split, if there is one. In a source with several files, empty files are skipped, because a
// daily export produces an empty file on a day without data.
func (s *SourceReader) open(ctx context.Context) error {
	for len(s.splits) > 0 {
		split := s.splits[0]
		s.split, s.splits = split, s.splits[1:]
		if s.shared && split.member == nil {
			s.base = int64(split.Index) * splitOffsetStride
		}
		if opts := s.in.Block.FileOptions(); opts.HasMemberPattern() && split.member == nil {
			if err := s.expandArchive(ctx, split); err != nil {
				return inFile(split, err)
			}
			continue
		}
		cur, err := s.in.openSplit(ctx, split, s.base)
		if errors.Is(err, format.ErrEmpty) && (len(s.splits) > 0 || s.sawData || s.mayBeEmpty) {
			s.in.reportNotes(split, []string{format.ErrEmpty.Error()})
			continue
		}
		if err != nil {
			return inFile(split, err)
		}
		s.cur, s.sawData = &openedSplit{splitReader: cur, refs: 1, reportNotes: func(notes []string) { s.in.reportNotes(split, notes) }}, true
		if text, ok := cur.(*TextReader); ok && text.span != nil {
			text.span.Split, s.spans = split.Index, append(s.spans, text.span)
		}
		s.in.Names.add(s.in.Block.Name, s.base, split)
		s.in.reportNotes(split, cur.notes())
		return nil
	}
	return nil
}

// Next returns the next chunk, or io.EOF after the last one. The caller must release the chunk.
func (s *SourceReader) Next(ctx context.Context) (Chunk, error) {
	for s.cur != nil {
		c, err := s.cur.next(ctx)
		if err == nil {
			s.cur.acquire()
			c.owner = s.cur
			return c, nil
		}
		if !errors.Is(err, io.EOF) {
			return c, inFile(s.split, err)
		}
		s.base = s.cur.end()
		last := s.cur
		s.cur = nil
		if err := errors.Join(last.release(), s.open(ctx)); err != nil {
			return Chunk{}, err
		}
	}
	return Chunk{}, io.EOF
}

// Close closes the current split, once all its chunks have been released.
func (s *SourceReader) Close() error {
	if s.cur == nil {
		return s.closeArchive()
	}
	return errors.Join(s.cur.release(), s.closeArchive())
}

// inFile adds the file name to an error if the source has several files.
func inFile(split Split, err error) error {
	if split.Name == "" {
		return err
	}
	return &errs.Error{Kind: errs.KindOf(err), Place: split.DisplayName, Hint: errs.HintOf(err), Err: err}
}
