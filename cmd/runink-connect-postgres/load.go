package main

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/sdk/connector"
)

// loader brings the rows of a publication into a table, within a transaction that it neither begins nor ends.
type loader struct {
	c       *pgx.Conn
	t       *table
	columns []column // of the rows
	copy    string   // takes rows
	// move brings rows on that were copied into the staging table. It is empty if they are copied into t itself.
	move string
	// upserts says that move takes only the last row of each key, in the order of the keys.
	upserts bool
	// awaitsReferences says that other sinks of a streaming run may write the rows that these refer to.
	awaitsReferences bool
}

// newLoader prepares a transaction for rows. Those that PostgreSQL has to convert or to compare first go through a
// staging table.
func newLoader(ctx context.Context, c *pgx.Conn, t *table, at *place, columns []column) (*loader, error) {
	l := &loader{c: c, t: t, columns: columns, upserts: at.mode == modeUpsert}
	into := t.name()
	if !t.copies || at.mode == modeUpsert || slices.ContainsFunc(columns, column.converted) {
		into, l.move = staging, merge(t, at, columns)
		if err := stage(ctx, c, columns); err != nil {
			return nil, err
		}
	}
	names := make([]string, len(columns))
	for i, x := range columns {
		names[i] = quote(x.name)
	}
	l.copy = "COPY " + into + " (" + strings.Join(names, ", ") + ") FROM STDIN WITH (FORMAT csv, HEADER, ENCODING 'UTF8')"
	return l, nil
}

// all takes the parts whole.
func (l *loader) all(ctx context.Context, parts []connector.Part) error {
	before := int64(0)
	for i := range parts {
		part := &parts[i]
		taken, err := l.c.PgConn().CopyFrom(ctx, part.Reader(ctx), l.copy)
		if ended := part.End(ctx); ended != nil {
			return ended
		}
		if err != nil {
			return &partError{err, part, before}
		}
		if part.Rows > 0 && taken.RowsAffected() != part.Rows {
			return errEnded
		}
		before += taken.RowsAffected()
	}
	return l.moved(ctx)
}

// moved brings on what was copied, and has the constraints checked that would wait for the commit.
func (l *loader) moved(ctx context.Context) error {
	if l.move != "" {
		if _, err := l.c.Exec(ctx, l.move); err != nil {
			return err
		}
	}
	_, err := l.c.Exec(ctx, checkNow)
	return err
}

const checkNow = "SET CONSTRAINTS ALL IMMEDIATE"

// some takes rows of one part.
func (l *loader) some(ctx context.Context, rows []row) error {
	text := []byte("header\n") // without one, PostgreSQL counts the lines of the first row as one
	for _, r := range rows {
		if string(r.text) == endMark+"\n" {
			text = append(text, `"`+endMark+`"`+"\n"...)
		} else {
			text = append(text, r.text...)
		}
	}
	if _, err := l.c.PgConn().CopyFrom(ctx, bytes.NewReader(text), l.copy); err != nil {
		return err
	}
	return l.moved(ctx)
}

// endMark is a line that servers before version 18 take for the end of all rows, unless it stands in quotes. Then they
// have taken fewer rows than there are.
const endMark = `\.`

var errEnded = errors.New("the server took a row for the end of all rows")

// partError is an error of a part, with the number of rows before it.
type partError struct {
	error
	part   *connector.Part
	before int64
}

// Unwrap returns the cause.
func (e *partError) Unwrap() error { return e.error }
