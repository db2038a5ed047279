package files

import (
	"cmp"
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
	// start gives the first row its offset. It is called in the order of the splits, before next.
	start(base int64)
	// next returns the next chunk, or io.EOF after the last one.
	next(ctx context.Context) (Chunk, error)
	// verify is called after next has returned io.EOF. It fails if the split has changed since it was opened.
	verify() error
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

	// finished is the previous split. The next chunk's worker releases it, because Next runs under the stage's lock.
	finished     *openedSplit
	ahead        []*openingSplit // for the first elements of splits
	splitsOpened int

	archive *openArchive
	spans   []*RecordSpan
}

// openedSplit is a reference-counted split that is closed after its last chunk has been loaded. Some workers may
// still be processing its chunks while another worker opens the next split.
type openedSplit struct {
	splitReader
	in     *Input
	split  Split
	isRead bool // all its chunks have been returned
	mu     sync.Mutex
	refs   int // one per chunk in flight, plus one while the SourceReader reads the split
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
	if !last {
		return nil
	}
	s.in.reportNotes(s.split, s.notes())
	var err error
	if s.isRead {
		if err = s.verify(); err != nil {
			err = inFile(s.split, err)
		}
	}
	return errors.Join(err, s.close())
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

// PartsPerChunk is the number of parts in a chunk of a columnar file. It grows from First to Max, so that a small input can
// still be spread over all workers.
type PartsPerChunk struct{ First, Max int }

// SingleParts makes each part a chunk.
var SingleParts = PartsPerChunk{First: 1, Max: 1}

// Read starts reading the share of a bounded source that belongs to this slice.
func (in *Input) Read(ctx context.Context, parts PartsPerChunk) (*SourceReader, error) {
	in.reported = nil
	l, err := in.List(ctx)
	if err != nil {
		return nil, err
	}
	if in.Slice.Copy == 0 {
		in.ReportSkipped(l)
	}
	shared := in.Slice.Copies > 1
	return in.read(ctx, Share{assignSplits(l.Splits, in.Slice.Slice), shared && len(l.Splits) > 1 || l.Skipped > 0}, shared || in.Slice.Plan.SamplesByFile, parts)
}

func (in *Input) read(ctx context.Context, share Share, shared bool, parts PartsPerChunk) (*SourceReader, error) {
	in.partsPerChunk, in.partsReturned = parts, 0
	s := &SourceReader{in: in, splits: share.Splits, shared: shared, mayBeEmpty: share.MayBeEmpty}
	if err := s.open(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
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
		cur, err := s.openNext(ctx, split)
		if errors.Is(err, format.ErrEmpty) && (len(s.splits) > 0 || s.sawData || s.mayBeEmpty) {
			s.in.reportNotes(split, []string{format.ErrEmpty.Error()})
			continue
		}
		if err != nil {
			return inFile(split, err)
		}
		s.cur, s.sawData = &openedSplit{splitReader: cur, refs: 1, in: s.in, split: split}, true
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
			c.owner, c.previous, s.finished = s.cur, s.finished, nil
			return c, nil
		}
		if !errors.Is(err, io.EOF) {
			return c, inFile(s.split, err)
		}
		err = s.releaseFinished()
		s.base, s.cur.isRead = s.cur.end(), true
		s.finished, s.cur = s.cur, nil
		if len(s.ahead) == 0 {
			err = errors.Join(err, s.releaseFinished())
		}
		if err := errors.Join(err, s.open(ctx)); err != nil {
			return Chunk{}, err
		}
	}
	return Chunk{}, cmp.Or(s.releaseFinished(), io.EOF)
}

func (s *SourceReader) releaseFinished() error {
	finished := s.finished
	if finished == nil {
		return nil
	}
	s.finished = nil
	return finished.release()
}

// Close closes the current split, once all its chunks have been released.
func (s *SourceReader) Close() error {
	var err error
	if s.cur != nil {
		err = s.cur.release()
	}
	return errors.Join(err, s.releaseFinished(), s.closeAhead(), s.closeArchive())
}

// inFile adds the file name to an error if the source has several files.
func inFile(split Split, err error) error {
	if split.Name == "" {
		return err
	}
	return &errs.Error{Kind: errs.KindOf(err), Place: split.DisplayName, Hint: errs.HintOf(err), Err: err}
}
