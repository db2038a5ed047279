package main

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/sdk/connector"
)

// writer is a connection to a sink's table, with what was looked up of that table.
type writer struct {
	c       *pgx.Conn
	at      place
	t       *table
	columns []column
	version string // of the table's definition, when the columns were looked up
	shared  bool   // as in connector.Usage
}

// newWriter connects to a sink's table. The caller closes the connection.
func (d *database) newWriter(ctx context.Context, e connector.Endpoint) (*writer, error) {
	at, err := locate(e)
	if err != nil {
		return nil, err
	}
	w := &writer{at: at, shared: e.Follow && e.Usage.Shared}
	if e.Follow {
		w.c, err = d.connectWatched(context.WithoutCancel(ctx), &at, e.Auth, false) // It stays for the next publication.
	} else {
		w.c, err = connect(ctx, &at, e.Auth)
	}
	if err != nil {
		return nil, err
	}
	if err = w.look(ctx, e.Columns); err == nil {
		return w, nil
	}
	closeNow(ctx, w.c)
	if errors.Is(err, errNoTable) {
		columns := slices.DeleteFunc(slices.Clone(e.Columns), at.holdsOperation)
		for i, x := range columns {
			columns[i].Type = cmp.Or(e.Usage.Declared[x.Name], x.Type)
		}
		return nil, connector.Invalid("create it: "+creation(at.Table, columns), "there is no table %s", at.Table)
	}
	return nil, w.explain(err)
}

func (w *writer) look(ctx context.Context, rows []connector.Column) (err error) {
	if w.t, err = find(ctx, w.c, w.at.Table); err != nil {
		return err
	}
	if w.version, err = w.definition(ctx); err != nil {
		return err
	}
	w.columns, err = w.t.columns(ctx, w.c, &w.at, rows)
	return err
}

// definition returns a text that changes with the table's columns: the transactions that wrote them to the catalog.
func (w *writer) definition(ctx context.Context) (version string, err error) {
	err = w.c.QueryRow(ctx, `SELECT coalesce(string_agg(xmin::text, ' ' ORDER BY attnum), '') FROM pg_attribute WHERE attrelid = to_regclass($1) AND attnum > 0`, w.t.name()).Scan(&version)
	return version, err
}

func (w *writer) explain(err error) error { return explain(err, "write table %s", w.at.Table) }

// Texts have one meaning, whatever the server's settings. A server whose client's machine is gone notices within
// a minute: until then its transaction would hold up the next publisher.
const beginWriting = `BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL TimeZone = 'UTC'; SET LOCAL DateStyle = 'ISO'; SET LOCAL IntervalStyle = 'postgres';
	SET LOCAL tcp_keepalives_idle = 30; SET LOCAL tcp_keepalives_interval = 10; SET LOCAL tcp_keepalives_count = 3`

// begin opens a transaction. It fails if the columns have changed, because the staging table would round or refuse values by
// their old types.
func (w *writer) begin(ctx context.Context) error {
	if _, err := w.c.Exec(ctx, beginWriting); err != nil {
		return err
	}
	version, err := w.definition(ctx)
	if err == nil && version != w.version {
		err = errors.New("its columns are being changed")
	}
	return err
}

// publish writes the rows unless the ledger has them, commits, and returns the rows that the table has refused.
func (w *writer) publish(ctx context.Context, p *connector.Publication) (refused []connector.Refused, err error) {
	done := false
	if !p.AtLeastOnce {
		if refused, done, err = published(ctx, w.c, w.t, p); err != nil {
			return nil, err
		}
	}
	if !done {
		if refused, err = w.write(ctx, p); err != nil {
			return nil, err
		}
	}
	if !done && !p.AtLeastOnce {
		if err := note(ctx, w.c, w.t, p, refused); err != nil {
			return nil, err
		}
	}
	tag, err := w.c.Exec(ctx, "COMMIT")
	if err == nil && tag.String() != "COMMIT" {
		err = pgx.ErrTxCommitRollback
	}
	return refused, err
}

// write brings the rows into the table, and returns those that the table refuses.
func (w *writer) write(ctx context.Context, p *connector.Publication) ([]connector.Refused, error) {
	if w.at.mode == modeReplace {
		for i := range p.Parts { // or others would wait for as long as the run takes
			if err := p.Parts[i].End(ctx); err != nil {
				return nil, err
			}
		}
		if err := w.t.empty(ctx, w.c); err != nil {
			return nil, err
		}
	}
	l, err := newLoader(ctx, w.c, w.t, &w.at, w.columns)
	if err != nil {
		return nil, err
	}
	l.awaitsReferences = w.shared
	return l.load(ctx, *p)
}
