package files

import (
	"cmp"
	"context"
	"errors"
	"path"
	"slices"
	"sync"

	"github.com/runink/runink/internal/data/deadletter"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
)

// Share is the part of a source that one task reads. Concatenating the shares gives the rows of the source in order.
type Share struct {
	Splits SplitList
	// MayBeEmpty is true if the source has other files, so that it is not an error if all of these are empty.
	MayBeEmpty bool
}

// Bytes returns the size of the share, which may be an estimate.
func (s Share) Bytes() (n int64) {
	for _, x := range s.Splits {
		n += cmp.Or(x.To, x.bytes()) - x.From
	}
	return n
}

// bytes returns the size of the whole split, or else its estimate, which may be 0.
func (s *Split) bytes() int64 {
	if s.Size < 0 {
		return max(s.Estimate, 0)
	}
	return s.Size
}

// StartMode is a way to find the first record of a byte range.
type StartMode int

// A line break in a CSV file may be inside a quoted field, and only reading from the start of the file can tell. A
// task therefore guesses, and reports a RecordSpan. The guess is right if the previous range ended at the same
// offset. Otherwise the task is repeated with that offset.
const (
	StartAtLine   StartMode = iota // after a line break if the format guarantees that; otherwise the first range has all records
	StartAtGuess                   // after a line break
	StartAtOffset                  // at RangeStart.Offset
)

// RangeStart says where the first record of a byte range is.
type RangeStart struct {
	Mode   StartMode `json:",omitempty"`
	Offset int64     `json:",omitempty"`
}

// RecordSpan holds the offset of the first record that was read from a byte range, and the offset after the last one.
type RecordSpan struct {
	Split      int
	Start, End int64
}

// ReportsSpans reports whether the reader may have Spans. Each range must then be read to its end, because that
// confirms where the next one starts.
func (s *SourceReader) ReportsSpans() bool {
	return len(s.spans) > 0 || !s.in.IsColumnar() && slices.ContainsFunc(s.splits, func(split Split) bool { return split.To > 0 && split.Start.Mode != StartAtLine })
}

// Spans returns the spans of the ranges that have been read, unless their format made guessing unnecessary.
func (s *SourceReader) Spans() (spans []RecordSpan) {
	for _, span := range s.spans {
		spans = append(spans, *span)
	}
	return spans
}

// SawData reports whether any of the files that have been opened was not empty.
func (s *SourceReader) SawData() bool { return s.sawData }

// ReadShare is like Read, for a task.
func (in *Input) ReadShare(ctx context.Context, share Share, parts PartsPerChunk) (*SourceReader, error) {
	return in.read(ctx, share, true, parts)
}

// Suspender is a Source that holds a process or a connection. Suspend releases it until the next request.
type Suspender interface{ Suspend() error }

// Repeatable reports whether any process can read the listed splits, any number of times, and get the same bytes or
// an error.
func (l Listing) Repeatable() bool {
	return !slices.ContainsFunc(l.Splits, func(s Split) bool { return (!s.Seekable || s.Size < 0) && s.Readers <= 0 })
}

// Readers returns how many splits may be read at the same time, or 0 if there is no limit. With a limit, the splits can
// be read only while the Source that listed them is neither suspended nor closed.
func (l Listing) Readers() int {
	if len(l.Splits) == 0 {
		return 0
	}
	return max(l.Splits[0].Readers, 0)
}

// Divide divides a repeatable listing into shares of about shareBytes. It combines small files, and cuts large files
// into ranges if their format allows that.
func (in *Input) Divide(ctx context.Context, l Listing, shareBytes int64) ([]Share, error) {
	var (
		shares  []Share
		current Share
		size    int64
	)
	finish := func() {
		shares, current, size = append(shares, current), Share{}, 0
	}
	// Opening every file would take too long, so one file stands for all with the same extension. A wrong assumption
	// only makes the shares uneven.
	canCut := map[string]bool{}
	for _, split := range l.Splits {
		ranges := int64(1)
		if split.Seekable && split.Size > shareBytes+shareBytes/2 {
			ext := path.Ext(split.Name)
			if _, known := canCut[ext]; !known {
				var err error
				if canCut[ext], err = in.canCut(ctx, split); err != nil {
					return nil, inFile(split, err)
				}
			}
			if canCut[ext] {
				ranges = (split.Size + shareBytes/2) / shareBytes
			}
		}
		if size > 0 && (ranges > 1 || size+split.bytes() > shareBytes+shareBytes/4) {
			finish()
		}
		if ranges == 1 {
			current.Splits, size = append(current.Splits, split), size+split.bytes()+shareBytes/FilesPerShare
			continue
		}
		step := (split.Size + ranges - 1) / ranges
		if step > ChunkSize {
			step = (step + ChunkSize - 1) / ChunkSize * ChunkSize
		}
		for from := int64(0); from < split.Size; from += step {
			split.From, split.To, split.Start.Mode = from, min(from+step, split.Size), StartAtGuess
			current.Splits = append(current.Splits, split)
			finish()
		}
	}
	if len(current.Splits) > 0 || len(shares) == 0 {
		finish()
	}
	for i := range shares {
		shares[i].MayBeEmpty = l.Skipped > 0 || len(shares) > 1 && len(l.Splits) > 1
	}
	return shares, nil
}

