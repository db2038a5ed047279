package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/runink/runink/sdk/connector"
)

// ledger is a table beside a sink's that says what was published, with the rows that were refused.
type ledger struct{ base, columns, rights string }

const ledgerColumns = "name text NOT NULL, at timestamptz NOT NULL DEFAULT now(), refused jsonb"

// ledgerOf returns the ledger of a publication: runs that end have a row each, and a series has one for its last publication.
func ledgerOf(p *connector.Publication) ledger {
	if p.Series == "" {
		return ledger{"runink_published", "id text PRIMARY KEY, " + ledgerColumns, "read and insert"}
	}
	return ledger{"runink_series", "series text PRIMARY KEY, number bigint NOT NULL, id text NOT NULL, " + ledgerColumns, "read, insert and update"}
}

func (l ledger) make(ctx context.Context, c *pgx.Conn, t *table) error {
	name := quote(t.schema, l.base)
	create := "CREATE TABLE IF NOT EXISTS " + name + " (" + l.columns + ")"
	_, err := find(ctx, c, name)
	if !errors.Is(err, errNoTable) {
		return err
	}
	if _, err = c.Exec(ctx, create); err == nil {
		return nil
	}
	// Of publishers that create it at the same time, all but one get an error, of several kinds.
	if _, missing := find(ctx, c, name); missing == nil {
		return nil
	}
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.Code == "42501" {
		return connector.Invalid("have the owner of the schema create it once, with the right to "+l.rights+": "+create, "this user may not create table %s", name)
	}
	return err
}

// published looks for a publication, and returns the rows that were left out. It waits for another publisher of the same
// one, and the transaction then keeps others out.
func published(ctx context.Context, c *pgx.Conn, t *table, p *connector.Publication) (refused []connector.Refused, done bool, err error) {
	if _, err := c.Exec(ctx, "SELECT pg_advisory_xact_lock(hashtextextended($1, 0))", cmp.Or(p.Series, p.ID)); err != nil {
		return nil, false, err
	}
	name := quote(t.schema, ledgerOf(p).base)
	if p.Series == "" {
		err = c.QueryRow(ctx, "SELECT coalesce(refused, '[]') FROM "+name+" WHERE id = $1", p.ID).Scan(&refused)
		done = err == nil
	} else {
		var number uint64
		var id string
		err = c.QueryRow(ctx, "SELECT number, id, coalesce(refused, '[]') FROM "+name+" WHERE series = $1", p.Series).Scan(&number, &id, &refused)
		if err == nil {
			done, err = p.Done(number, id)
		}
		if (err == nil || errors.Is(err, pgx.ErrNoRows)) && p.Lacks(number) {
			return nil, false, checkMoved(ctx, c, t, p, number)
		}
	}
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, false, nil
	}
	return refused, done, err
}

// checkMoved is called when the ledger beside a table lacks earlier publications of a series. That is an error, unless the sink
// has written to another schema before. last is the number that this ledger has.
func checkMoved(ctx context.Context, c *pgx.Conn, t *table, p *connector.Publication, last uint64) error {
	base := ledgerOf(p).base
	others, err := texts(ctx, c, `SELECT oid::regclass::text FROM pg_class WHERE relname = $1 AND relkind = 'r'
		AND has_schema_privilege(relnamespace, 'USAGE') AND has_table_privilege(oid, 'SELECT')`, base)
	for i := 0; i < len(others) && err == nil; i++ {
		var number uint64
		err = c.QueryRow(ctx, "SELECT coalesce(max(number), 0) FROM "+others[i]+" WHERE series = $1", p.Series).Scan(&number)
		last = max(last, number)
	}
	if err != nil || !p.Lacks(last) {
		return err
	}
	accept := fmt.Sprintf("INSERT INTO %s (series, number, id, name) VALUES ('%s', %d, '', '') ON CONFLICT (series) DO UPDATE SET number = %[3]d",
		quote(t.schema, base), p.Series, p.Number-1)
	return connector.Invalid("empty the table and run the pipeline once with --reread; or, to go on without the lost rows, run this: "+accept,
		"the database has lost the publications %d to %d of this stream: it was restored from a backup, or a standby has taken over", last+1, p.Number-1)
}

// note records a publication.
func note(ctx context.Context, c *pgx.Conn, t *table, p *connector.Publication, refused []connector.Refused) error {
	var list *string // NULL if there are none
	if len(refused) > 0 {
		text, err := json.Marshal(refused)
		if err != nil {
			return err
		}
		list = new(string(text))
	}
	insert := "INSERT INTO " + quote(t.schema, ledgerOf(p).base)
	if p.Series == "" {
		_, err := c.Exec(ctx, insert+" (id, name, refused) VALUES ($1, $2, $3::jsonb)", p.ID, t.base, list)
		return err
	}
	_, err := c.Exec(ctx, insert+` (id, name, refused, series, number) VALUES ($1, $2, $3::jsonb, $4, $5)
		ON CONFLICT (series) DO UPDATE SET id = $1, name = $2, refused = $3::jsonb, number = $5, at = now()`, p.ID, t.base, list, p.Series, p.Number)
	return err
}
