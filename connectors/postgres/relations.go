package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/sdk/connector"
)

// relationsQuery returns a connector.Relation for the table with the OID $1, or else for the query $2, and for all
// that it reads. $3 is the name of the database. The query has the OID 0. It needs no privileges.
//
// The transaction has locked the query's relations, but also those behind its views, so their names must occur in it.
// pg_depend has the columns that a view uses, unless the view uses a whole row, which the server prints as "t.*".
const relationsQuery = `WITH RECURSIVE uses (reader, rel, attnum) AS (
		SELECT w.ev_class, d.refobjid, d.refobjsubid FROM pg_rewrite w JOIN pg_depend d ON d.objid = w.oid
		WHERE w.ev_type = '1' AND d.classid = 'pg_rewrite'::regclass AND d.refclassid = 'pg_class'::regclass AND d.refobjid <> w.ev_class
		UNION ALL
		SELECT 0::oid, c.oid, 0 FROM pg_locks l JOIN pg_class c ON c.oid = l.relation
		WHERE l.pid = pg_backend_pid() AND c.relkind IN ('r', 'p', 'v', 'm', 'f')
			AND $2::text ~* ('(^|\W)' || regexp_replace(c.relname::text, '\W', '.+', 'g') || '(\W|$)')
	), reached (rel, query) AS (
		SELECT $1::oid, coalesce(pg_get_viewdef($1::oid, true), $2::text)
		UNION SELECT u.rel, pg_get_viewdef(u.rel, true) FROM reached r JOIN uses u ON u.reader = r.rel
	), descendants (rel, member) AS (
		SELECT rel, rel FROM reached UNION SELECT rel, inhrelid FROM descendants JOIN pg_inherits ON inhparent = member
	), family (rel, member) AS (
		TABLE descendants UNION SELECT rel, inhparent FROM family JOIN pg_inherits ON inhrelid = member
	), names (rel, name) AS (
		SELECT c.oid, concat_ws('.', $3::text, nspname, relname) FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
		WHERE c.oid IN (SELECT member FROM family)
	)
	SELECT json_build_object('name', own.name, 'query', r.query,
		'columns', ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = r.rel AND attnum > 0 AND NOT attisdropped ORDER BY attnum),
		'shares_rows', ARRAY(SELECT name FROM family f JOIN names n ON n.rel = f.member WHERE f.rel = r.rel AND f.member <> r.rel ORDER BY 1),
		'reads', (SELECT json_object_agg(name, ARRAY(
				SELECT attname FROM pg_attribute WHERE attrelid = u.rel AND attnum > 0 AND NOT attisdropped
					AND (attnum = ANY(used) OR r.rel = 0 OR strpos(r.query, '.*') > 0)))
			FROM (SELECT rel, array_agg(attnum) AS used FROM uses WHERE reader = r.rel GROUP BY rel) u JOIN names USING (rel)))
	FROM reached r LEFT JOIN names own USING (rel) ORDER BY r.rel <> $1::oid`

// Relations implements connector.Relational.
func (d *database) Relations(ctx context.Context, e connector.Endpoint) ([]connector.Relation, error) {
	p, err := parseEndpoint(e)
	if err != nil {
		return nil, err
	}
	c, err := connect(ctx, &p, e.Auth)
	if err != nil {
		return nil, err
	}
	defer closeNow(ctx, c)
	relations, err := p.relations(ctx, c)
	return relations, explain(err, "inspect %s", p.SourceName())
}

func (p *parsedEndpoint) relations(ctx context.Context, c *pgx.Conn) ([]connector.Relation, error) {
	from, err := p.beginRead(ctx, c)
	if err != nil {
		return nil, err
	}
	// The planner overestimates recursive queries, and would spend seconds on compiling this one. Old servers have no JIT.
	if _, err := c.Exec(ctx, `SELECT set_config(name, 'off', true) FROM pg_settings WHERE name = 'jit'`); err != nil {
		return nil, err
	}
	rows, err := c.Query(ctx, relationsQuery, from.oid, p.Query, p.Database)
	if err != nil {
		return nil, err
	}
	relations, err := pgx.CollectRows(rows, pgx.RowTo[connector.Relation])
	if err != nil || p.Query == "" {
		return relations, err
	}
	columns, err := columnsOf(ctx, c, from.text)
	for _, column := range columns {
		relations[0].Columns = append(relations[0].Columns, column.name)
	}
	return relations, err
}
