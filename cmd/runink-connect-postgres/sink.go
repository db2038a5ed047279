package main

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/sdk/connector"
)

// Publish implements connector.Sink. One transaction writes the rows and notes the publication's id: a publisher
// that dies leaves nothing behind, and one that comes later finds the id.
func (d *database) Publish(ctx context.Context, e connector.Endpoint, p connector.Publication) error {
	return d.toTable(ctx, e, func(c *pgx.Conn, t *table, at *place) error { return publish(ctx, c, t, at, e.Columns, p) })
}

// Follow implements connector.Follower: the server gets rows while the run makes more. Publish waits for the end of a part
// where it has to know it.
func (d *database) Follow(ctx context.Context, e connector.Endpoint, p connector.Publication) error {
	return d.Publish(ctx, e, p)
}

// Check implements connector.Checker: the table is there, has the columns of the rows, and can be replaced if it is to be.
func (d *database) Check(ctx context.Context, e connector.Endpoint) error {
	return d.toTable(ctx, e, func(c *pgx.Conn, t *table, at *place) error {
		if _, err := t.columns(ctx, c, e.Columns); err != nil || at.mode != modeReplace {
			return err
		}
		return t.replaceable(ctx, c)
	})
}

// toTable connects to a sink's table.
func (d *database) toTable(ctx context.Context, e connector.Endpoint, use func(*pgx.Conn, *table, *place) error) error {
	at, err := locate(e)
	if err != nil {
		return err
	}
	c, err := connect(ctx, &at, e.Auth)
	if err != nil {
		return err
	}
	defer closeNow(ctx, c) // it also ends a transaction that failed
	t, err := find(ctx, c, at.Table)
	if errors.Is(err, errNoTable) {
		return connector.Invalid("create it: "+creation(at.Table, e.Columns), "there is no table %s", at.Table)
	}
	if err == nil {
		err = use(c, t, &at)
	}
	return explain(err, "write table %s", at.Table)
}

// Texts have one meaning, whatever the server's settings. A server whose client's machine is gone notices within
// a minute: until then its transaction would hold up the next publisher.
const writingSettings = `SET LOCAL TimeZone = 'UTC'; SET LOCAL DateStyle = 'ISO'; SET LOCAL IntervalStyle = 'postgres';
	SET LOCAL tcp_keepalives_idle = 30; SET LOCAL tcp_keepalives_interval = 10; SET LOCAL tcp_keepalives_count = 3`

func publish(ctx context.Context, c *pgx.Conn, t *table, at *place, rows []connector.Column, p connector.Publication) error {
	if err := makeLedger(ctx, c, t); err != nil {
		return err
	}
	columns, err := t.columns(ctx, c, rows)
	if err != nil {
		return err
	}
	tx, err := c.BeginTx(ctx, pgx.TxOptions{IsoLevel: pgx.ReadCommitted})
	if err != nil {
		return err
	}
	if _, err := c.PgConn().Exec(ctx, writingSettings).ReadAll(); err != nil {
		return err
	}
	refused, done, err := published(ctx, tx, t, p.ID)
	if err != nil {
		return err
	}
	if !done {
		if refused, err = write(ctx, c, t, at, columns, p); err != nil {
			return err
		}
		if err := note(ctx, tx, t, p.ID, refused); err != nil {
			return err
		}
		if err := tx.Commit(ctx); err != nil {
			return err
		}
	}
	for _, r := range refused {
		if err := p.Refuse(r); err != nil {
			return err
		}
	}
	return nil
}

// write brings the rows into the table, and returns those that the table refuses.
func write(ctx context.Context, c *pgx.Conn, t *table, at *place, columns []column, p connector.Publication) ([]connector.Refused, error) {
	if at.mode == modeReplace {
		for i := range p.Parts { // or others would wait for as long as the run takes
			if err := p.Parts[i].End(ctx); err != nil {
				return nil, err
			}
		}
		if err := t.empty(ctx, c); err != nil {
			return nil, err
		}
	}
	l, err := newLoader(ctx, c, t, at, columns)
	if err != nil {
		return nil, err
	}
	return l.load(ctx, p)
}
