package connect

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk/connector"
)

// Sample holds the first bytes of a source, fetched through its connector.
type Sample struct {
	// Listing is set in place of all other fields if the source is a table, whose metadata has the columns.
	Listing *connector.Listing

	File string // the caller must call Remove
	// ExtraFiles holds samples of additional files, spread across the listing. Each sample has the same base name as its
	// original.
	ExtraFiles []string
	// MiddleOmitted is true if File contains only the start and the end of the original, with zeros in between. Such
	// a sample is enough to read the columns, but its rows may not be readable.
	MiddleOmitted bool
	// Truncated lists the text files among Files that may end before their originals do.
	Truncated []string
	// HasUnsampledFiles is true if the source has other files or partitions that are not fully included in the sample.
	HasUnsampledFiles bool
	// Names lists all files or partitions of the source.
	Names []string
	// Columns holds the columns that the connector reported, independently of the sample. A column's type may be
	// empty.
	Columns []plan.Field
	// GuessedColumns lists the columns whose types the connector inferred from their current values, so that future
	// values may not fit (connector.Column.Guessed).
	GuessedColumns []string
	// NativeTypes holds connector.Column.Native by column name.
	NativeTypes map[string]string
	// Types holds the columns exactly as the connector reported them.
	Types []connector.Column

	dir         string     // directory that contains ExtraFiles
	originals   []KeptFile // describes each of Files
	sourceBytes int64
	// Empty is true if a followed source has no rows yet. Every entry in Columns then has a type.
	Empty bool
}

// Files returns File and ExtraFiles.
func (s *Sample) Files() []string { return append([]string{s.File}, s.ExtraFiles...) }

// Remove deletes the sample files.
func (s *Sample) Remove() error { return errors.Join(os.RemoveAll(s.File), os.RemoveAll(s.dir)) }

// Sampling specifies which parts of a source to sample.
type Sampling struct {
	Size int64 // number of bytes to sample from a text file
	// Indexed is true if the format has an index at the end of each file.
	Indexed bool
	// Whole is true if an indexed file must be read in full. Size is then ignored.
	Whole bool
	// Concatenable is true if the files are JSON lines, so that several of them can be concatenated into one sample.
	Concatenable bool
	Retry        *plan.Retry // see Options
}

// maxConcatenatedSplits limits the number of splits in one sample, because each one costs at least one request.
const maxConcatenatedSplits = 16

// FetchSample writes a sample of a source to a temporary file. For a text format, the sample is the first
// opts.Size+1 bytes; the extra byte shows a reader that more data follows. For an indexed format, the sample also
// includes the end of the file, or the entire file if the connector does not support range reads.
func FetchSample(ctx context.Context, e connector.Endpoint, opts Sampling) (s Sample, err error) {
	const op = "sample source"
	program, err := Find(plan.Scheme(e.URI))
	if err != nil {
		return s, err
	}
	c, err := New(program, e, Options{Log: os.Stderr, Retry: opts.Retry})
	if err != nil {
		return s, err
	}
	prefetcher, _ := ctx.Value(prefetcherKey{}).(*Prefetcher)
	prefetcher.adopt(e, c)
	keptOpen := false
	defer func() {
		if !keptOpen {
			err = errors.Join(err, c.Close())
		}
	}()
	l, err := prefetcher.snapshots(false).list(ctx, c)
	if err != nil {
		return s, err
	}
	if l.Table != nil {
		if prefetcher != nil {
			keptOpen, err = true, prefetcher.setIdle(e, c, true)
		}
		return Sample{Listing: &l}, err
	}
	if len(l.Splits) == 0 {
		return s, errs.E(errs.NotFound, op, "no data found at %s", e.URI).WithHint("check that the URI is correct")
	}
	types, err := c.Types(ctx)
	if err != nil {
		return s, err
	}
	f, err := os.CreateTemp("", "runink-sample-")
	if err != nil {
		return s, errs.E(errs.Unavailable, op, "%w", err)
	}
	first := l.Splits[0]
	s = Sample{File: f.Name(), MiddleOmitted: opts.skipsMiddle(l, first), HasUnsampledFiles: len(l.Splits) > 1}
	s.originals, s.sourceBytes = []KeptFile{{Name: first.Name, MiddleOmitted: s.MiddleOmitted}}, sourceBytes(l.Splits)
	for _, split := range l.Splits {
		s.Names = append(s.Names, split.Name)
	}
	s.Types, s.NativeTypes = types, map[string]string{}
	for _, t := range types {
		if t.Type == "" && t.Native == "" && t.Declared != "" { // The compiler applies its declaration.
			continue
		}
		s.NativeTypes[t.Name] = t.Native
		s.Columns = append(s.Columns, plan.Field{Name: t.Name, Type: t.Type, Nullable: t.Nullable, Layout: t.Layout})
		if t.Guessed {
			s.GuessedColumns = append(s.GuessedColumns, t.Name)
		}
	}
	concatenate := opts.Concatenable && len(l.Splits) > 1
	if len(s.Columns) == 0 {
		// Sample the other files first, because the connector cannot serve further requests while the first split is
		// kept open.
		err = s.sampleOthers(ctx, c, l, opts)
	}
	switch {
	case err != nil:
	case prefetcher != nil && !e.Follow && !opts.Indexed && !(concatenate && 0 <= first.Size && first.Size <= opts.Size):
		keptOpen, err = prefetcher.sampleAndKeep(ctx, c, l, opts.Size+1, f, concatenate)
		if err == nil && !keptOpen { // the first split is shorter than the sample size
			if _, err = f.Seek(0, io.SeekStart); err == nil {
				s.HasUnsampledFiles, err = concatSplits(ctx, c, l.Splits, f, opts.Size+1)
			}
		}
	case opts.Concatenable:
		s.HasUnsampledFiles, err = concatSplits(ctx, c, l.Splits, f, opts.Size+1)
	default:
		err = opts.copySplit(ctx, c, l, first, f)
	}
	info, statErr := f.Stat()
	err = errors.Join(err, statErr, f.Close())
	if err == nil {
		s.noteSize(s.File, info.Size(), opts)
	}
	typed := len(types) > 0 && !slices.ContainsFunc(types, func(c connector.Column) bool { return c.Type == "" })
	s.Empty = err == nil && info.Size() == 0 && len(s.ExtraFiles) == 0
	if s.Empty && !(e.Follow && typed) {
		err = errs.E(errs.Invalid, op, "%s is empty, so its columns cannot be inferred", e.URI).WithHint("try again when it has rows, or add a contract")
	}
	if err != nil {
		return s, errors.Join(err, s.Remove())
	}
	return s, nil
}

