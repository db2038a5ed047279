package iceberg

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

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
	in, err := openInput(p.Parts, c.addedColumns)
	if err != nil {
		return err
	}
	if err := c.prepareTable(ctx, in, p); err != nil {
		return err
	}
	c.store.publication = digestOf(p.ID)
	var latest *table
	staged := &stagedRows{options: &c.options, in: in, replaces: p.Replaces}
	err = c.change(ctx, func(t *table) (*update, error) {
		latest = t
		done, err := t.has(p)
		if done || err != nil {
			return nil, err
		}
		u, err := staged.update(ctx, t)
		if err == nil {
			u.record(t, p)
		}
		return u, err
	})
	staged.releaseKeys(ctx)
	if err != nil {
		return err
	}
	// The rows are committed, so the run must not fail now. A later publication tries again.
	if err := c.sweep(ctx, latest, time.Now()); err != nil {
		slog.Warn("cannot look for abandoned temporary files", "error", err)
	}
	if staged.base == nil {
		return nil
	}
	if isFirst := p.Series != "" && !p.Follows && !p.AtLeastOnce; isFirst && c.operation != "" && staged.keepsRows {
		slog.Warn("the table has rows from before this stream, which stay even if the source has deleted them", "sink", e.Block, "hint", "if the table has no other writer, replace them with --reread")
	}
	if err := errors.Join(c.compact(ctx), c.expire(ctx)); err != nil {
		slog.Warn("cannot compact the table or expire its snapshots", "error", err)
	}
	return nil
}

// stagedRows holds the work for a publication that can stay valid after a conflict.
type stagedRows struct {
	*options
	in       input
	replaces bool   // see connector.Publication
	base     *table // the version whose columns the rows have; nil before the first attempt
	upsert   *upsert
	partial  *partialUpsert

	files     []iceberg.DataFile
	sources   []string // the versions of the files from which a partial upsert took values
	obsolete  []string // see update
	keepsRows bool     // the table had a snapshot, and the commit does not replace its rows
}

func (s *stagedRows) releaseKeys(ctx context.Context) {
	if s.upsert != nil {
		s.upsert.keys.reset(ctx)
	}
	s.upsert, s.partial = nil, nil
}

// bind prepares the rows for a table's current columns.
func (s *stagedRows) bind(ctx context.Context, t *table) (err error) {
	if u, err := s.schemaUpdate(t, s.in); err != nil {
		return err
	} else if u != nil {
		return errors.New("another writer has just changed the table's columns")
	}
	s.releaseKeys(ctx)
	s.base = t
	if s.mode != modeUpsert {
		return nil
	}
	if s.upsert, err = newUpsert(t, s.in, s.key); err != nil {
		return err
	}
	if err := s.upsert.load(ctx, s.operation); err != nil || s.resetsMissing {
		return err
	}
	s.partial, err = newPartialUpsert(t, s.upsert)
	return err
}

// stage makes s.files valid for a version of the table, and returns the files in which an upsert replaces rows.
func (s *stagedRows) stage(ctx context.Context, t *table) (replaced []*liveFile, err error) {
	stale := s.base == nil || s.base.UUID != t.UUID || s.upsert != nil && s.base.CurrentSchemaID != t.CurrentSchemaID
	if stale {
		if err := s.bind(ctx, t); err != nil {
			return nil, err
		}
	}
	rows := allExcept(nil)
	if s.upsert != nil {
		rows = s.upsert.added
	}
	if s.upsert != nil && (!s.replaces || s.partial != nil) {
		if replaced, err = s.upsert.search(ctx, t); err != nil {
			return nil, err
		}
	}
	var sources []string
	produce := func(emit rowFunc) error { return s.in.scan(t.fields(), rows, emit) }
	if s.partial != nil {
		for _, f := range replaced {
			sources = append(sources, f.version())
		}
		slices.Sort(sources)
		s.partial.table = t
		produce = func(emit rowFunc) error { return s.partial.scan(ctx, replaced, emit) }
	}
	if stale || !slices.Equal(sources, s.sources) {
		s.obsolete, s.sources = append(s.obsolete, pathsOf(s.files)...), sources
		s.files, err = t.writeData(ctx, t.fields(), produce)
	}
	return replaced, err
}

// update returns the commit for one version of the table. It has a snapshot even if no row changes, because only a
// new snapshot makes a second commit of the same publication conflict.
func (s *stagedRows) update(ctx context.Context, t *table) (*update, error) {
	replaced, err := s.stage(ctx, t)
	if err != nil {
		return nil, err
	}
	d := newDraft(t, s.files)
	d.removesAll = s.mode == modeReplace || s.upsert != nil && (s.upsert.truncates || s.replaces)
	s.keepsRows = !d.removesAll && t.current() != nil
	if s.upsert != nil && !d.removesAll {
		if err := s.upsert.deleteOldRows(ctx, d, replaced); err != nil {
			return nil, err
		}
	}
	u, err := d.finish(ctx)
	if err == nil {
		u.obsolete = s.obsolete
	}
	return u, err
}
