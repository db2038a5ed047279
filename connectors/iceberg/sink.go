package iceberg

import (
	"context"
	"errors"
	"log/slog"
	"slices"

	"github.com/apache/iceberg-go"

	"github.com/runink/runink/sdk/connector"
)

var _ connector.Checker = (*tables)(nil)

// Publish implements connector.Sink.
func (s *tables) Publish(ctx context.Context, e connector.Endpoint, p connector.Publication) error {
	c, err := s.openFor(e, p.ID)
	if err != nil {
		return err
	}
	in, err := openInput(p.Parts, c.addedColumns)
	if err != nil {
		return err
	}
	for i := range in {
		in[i].keepsDigits = e.Usage.KeepsTypes
	}
	rows := &pendingRows{options: &c.options, in: in, ownership: e.Ownership, replaces: p.Replaces || e.Replaces}
	err = c.commitOnce(ctx, p, in, rows.update)
	rows.releaseKeys(ctx)
	if err != nil {
		return err
	}
	// The rows are committed, so the run must not fail now. A later publication tries again.
	if err := c.cleanUp(ctx, p); err != nil {
		slog.Warn("cannot delete the files of earlier attempts", "error", err)
	}
	if rows.base == nil {
		return nil
	}
	if isFirst := p.Series != "" && !p.Follows && !p.AtLeastOnce; isFirst && c.operation != "" && rows.keepsRows {
		slog.Warn("the table has rows from before this stream, which stay even if the source has deleted them", "sink", e.Block, "hint", "if the table has no other writer, replace them with --reread")
	}
	c.maintain(ctx, c.compact)
	return nil
}

// openFor returns a client whose new files belong to a publication.
func (s *tables) openFor(e connector.Endpoint, id string) (*client, error) {
	c, err := s.open(e)
	if err != nil {
		return nil, err
	}
	c.store.publication, c.store.mark = digestOf(id), markOf(e.URI, id)
	return c, nil
}

// commitOnce gives the table the columns of in, and commits the snapshot that prepare makes, unless the table already
// has the publication.
func (c *client) commitOnce(ctx context.Context, p connector.Publication, in input, prepare func(context.Context, *table) (*update, error)) error {
	if err := c.prepareTable(ctx, in, p); err != nil {
		return err
	}
	return c.change(ctx, func(t *table) (*update, error) {
		if done, err := t.has(p); done || err != nil {
			return nil, err
		}
		u, err := prepare(ctx, t)
		if err == nil {
			u.record(t, p)
		}
		return u, err
	})
}

// maintain does the work that follows a commit. It is best effort.
func (c *client) maintain(ctx context.Context, compact func(context.Context) error) {
	c.store.mark = "" // A repeated commit would take the merged files for those of a failed attempt.
	if err := errors.Join(compact(ctx), c.expire(ctx)); err != nil {
		slog.Warn("cannot compact the table or expire its snapshots", "error", err)
	}
}

// pendingRows holds the work for a publication that can stay valid after a conflict.
type pendingRows struct {
	*options
	in        input
	ownership *connector.Ownership
	replaces  bool   // see connector.Publication
	base      *table // the version whose columns the rows have; nil before the first attempt
	upsert    *upsert
	partial   *partialUpsert

	files     []iceberg.DataFile
	adopted   []iceberg.DataFile // staged data files, and their delete files
	sources   []string           // the versions of the files from which a partial upsert took values
	obsolete  []string           // see update
	keepsRows bool               // the table had a snapshot, and the commit does not replace its rows
}

func (s *pendingRows) releaseKeys(ctx context.Context) {
	if s.upsert != nil {
		s.upsert.keys.reset(ctx)
	}
	s.upsert, s.partial = nil, nil
}

// bind prepares the rows for a table's current columns.
func (s *pendingRows) bind(ctx context.Context, t *table) (err error) {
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
	if err := s.upsert.load(ctx, s.operation); err != nil {
		return err
	}
	s.partial, err = newPartialUpsert(t, s.upsert, s.resetsMissing)
	return err
}

// write makes s.files valid for a version of the table, and returns the files in which an upsert replaces rows.
func (s *pendingRows) write(ctx context.Context, t *table) (replaced []*liveFile, err error) {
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
	keepsValues := s.partial != nil && s.partial.keepsValues
	if s.upsert != nil && (!s.replaces || keepsValues) {
		if replaced, err = s.upsert.search(ctx, t); err != nil {
			return nil, err
		}
	}
	var sources []string
	adoptable := s.in.without(func(f inputFile) bool { return !s.canAdopt(t, f) })
	others := s.in.without(func(f inputFile) bool { return s.canAdopt(t, f) })
	produce := func(emit rowFunc) error { return others.scan(t.fields(), rows, emit) }
	fields := t.fields()
	if keepsValues || s.partial != nil && len(replaced) > 0 {
		for _, f := range replaced {
			sources = append(sources, f.version())
		}
		slices.Sort(sources)
		s.partial.table = t
		adoptable = nil
		fields = s.partial.withRowID(fields)
		produce = func(emit rowFunc) error { return s.partial.scan(ctx, replaced, emit) }
	}
	if stale || !slices.Equal(sources, s.sources) {
		s.obsolete, s.sources = append(s.obsolete, pathsOf(s.files)...), sources
		if s.adopted, err = s.adopt(ctx, t, adoptable); err != nil {
			return nil, err
		}
		s.files, err = t.writeData(ctx, fields, produce)
	}
	return replaced, err
}

// update returns the commit for one version of the table. It has a snapshot even if no row changes, because only a
// new snapshot makes a second commit of the same publication conflict.
func (s *pendingRows) update(ctx context.Context, t *table) (*update, error) {
	replaced, err := s.write(ctx, t)
	if err != nil {
		return nil, err
	}
	d := newDraft(t, slices.Concat(s.adopted, s.files))
	d.removesAll = s.upsert != nil && (s.upsert.truncates || s.replaces)
	if d.removesAll && s.ownership != nil {
		if err := s.checkRemoval(ctx, t); err != nil {
			return nil, err
		}
	}
	if err := s.removeOverwritten(ctx, d); err != nil {
		return nil, err
	}
	s.keepsRows = !d.removesAll && t.current() != nil
	if s.upsert != nil && !d.removesAll {
		if err := s.upsert.found.deleteRows(ctx, d, replaced); err != nil {
			return nil, err
		}
	}
	u, err := d.finish(ctx)
	if err != nil {
		return nil, err
	}
	u.obsolete = s.obsolete
	if s.ownership != nil && (d.removesAll || t.hasOnlyRowsOf(s.ownership.Writer)) {
		u.snapshot.Summary[summarySoleWriter] = s.ownership.Writer
	}
	return u, nil
}