// FilesPerShare limits the number of tiny files in a share, because opening a file takes time too.
const FilesPerShare = 256

// canCut reports whether byte ranges of a split can be read separately.
func (in *Input) canCut(ctx context.Context, split Split) (bool, error) {
	if opts := in.Block.FileOptions(); opts.HasMemberPattern() {
		return false, nil
	}
	if split.Table != nil {
		return true, nil
	}
	split.To = 1 // keeps a connector from sending the whole file
	rd, err := in.openSplit(ctx, split, 0)
	if errors.Is(err, format.ErrEmpty) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	ok := false
	switch rd := rd.(type) {
	case *TextReader:
		// Concatenated JSON objects have no line breaks, so every task would search to the end of the file for its start.
		ok = rd.canSeek() && (rd.description.Lines || rd.description.Table != nil)
	case *ColumnReader:
		// Without an index of row groups, as in Avro, each task would read through the file up to its range.
		_, indexed := in.columnar.(format.RowGroupSkipper)
		_, ok = rd.file.(format.Splittable)
		ok = ok && indexed
	}
	return ok, rd.close()
}

// FileOrigin describes the file that rows came from, for a task that rejects them after another task has read them.
type FileOrigin struct {
	Base   int64             `json:",omitempty"` // offset of the file's first row
	Name   string            `json:",omitempty"`
	Layout deadletter.Layout `json:",omitempty"`
	// Split is set if the original records must be read from the file again.
	Split *Split `json:",omitempty"`
}

// OriginAt returns the description of the file that contains an offset. Name and Layout are empty if they do not
// apply. stored asks for Split, which is set only if another process can read the records.
func (in *Input) OriginAt(offset int64, stored bool) FileOrigin {
	name, at := in.Names.Find(in.Block.Name, offset)
	layout, _ := in.Layouts.Find(in.Block.Name, offset)
	o := FileOrigin{Base: offset - at, Name: name, Layout: layout.Layout}
	if split := in.reread.splitAt(offset); stored && split != nil && split.Seekable {
		o.Split = split
	}
	return o
}

// Adopt makes a file that another task has read known to this input. It returns the Rereader for its records, and
// the store number that KeepRecords got.
func (in *Input) Adopt(ctx context.Context, o FileOrigin) (*Rereader, int) {
	if o.Name != "" {
		in.Names.insert(in.Block.Name, startedSplit{o.Base, o.Name}, false)
	}
	if o.Layout != "" {
		in.Layouts.Add(in.Block.Name, FileLayout{o.Base, o.Layout})
	}
	if o.Split != nil {
		in.reread.adopt(in.newRereadFile(*o.Split, o.Base, func(split Split) (openFile, error) { return in.openRandomAccess(ctx, split) }))
	}
	return &in.reread, in.store
}

func (in *Input) openRandomAccess(ctx context.Context, split Split) (openFile, error) {
	if src, ok := in.Source.(RangeSource); ok {
		f, err := newRemoteFile(ctx, src, split, in.Scratch)
		return openFile{f, f.Close}, err
	}
	rd, err := in.Source.Open(ctx, split, 0)
	if err != nil {
		return openFile{}, err
	}
	file, ok := rd.(RandomAccess)
	if !ok || file.Size() != split.Size {
		return openFile{}, errors.Join(errs.E(errs.Conflict, opReread, "the file has changed since it was read"), rd.Close())
	}
	return openFile{file, rd.Close}, nil
}

// adopt registers a file that is opened on demand, unless it is already known.
func (r *Rereader) adopt(f *rereadFile) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if at, found := slices.BinarySearchFunc(r.files, f.base, func(f *rereadFile, base int64) int { return cmp.Compare(f.base, base) }); !found {
		r.files = slices.Insert(r.files, at, f)
	}
}

// splitAt returns the split that contains the row at offset, or nil if the row was not read here.
func (r *Rereader) splitAt(offset int64) *Split {
	r.mu.Lock()
	defer r.mu.Unlock()
	if f := r.fileAt(offset); f != nil {
		return &f.split
	}
	return nil
}

// FooterCache keeps the metadata of the columnar files that were opened last. Parsing the footer of a large file
// takes as long as a task that reads a few of its columns. The zero value is ready for concurrent use.
type FooterCache struct {
	mu     sync.Mutex
	recent []cachedFooter // oldest first
}

type cachedFooter struct {
	source string
	split  int
	footer *format.Footer
}

const cachedFooters = 4

func (c *FooterCache) of(source string, split int) *format.Footer {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range c.recent {
		if f.source == source && f.split == split {
			return f.footer
		}
	}
	footer := &format.Footer{}
	c.recent = append(c.recent[max(len(c.recent)-cachedFooters+1, 0):], cachedFooter{source, split, footer})
	return footer
}
