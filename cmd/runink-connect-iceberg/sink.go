package main

import (
	"context"
	"errors"
	"log/slog"

	"github.com/apache/iceberg-go"

	"github.com/runink/runink/sdk/connector"
)

var _ connector.Checker = (*tables)(nil)

// Publish implements connector.Sink.
func (s *tables) Publish(ctx context.Context, e connector.Endpoint, p connector.Publication) error {
	c, err := s.open(e)
	if err != nil {
		return err
	}
	in, err := openInput(p.Parts)
	if err != nil {
		return err
	}
	if err := c.prepareTable(ctx, in, p); err != nil {
		return err
	}
	var staged *stagedRows
	err = c.change(ctx, func(t *table) (*update, error) {
		done, err := t.has(p)
		if done || err != nil {
			return nil, err
		}
		if staged == nil || staged.tableUUID != t.UUID {
			if staged, err = c.stage(ctx, t, in); err != nil {
				return nil, err
			}
		}
		u, err := staged.update(ctx, t)
		if err == nil {
			u.record(t, p)
		}
		return u, err
	})
	if err != nil || staged == nil {
		return err
	}
	// The rows are committed, so the run must not fail now. The next publication tries again.
	if err := errors.Join(c.compact(ctx), c.expire(ctx)); err != nil {
		slog.Warn("cannot compact the table or expire its snapshots", "error", err)
	}
	return nil
}

// stagedRows is a publication whose data files are written. They stay valid after a conflict.
type stagedRows struct {
	tableUUID string
	files     []iceberg.DataFile
	replaces  bool
	upsert    *upsert
}

func (c *client) stage(ctx context.Context, t *table, in input) (s *stagedRows, err error) {
	if u, err := c.schemaUpdate(t, in); err != nil {
		return nil, err
	} else if u != nil {
		return nil, errors.New("another writer has just changed the table's columns")
	}
	s = &stagedRows{tableUUID: t.UUID, replaces: c.mode == modeReplace}
	rows := allExcept(nil)
	if c.mode == modeUpsert {
		if s.upsert, err = newUpsert(t, in, c.key, c.operation); err != nil {
			return nil, err
		}
		rows, s.replaces = s.upsert.added, s.upsert.truncates
	}
	s.files, err = t.writeData(ctx, t.fields(), func(emit rowFunc) error { return in.scan(t.fields(), rows, emit) })
	return s, err
}

// update returns the commit for one version of the table. It has a snapshot even if no row changes, because only a
// new snapshot makes a second commit of the same publication conflict.
func (s *stagedRows) update(ctx context.Context, t *table) (*update, error) {
	d := newDraft(t, s.files)
	d.removesAll = s.replaces
	if s.upsert != nil && !s.replaces && t.current() != nil {
		if err := s.upsert.deleteOldRows(ctx, d); err != nil {
			return nil, err
		}
	}
	return d.finish(ctx)
}
