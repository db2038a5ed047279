package postgres

import (
	"context"
	"strings"

	"github.com/runink/runink/sdk/connector"
)

// cascadeQuery finds the other tables that a DELETE on a table would modify through a foreign key with CASCADE, SET
// NULL or SET DEFAULT. The DELETE also empties partitions, child tables and a view's base tables, so foreign keys to
// those tables count too. All of a view's base tables are included, because the catalog does not show which of them
// the view writes to. Only foreign keys within one table and its partitions are harmless.
const cascadeQuery = `WITH RECURSIVE edges AS (
		SELECT inhparent AS above, inhrelid AS below FROM pg_inherits
		UNION ALL SELECT ev_class, refobjid FROM pg_rewrite r JOIN pg_depend ON classid = 'pg_rewrite'::regclass AND objid = r.oid
			WHERE refclassid = 'pg_class'::regclass AND ev_type IN ('1', '4')
	), emptied AS (
		SELECT $1::oid AS id UNION SELECT below FROM edges JOIN emptied ON above = id
	), own AS (
		SELECT $1::oid AS id UNION SELECT inhrelid FROM pg_inherits JOIN own ON inhparent = id
	)
	SELECT DISTINCT conrelid::regclass::text FROM pg_constraint
	WHERE contype = 'f' AND confdeltype IN ('c', 'n', 'd') AND confrelid IN (TABLE emptied) 
		AND conrelid <> confrelid AND conrelid NOT IN (TABLE own) ORDER BY 1`

// checkReplaceable returns an error if deleting the table's rows would modify other tables.
func (w *writer) checkReplaceable(ctx context.Context) error {
	if w.endpoint.mode == modeOverwrite {
		if err := w.checkOverwritable(ctx); err != nil {
			return err
		}
	}
	affectedTables, err := queryStrings(ctx, w.conn, cascadeQuery, w.table.oid)
	if err != nil || len(affectedTables) == 0 {
		return err
	}
	return connector.InvalidField(optionMode, "use mode=upsert with key=, which does not delete rows",
		"mode=%s would also delete or modify rows of %s, through a foreign key with ON DELETE", w.endpoint.mode, strings.Join(affectedTables, ", "))
}

// deleteOldRows deletes all rows of the table, or those of the partition. Readers still see them until the commit. The lock
// blocks other writers, whose rows would otherwise survive, and any transaction that adds a foreign key.
func (w *writer) deleteOldRows(ctx context.Context) error {
	if _, err := w.conn.Exec(ctx, "LOCK TABLE "+w.table.name()+" IN SHARE ROW EXCLUSIVE MODE"); err != nil {
		return err
	}
	if err := w.checkReplaceable(ctx); err != nil {
		return err
	}
	statement := "DELETE FROM " + w.table.name()
	if w.endpoint.mode == modeOverwrite {
		statement += " WHERE " + rangeCondition(w.endpoint.timeRange)
	}
	_, err := w.conn.Exec(ctx, statement)
	return err
}
