package connect

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"math"
	"os"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
)

// snapshots holds the listings of tables, so that all blocks that name a table read the same snapshot.
type snapshots struct{ byEndpoint sync.Map }

// list is like Client.Splits, but lists each table only once. s may be nil.
func (s *snapshots) list(ctx context.Context, c *Client) (connector.Listing, error) {
	if s == nil {
		return c.Splits(ctx)
	}
	kept, ok := s.byEndpoint.Load(c.dataset)
	if !ok {
		l, err := c.Splits(ctx)
		if err != nil || l.Table == nil {
			return l, err
		}
		kept, _ = s.byEndpoint.LoadOrStore(c.dataset, l)
	}
	return kept.(connector.Listing), nil
}

// Deleted returns the deleted rows of a table's file.
func (c *Client) Deleted(ctx context.Context, s connector.Split) (deleted connector.Positions, err error) {
	if s.File.Deletes == "" {
		return nil, nil
	}
	split, err := json.Marshal(s)
	if err != nil {
		return nil, errs.E(errs.Internal, "call connector", "%w", err)
	}
	err = c.withRetries(ctx, func() error {
		return c.callWithData(ctx, wire.Request{Op: wire.OpDeleted, Split: split}, nil, func(data io.Reader) (err error) {
			deleted, err = io.ReadAll(data)
			return err
		})
	})
	return deleted, err
}

// deletedRows is a connector's answer about a file, which the tasks that read the file's ranges share.
type deletedRows struct {
	name, deletes string
	positions     connector.Positions
}

// Deleted implements files.TableSource.
func (s *Source) Deleted(ctx context.Context, split files.Split) (connector.Positions, error) {
	if last := s.lastDeleted.Load(); last != nil && last.name == split.Name && last.deletes == split.File.Deletes {
		return last.positions, nil
	}
	positions, err := s.client.Deleted(ctx, splitOf(split))
	if err == nil {
		s.lastDeleted.Store(&deletedRows{split.Name, split.File.Deletes, positions})
	}
	return positions, err
}

// FirstRows returns up to limit rows of a listed table, in the form of format.Table.Rows.
func FirstRows(ctx context.Context, e connector.Endpoint, l *connector.Listing, f format.Columnar, fields []plan.Field, limit int) (rows [][]*string, err error) {
	program, err := Find(plan.Scheme(e.URI))
	if err != nil {
		return nil, err
	}
	c, err := New(program, e, Options{Log: os.Stderr})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	for i := 0; i < len(l.Splits) && len(rows) < limit; i++ {
		split := l.Splits[i]
		deleted, err := c.Deleted(ctx, split)
		if err != nil {
			return nil, err
		}
		src, needed := columns.SourceOf(fields).ForTableFile(l.Table, split.File), limit+int(deleted.Count(0, math.MaxInt64))
		err = columns.EachOf(f, src, splitRanges{ctx, c, split}, split.Size, needed, func(r *columns.Rows, row int) {
			if len(rows) < limit && !deleted.Has(r.FirstRow+int64(row-r.From)) {
				rows = append(rows, r.Cells(row))
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return rows, nil
}

// splitRanges reads a split with one request for each range.
type splitRanges struct {
	ctx    context.Context
	client *Client
	split  connector.Split
}

// ReadAt implements io.ReaderAt.
func (s splitRanges) ReadAt(p []byte, offset int64) (int, error) {
	r, err := s.client.Read(s.ctx, s.split, offset, max(min(int64(len(p)), s.split.Size-offset), 0))
	if err != nil {
		return 0, err
	}
	data, err := io.ReadAll(r)
	if err = errors.Join(err, r.Close()); err == nil && len(data) < len(p) {
		err = io.EOF
	}
	return copy(p, data), err
}
