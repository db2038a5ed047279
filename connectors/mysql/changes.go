package mysql

import (
	"bytes"
	"context"
	"database/sql/driver"
	"errors"
	"slices"

	"github.com/go-mysql-org/go-mysql/replication"
)

func (r *cdcReader) nameOf(m *replication.TableMapEvent) tableName {
	return r.server.canonical(tableName{string(m.Schema), string(m.Table)})
}

// watches reports whether the logged rows of a table must be decoded.
func (r *cdcReader) watches(name tableName) bool {
	return slices.ContainsFunc(r.tables, func(t *followedTable) bool {
		return t.Name == name || slices.ContainsFunc(t.Cascades, func(c cascade) bool { return c.Parent == name })
	})
}

// hasCompleteRows reports whether an event has all values of its rows. The library has no type for an update with
// partial JSON values.
func hasCompleteRows(e *replication.RowsEvent) bool {
	return e.Type() != replication.EnumRowsEventTypeUnknown && !slices.ContainsFunc(e.SkippedColumns, func(skipped []int) bool { return len(skipped) > 0 })
}

// apply turns logged rows into changes. It looks for gaps first, so that a transaction with a gap is withheld as a
// whole.
func (r *cdcReader) apply(ctx context.Context, events []*replication.RowsEvent) error {
	for _, e := range events {
		name := r.nameOf(e.Table)
		for _, t := range r.tables {
			if cause := r.gapIn(e, name, t); cause != "" {
				if err := r.repair(cause, t); err != nil {
					return err
				}
			}
		}
	}
	for _, e := range events {
		name := r.nameOf(e.Table)
		for _, t := range r.tables {
			if err := r.applyEvent(ctx, t, name, e); err != nil {
				return explain(err, "read a change of table %s", name)
			}
		}
	}
	return nil
}

// gapIn returns the reason why an event of the named table does not show all that happened to t, or "".
func (r *cdcReader) gapIn(e *replication.RowsEvent, name tableName, t *followedTable) string {
	if t.part(name) != nil && !hasCompleteRows(e) {
		return "a session has logged incomplete rows (binlog_row_image or binlog_row_value_options)"
	}
	for _, c := range t.Cascades {
		if r.fires(e, name, &c) && !r.canApply(t, &c, e) {
			t.hasUnloggedCascades = true
			return c.cause()
		}
	}
	return ""
}

// fires reports whether an event of the named table may have changed rows through c without logging them.
func (r *cdcReader) fires(e *replication.RowsEvent, name tableName, c *cascade) bool {
	return c.Parent == name && !r.logsCascades(e) && c.firedBy(e)
}

// logsCascades reports whether the log has the rows that an event has changed through foreign keys. The server's setting
// does not tell, because a replica leaves the cascades of an older primary to InnoDB.
func (r *cdcReader) logsCascades(e *replication.RowsEvent) bool {
	const useSQLForeignKey = 1 << 4 // USE_SQL_FOREIGN_KEY_F, from MySQL 9.6 onwards
	return !r.server.isMariaDB() && e.Flags&useSQLForeignKey != 0
}

func (r *cdcReader) applyEvent(ctx context.Context, t *followedTable, name tableName, e *replication.RowsEvent) (err error) {
	if part := t.part(name); part != nil && t.Stage != stageStale {
		err = r.applyTo(ctx, t, part, e)
	}
	for i := 0; i < len(t.Cascades) && t.Stage != stageStale && err == nil; i++ {
		switch c := &t.Cascades[i]; {
		case !r.fires(e, name, c):
		case t.InexactLinks: // since an earlier row of this transaction
			err = r.repair(c.cause(), t)
		default:
			err = r.applyCascade(ctx, t, i, e)
		}
	}
	return err
}

func (r *cdcReader) applyTo(ctx context.Context, t *followedTable, part *definition, e *replication.RowsEvent) error {
	d := t.decoders[part.Name]
	if d == nil || d.tableID != e.TableID {
		columns, err := r.server.logColumns(ctx, e.Table, part.selected())
		if errors.Is(err, errColumnNotLogged) {
			return r.repair(err.Error(), t)
		}
		if err != nil {
			return err
		}
		d = &logDecoder{tableID: e.TableID, columns: columns, encoder: newRowEncoder(part, t.source.Usage.NotNull)}
		t.decoders[part.Name] = d
	}
	r.tx.applied = true
	for i, logged := range e.Rows {
		if err := d.decode(ctx, logged); err != nil {
			return err
		}
		switch {
		case e.Type() == replication.EnumRowsEventTypeInsert:
			t.insert(&d.row)
		case e.Type() == replication.EnumRowsEventTypeDelete:
			t.delete(&d.row)
		case i%2 == 1: // an update has the old row and then the new row
			t.update(&d.previous, &d.row)
		}
		if err := r.flushIfFull(t); err != nil {
			return err
		}
	}
	return nil
}

// logDecoder converts the logged rows of a table. It is valid until the table's ID changes, a statement is logged, or
// a new file of the log starts. The ID alone is not enough, because the server reuses IDs after a restart.
type logDecoder struct {
	tableID       uint64
	columns       []logColumn
	encoder       *rowEncoder
	values        []driver.Value
	previous, row encodedRow // the last two rows
}

func (d *logDecoder) decode(ctx context.Context, logged []any) (err error) {
	if d.values, err = appendConverted(ctx, d.values[:0], d.columns, logged); err != nil {
		return err
	}
	d.previous, d.row = d.row, d.previous
	return d.encoder.encode(&d.row, d.values)
}

func (r *cdcReader) forgetDecoders() {
	for _, t := range r.tables {
		clear(t.decoders)
	}
}

func (t *followedTable) insert(row *encodedRow) {
	t.InexactLinks = t.InexactLinks || row.inexact
	if t.Key == nil {
		t.changes.Add(row.object)
	} else {
		t.changes.Put(row.key, row.object)
	}
}

func (t *followedTable) delete(row *encodedRow) {
	if t.Key == nil {
		t.changes.Remove(row.object)
	} else {
		t.changes.Delete(row.key)
	}
}

func (t *followedTable) update(before, after *encodedRow) {
	if t.Key == nil {
		t.changes.Replace(before.object, after.object)
		return
	}
	if !bytes.Equal(before.key, after.key) {
		t.delete(before)
	}
	t.insert(after)
}
