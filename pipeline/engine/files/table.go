package files

import (
	"context"
	"os"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/sdk/connector"
)

// TableSource is a Source whose splits may have deleted rows. See connector.Tabular.
type TableSource interface {
	Source
	Deleted(ctx context.Context, split Split) (connector.Positions, error)
}

// SplitOf converts a connector's split. ranges and table come from its listing.
func SplitOf(s connector.Split, ranges bool, table *connector.TableSchema) Split {
	out := Split{Name: s.Name, Path: s.Name, Size: s.Size, Version: s.Version, Seekable: ranges, Estimate: s.Estimate, Readers: s.Readers}
	if table != nil {
		out.Table, out.File, out.Path = table, s.File, "" // A table's directory names have no meaning.
	}
	return out
}

// WithoutBounds returns a file without the statistics, which tasks and checkpoints do not need. f may be nil.
func WithoutBounds(f *connector.DataFile) *connector.DataFile {
	if f == nil {
		return nil
	}
	out := *f
	out.Bounds = nil
	return &out
}

// isLocal reports whether a split can be read without its connector. If the file is missing or has changed, the
// connector is asked for it after all, because it can name the cause.
func (s *Split) isLocal() bool {
	if s.File == nil || !s.File.Local {
		return false
	}
	info, err := os.Stat(s.Name)
	return err == nil && info.Mode().IsRegular() && info.Size() == s.Size
}

// Snapshot returns the table snapshot of the last file that was opened, or "" for any other source.
func (in *Input) Snapshot() string {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.snapshot
}

func (in *Input) recordSnapshot(split Split) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if split.Table != nil {
		in.snapshot = split.Table.Snapshot
	}
}

func (in *Input) deletedRows(ctx context.Context, split Split) (connector.Positions, error) {
	if split.File == nil || split.File.Deletes == "" {
		return nil, nil
	}
	src, ok := in.Source.(TableSource)
	if !ok {
		return nil, errs.E(errs.Internal, "read table", "this process cannot fetch the deleted rows")
	}
	return src.Deleted(ctx, split)
}

// Deleted returns the numbers of the file's deleted rows. Parts include those rows, so that an offset is always a
// position in the file.
func (c *ColumnReader) Deleted() connector.Positions { return c.deleted }

// liveRows returns how many of the file's next rows are not deleted.
func (c *ColumnReader) liveRows(rows int64) int64 {
	if len(c.deleted) == 0 {
		return rows
	}
	first := c.file.(format.RowCounter).NextRow()
	return rows - c.deleted.Count(first, first+rows)
}
