package main

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/sdk/connector"
)

// reach is a query for what DELETE on a table would change beside its rows: the tables with a foreign key that cascades, or
// sets null or a default. DELETE also empties partitions and children, and the tables behind a view. Of a view, all tables
// that it reads count: the catalog does not tell which one it writes. Only keys within one table and its partitions are harmless.
const reach = `WITH RECURSIVE edges AS (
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

// replaceable refuses a table whose rows cannot be deleted without a change to other tables.
func (t *table) replaceable(ctx context.Context, c *pgx.Conn) error {
	others, err := texts(ctx, c, reach, t.oid)
	if err != nil || len(others) == 0 {
		return err
	}
	return connector.InvalidField(optionMode, "write mode=upsert and key=, which deletes no row",
		"mode=replace would also delete or change rows of %s, by a foreign key with ON DELETE", strings.Join(others, ", "))
}

// empty deletes the rows of a table. Readers see them until the commit. Other writers wait, or their rows would stay; so does
// who adds a foreign key.
func (t *table) empty(ctx context.Context, c *pgx.Conn) error {
	if _, err := c.Exec(ctx, "LOCK TABLE "+t.name()+" IN SHARE ROW EXCLUSIVE MODE"); err != nil {
		return err
	}
	if err := t.replaceable(ctx, c); err != nil {
		return err
	}
	_, err := c.Exec(ctx, "DELETE FROM "+t.name())
	return err
}