// noteSize records whether a sample has the extra byte that shows that more data follows.
func (s *Sample) noteSize(file string, size int64, opts Sampling) {
	if !opts.Indexed && size > opts.Size {
		s.Truncated = append(s.Truncated, file)
	}
}

// skipsMiddle reports whether the sample of a split omits the middle of the file.
func (opts Sampling) skipsMiddle(l connector.Listing, split connector.Split) bool {
	return opts.Indexed && !opts.Whole && l.Ranges && split.Size > 2*opts.Size
}

// copySplit writes the sample of one split to f.
func (opts Sampling) copySplit(ctx context.Context, c *Client, l connector.Listing, split connector.Split, f *os.File) error {
	copyRange := func(offset, length, limit int64) error {
		r, err := c.Read(ctx, split, offset, length)
		if err != nil {
			return err
		}
		_, err = io.Copy(io.NewOffsetWriter(f, offset), io.LimitReader(r, limit))
		return errors.Join(err, r.Close())
	}
	const noLimit = 1 << 62
	switch {
	case !opts.Indexed && l.Ranges && split.Size > opts.Size:
		return copyRange(0, opts.Size+1, noLimit)
	case !opts.Indexed:
		return copyRange(0, -1, opts.Size+1)
	case opts.skipsMiddle(l, split):
		return errors.Join(copyRange(0, opts.Size, noLimit), copyRange(split.Size-opts.Size, opts.Size, noLimit))
	}
	return copyRange(0, -1, noLimit)
}

// concatSplits writes consecutive splits to w, up to size bytes in total, and reports whether it omitted any splits.
func concatSplits(ctx context.Context, c *Client, splits []connector.Split, w io.Writer, size int64) (more bool, err error) {
	for i, split := range splits {
		if size <= 0 || i == maxConcatenatedSplits {
			return true, nil
		}
		r, err := c.Read(ctx, split, 0, -1)
		if err != nil {
			return false, err
		}
		boundary := &boundaryWriter{w: w}
		n, err := io.Copy(boundary, io.LimitReader(r, size))
		if err = errors.Join(err, r.Close()); err != nil {
			return false, err
		}
		// Add a newline if the split does not end with one. Compressed splits need no separator.
		size -= n
		if boundary.first == '{' && boundary.last == '}' && size > 0 {
			if _, err := io.WriteString(w, "\n"); err != nil {
				return false, err
			}
			size--
		}
	}
	return false, nil
}

// boundaryWriter is a writer that records the first and last bytes written to it.
type boundaryWriter struct {
	w           io.Writer
	first, last byte
}

// Write implements io.Writer.
func (e *boundaryWriter) Write(p []byte) (int, error) {
	if len(p) > 0 {
		if e.first == 0 {
			e.first = p[0]
		}
		e.last = p[len(p)-1]
	}
	return e.w.Write(p)
}
