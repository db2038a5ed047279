package connect

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/sdk/connector"
)

const (
	// maxExtraFiles limits the number of files that are sampled in addition to the first. Each one costs one or two
	// requests.
	maxExtraFiles = 15
	// extraSampleSize is the number of bytes to read from each additional file. It is large enough for a bzip2 block and
	// for the footer of most Parquet files.
	extraSampleSize = 1 << 20
	// maxFullReadSize is the size limit for an additional file that must be read in full to determine its columns.
	maxFullReadSize = 16 << 20
)

// sampleOthers samples additional files of a source. The files are spread across the listing and include the last
// one, because columns are usually added and dropped over time.
func (s *Sample) sampleOthers(ctx context.Context, c *Client, l connector.Listing, opts Sampling) (err error) {
	const op = "sample source"
	last, size := len(l.Splits)-1, int64(0)
	for _, split := range l.Splits {
		size += split.Size
	}
	// JSON lines sources need no additional samples in two cases. If the connector has no range support, the splits
	// hold messages rather than files. If the files are few and short, the first sample already contains all of
	// them.
	if last == 0 || opts.Concatenable && (!l.Ranges || last < maxConcatenatedSplits && size <= opts.Size) {
		return nil
	}
	if s.dir, err = os.MkdirTemp("", "runink-samples-"); err != nil {
		return errs.E(errs.Unavailable, op, "%w", err)
	}
	// Sample each file at the full sample size until one is large enough that it certainly has rows. The files so
	// far may be empty, in which case the column types must be inferred from the next file. Later files need only
	// extraSampleSize bytes.
	hasRows := l.Splits[0].Size > extraSampleSize
	for i, n := 1, min(last, maxExtraFiles); i <= n; i++ {
		split, splitOpts := l.Splits[i*last/n], opts
		if hasRows {
			splitOpts.Size = extraSampleSize
		}
		if split.Size == 0 || opts.Indexed && !splitOpts.skipsMiddle(l, split) && (split.Size < 0 || split.Size > maxFullReadSize) {
			continue
		}
		hasRows = hasRows || split.Size > extraSampleSize
		name := filepath.Join(s.dir, strconv.Itoa(i), fileName(split))
		if err := os.Mkdir(filepath.Dir(name), 0o700); err != nil {
			return errs.E(errs.Unavailable, op, "%w", err)
		}
		s.noteSize(name, split.Size, splitOpts)
		f, err := os.Create(name)
		if err != nil {
			return errs.E(errs.Unavailable, op, "%w", err)
		}
		if err := errors.Join(splitOpts.copySplit(ctx, c, l, split, f), f.Close()); err != nil {
			return err
		}
		s.ExtraFiles = append(s.ExtraFiles, name)
		s.originals = append(s.originals, KeptFile{Name: split.Name, MiddleOmitted: splitOpts.skipsMiddle(l, split)})
	}
	return nil
}

// fileName returns the base name of a split, for use in messages about its sample.
func fileName(split connector.Split) string {
	name := filepath.Base(split.Name)
	if len(name) > 200 || name == "." || !filepath.IsLocal(name) || strings.ContainsRune(name, 0) {
		return "another file"
	}
	return name
}
