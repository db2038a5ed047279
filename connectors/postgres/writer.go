package postgres

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/sdk/connector"
)

// writer holds the cached metadata of a sink's table, and the connection of its session.
type writer struct {
	conn     *pgx.Conn
	endpoint parsedEndpoint
	table    *table
	columns  []sinkColumn
	carried  []sinkColumn // the columns in the carrier of the current publication
	version  string       // the version of the table definition when the columns were looked up
	staging  string       // the name of the sink's staging table
	claims   *claims      // nil if the sink records none
}

// newWriter looks up a sink's table.
func (s *sinkSession) newWriter(ctx context.Context, e connector.Endpoint) (*writer, error) {
	endpoint, err := parseEndpoint(e)
	if err != nil {
		return nil, err
	}
	if endpoint.sinkGroup() != s.group {
		return nil, connector.Invalid("change the URI in the pipeline instead of overriding it", "sink %s shares a transaction with the sinks of another database or user", e.Block)
	}
	w := &writer{conn: s.conn, endpoint: endpoint, staging: stagingTable(len(s.writers))}
	if err = w.loadMetadata(ctx, e.Columns); err == nil {
		return w, nil
	}
	if errors.Is(err, errNoTable) {
		columns := slicesx.Without(e.Columns, func(x connector.Column) bool {
			return endpoint.isOperationColumn(x) || x.Name == endpoint.addedColumns
		})
		for i, x := range columns {
			columns[i].Type = cmp.Or(e.Usage.Declared[x.Name], x.Type)
			columns[i].Declared = cmp.Or(e.Usage.Types[x.Name], x.Declared)
		}
		return nil, connector.Invalid("create it: "+createTableSQL(endpoint.Table, columns), "table %s does not exist", endpoint.Table)
	}
	return nil, w.explain(err)
}

func (w *writer) loadMetadata(ctx context.Context, inputColumns []connector.Column) (err error) {
	if w.table, err = findTable(ctx, w.conn, w.endpoint.Table); err != nil {
		return err
	}
	if w.version, err = w.definitionVersion(ctx); err != nil {
		return err
	}
	w.columns, err = w.table.columns(ctx, w.conn, &w.endpoint, inputColumns)
	return err
}

// definitionVersion returns a string that changes whenever the table's columns do. It lists the transactions that
// last wrote the columns' catalog rows.
func (w *writer) definitionVersion(ctx context.Context) (version string, err error) {
	err = w.conn.QueryRow(ctx, `SELECT coalesce(string_agg(xmin::text, ' ' ORDER BY attnum), '') FROM pg_attribute WHERE attrelid = to_regclass($1) AND attnum > 0`, w.table.name()).Scan(&version)
	return version, err
}

func (w *writer) explain(err error) error { return explain(err, "write table %s", w.endpoint.Table) }

// checkUnaltered fails if the columns have changed, because the staging table would round or reject values according
// to the old types.
func (w *writer) checkUnaltered(ctx context.Context) error {
	version, err := w.definitionVersion(ctx)
	if err == nil && version != w.version {
		err = errors.New("the table's columns are being altered")
	}
	return err
}

// tableWrite is the share of one sink in a transaction.
type tableWrite struct {
	*writer
	*connector.Publication
	lastTruncate *row // nil if no row has op=truncate
	rejected     []connector.Refused
	// These are filled only after a row error, if the sink netsChanges. They hold the last row of each key, the
	// invalid rows that the table does not need, and the deletes that are valid only without their other values.
	lastChanges, omitted, reduced connector.Positions
}

// strict reports whether a rejected row fails the transaction.
func (w *tableWrite) strict() bool { return w.Refuse == nil }

// replaces reports whether the publication is the first of an upsert after --reread.
func (w *tableWrite) replaces() bool {
	return (w.Replaces || w.endpoint.replaces) && w.endpoint.mode == modeUpsert
}

// isComplete reports whether the rows of this publication take the place of all the sink's earlier rows.
func (w *tableWrite) isComplete() bool { return w.lastTruncate != nil || w.replaces() }

// write loads the rows into the table, regardless of the other tables.
func (w *tableWrite) write(ctx context.Context) error {
	if w.endpoint.deletesRows() {
		for i := range w.Parts { // wait before locking, or other writers would block until the run finishes
			if err := w.Parts[i].End(ctx); err != nil {
				return err
			}
		}
		if err := w.deleteOldRows(ctx); err != nil {
			return err
		}
	}
	if err := w.truncate(ctx, anyRow); err != nil {
		return err
	}
	l, err := w.newLoader(ctx, anyRow)
	if err == nil {
		w.rejected, err = l.load(ctx)
	}
	return err
}

// truncate deletes the sink's rows that satisfy a condition (see anyRow) if the publication is complete. It does not use
// TRUNCATE, which would block readers and show an empty table to their older snapshots. A replacement must keep the
// values of the columns that the sink does not write.
func (w *tableWrite) truncate(ctx context.Context, deletable string) error {
	if w.lastTruncate == nil && (!w.replaces() || w.table.hasOtherColumns) {
		return nil
	}
	_, err := w.conn.Exec(ctx, w.deleteWhere(w.ownRows()+" AND "+deletable))
	return err
}

// checkSomeWritten fails a publication that would delete the table's earlier rows, although the table has refused all new ones.
func (w *tableWrite) checkSomeWritten() error {
	var rows int64
	for i := range w.Parts {
		rows += w.Parts[i].Rows
	}
	if rows == 0 || int64(len(w.rejected)) < rows || !w.endpoint.deletesRows() && !w.replaces() {
		return nil
	}
	return connector.Invalid("correct the rows or the table, which keeps its earlier rows", "the table has refused all rows, the first because: %s", w.rejected[0].Reason)
}

func (w *tableWrite) reportRejected() error {
	if len(w.rejected) > 0 && w.strict() {
		return connector.Invalid("send rejected rows to a @dlq again, or use on_error=skip", "an earlier attempt already wrote table %s and skipped %d rejected rows", w.endpoint.Table, len(w.rejected))
	}
	slices.SortFunc(w.rejected, func(a, b connector.Refused) int {
		return cmp.Or(cmp.Compare(a.Part, b.Part), cmp.Compare(a.Row, b.Row))
	})
	for _, r := range w.rejected {
		if err := w.Refuse(r); err != nil {
			return err
		}
	}
	return nil
}
