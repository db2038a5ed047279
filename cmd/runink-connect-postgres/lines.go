package main

import (
	"bytes"
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/format/text"
	"github.com/runink/runink/sdk/connector"
)

// lineForm writes the rows of a followed table as JSON lines. Their values have the texts that CSV has in a bounded run.
type lineForm []lineColumn

type lineColumn struct {
	name         []byte // in JSON, with a colon
	json, number bool
}

func lineFormOf(columns []selected) lineForm {
	form := make(lineForm, len(columns))
	for i, x := range columns {
		form[i].name = append(jsonl.AppendString(nil, x.name), ':')
		switch x.kind.engine(x.modifier) {
		case "json", "bool", "":
			form[i].json = true
		case "string", "time":
		default:
			form[i].number = true
		}
	}
	return form
}

// appendRow appends a line. A value that is nil is NULL.
func (f lineForm) appendRow(b []byte, op string, values [][]byte) []byte {
	b = append(b, '{')
	for i, x := range f {
		b = append(b, x.name...)
		switch v := values[i]; {
		case v == nil:
			b = append(b, "null"...)
		case x.json && bytes.ContainsAny(v, "\r\n"): // they can stand only between its tokens
			b = append(b, bytes.ReplaceAll(bytes.ReplaceAll(v, []byte("\r"), []byte(" ")), []byte("\n"), []byte(" "))...)
		case x.json, x.number && text.IsNumber(v):
			b = append(b, v...)
		default:
			b = jsonl.AppendString(b, string(v))
		}
		b = append(b, ',')
	}
	return append(append(append(b, `"`+opColumn+`":"`...), op...), "\"}\n"...)
}

// queryLines passes the rows of a query on as inserts, in pieces.
func queryLines(ctx context.Context, c *pgx.Conn, query string, form lineForm, pass func(lines []byte) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	rows := c.PgConn().ExecParams(ctx, query, nil, nil, nil, nil)
	var lines []byte
	for rows.NextRow() {
		if lines = form.appendRow(lines, opInsert, rows.Values()); len(lines) < connector.PieceSize {
			continue
		}
		if err := pass(lines); err != nil {
			cancel() // or Close would read all other rows
			_, closed := rows.Close()
			return errors.Join(err, closed)
		}
		lines = lines[:0]
	}
	if _, err := rows.Close(); err != nil || len(lines) == 0 {
		return err
	}
	return pass(lines)
}
