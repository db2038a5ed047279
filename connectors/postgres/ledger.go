package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/runink/runink/sdk/connector"
)

// ledger is a table that records completed publications (deliveries of rows to the sink) and their rejected rows. A
// retried publication finds its record and writes nothing, which makes delivery exactly-once. The ledger is in the
// same schema as the sink's table.
type ledger struct{ tableName, columns, privileges string }

const ledgerColumns = "name text NOT NULL, at timestamptz NOT NULL DEFAULT now(), refused jsonb"

// ledgerOf returns the ledger for a publication. In the ledger for batch runs, each run has its own row. In the
// ledger for streaming sinks, each series of publications has one row, which describes the latest publication.
func ledgerOf(p *connector.Publication) ledger {
	if p.Series == "" {
		return ledger{"runink_published", "id text PRIMARY KEY, " + ledgerColumns, "read and insert"}
	}
	return ledger{"runink_series", "series text PRIMARY KEY, number bigint NOT NULL, id text NOT NULL, " + ledgerColumns, "read, insert and update"}
}

func (l ledger) ensure(ctx context.Context, c *pgx.Conn, t *table) error {
	name := quote(t.schema, l.tableName)
	create := "CREATE TABLE IF NOT EXISTS " + name + " (" + l.columns + ")"
	_, err := findTable(ctx, c, name)
	if !errors.Is(err, errNoTable) {
		return err
	}
	if _, err = c.Exec(ctx, create); err == nil {
		return nil
	}
	// If several publishers create the table concurrently, all but one fail, with a variety of errors.
	if _, findErr := findTable(ctx, c, name); findErr == nil {
		return nil
	}
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.Code == "42501" {
		return connector.Invalid("ask the schema owner to create it once, and to allow this user to "+l.privileges+": "+create, "this user is not allowed to create table %s", name)
	}
	return err
}

// findPublication looks up a publication in the ledger, and returns its rejected rows. The transaction must hold
// the publication's lock.
func findPublication(ctx context.Context, c *pgx.Conn, t *table, p *connector.Publication) (rejected []connector.Refused, done bool, err error) {
	name := quote(t.schema, ledgerOf(p).tableName)
	if p.Series == "" {
		err = c.QueryRow(ctx, "SELECT coalesce(refused, '[]') FROM "+name+" WHERE id = $1", p.ID).Scan(&rejected)
		done = err == nil
	} else {
		var number uint64
		var id string
		err = c.QueryRow(ctx, "SELECT number, id, coalesce(refused, '[]') FROM "+name+" WHERE series = $1", p.Series).Scan(&number, &id, &rejected)
		if err == nil {
			done, err = p.Done(number, id)
		}
		if (err == nil || errors.Is(err, pgx.ErrNoRows)) && p.Lacks(number) {
			return nil, false, checkLostPublications(ctx, c, t, p, number)
		}
	}
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, false, nil
	}
	return rejected, done, err
}

// checkLostPublications is called when the ledger in a table's schema is missing earlier publications of a series.
// The sink may have written them to another schema, so it searches the ledgers of all readable schemas. It returns
// an error if none has the publications. last is the latest publication number in this table's ledger.
func checkLostPublications(ctx context.Context, c *pgx.Conn, t *table, p *connector.Publication, last uint64) error {
	ledgerName := ledgerOf(p).tableName
	ledgers, err := queryStrings(ctx, c, `SELECT oid::regclass::text FROM pg_class WHERE relname = $1 AND relkind = 'r'
		AND has_schema_privilege(relnamespace, 'USAGE') AND has_table_privilege(oid, 'SELECT')`, ledgerName)
	for i := 0; i < len(ledgers) && err == nil; i++ {
		var number uint64
		err = c.QueryRow(ctx, "SELECT coalesce(max(number), 0) FROM "+ledgers[i]+" WHERE series = $1", p.Series).Scan(&number)
		last = max(last, number)
	}
	if err != nil || !p.Lacks(last) {
		return err
	}
	acceptLossSQL := fmt.Sprintf("INSERT INTO %s (series, number, id, name) VALUES ('%s', %d, '', '') ON CONFLICT (series) DO UPDATE SET number = %[3]d",
		quote(t.schema, ledgerName), p.Series, p.Number-1)
	return connector.Invalid("empty the table and run the pipeline once with --reread; or, to continue without the lost rows, run: "+acceptLossSQL,
		"the database has lost publications %d to %d of this stream: it was restored from a backup, or it failed over to a standby", last+1, p.Number-1)
}

// recordPublication writes a publication to the ledger.
func recordPublication(ctx context.Context, c *pgx.Conn, t *table, p *connector.Publication, rejected []connector.Refused) error {
	var list *string // NULL if no rows were rejected
	if len(rejected) > 0 {
		text, err := json.Marshal(rejected)
		if err != nil {
			return err
		}
		list = new(string(text))
	}
	insert := "INSERT INTO " + quote(t.schema, ledgerOf(p).tableName)
	if p.Series == "" {
		_, err := c.Exec(ctx, insert+" (id, name, refused) VALUES ($1, $2, $3::jsonb)", p.ID, t.relname, list)
		return err
	}
	_, err := c.Exec(ctx, insert+` (id, name, refused, series, number) VALUES ($1, $2, $3::jsonb, $4, $5)
		ON CONFLICT (series) DO UPDATE SET id = $1, name = $2, refused = $3::jsonb, number = $5, at = now()`, p.ID, t.relname, list, p.Series, p.Number)
	return err
}
