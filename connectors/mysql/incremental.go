package mysql

import (
	"context"
	"database/sql/driver"
	"encoding/hex"
	"errors"
	"io"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
)

var _ connector.Continuer = database{}

// Continue implements connector.Continuer.
func (d database) Continue(ctx context.Context, e connector.Endpoint, from connector.Position) ([]connector.Split, connector.Position, error) {
	p, err := parseEndpoint(e)
	if err != nil {
		return nil, from, err
	}
	splits, next, err := d.incrementalReader(&p, e.Auth).Continue(ctx, from)
	return splits, next, explain(err, "inspect %s", p.SourceName())
}

func (d database) incrementalReader(p *parsedEndpoint, auth string) *sqldb.IncrementalReader {
	return &sqldb.IncrementalReader{Location: &p.Location, Limits: d.limits, Open: func(ctx context.Context) (*sqldb.Table, error) {
		c, err := p.open(ctx, auth)
		if err != nil {
			return nil, err
		}
		t, err := session{c}.table(ctx, p)
		if err != nil {
			c.disconnect()
		}
		return t, err
	}}
}

// session implements sqldb.Session.
type session struct{ c *connection }

func (s session) table(ctx context.Context, p *parsedEndpoint) (*sqldb.Table, error) {
	columns, err := s.c.columns(ctx, p.fromClause())
	if err != nil {
		return nil, err
	}
	t := &sqldb.Table{Session: s, From: p.fromClause(), CursorColumn: quote(p.CursorColumn), ServerID: "concat_ws(' ', @@server_id, @@hostname, @@port)"}
	for _, col := range columns {
		t.ColumnNames = append(t.ColumnNames, quote(col.name))
		if strings.EqualFold(col.name, p.CursorColumn) {
			t.Type = col.typeName + strconv.Itoa(col.scale)
		}
	}
	t.Columns = strings.Join(t.ColumnNames, ", ")
	if p.Table == "" {
		return t, nil
	}
	if t.Generation, err = s.Value(ctx, "SELECT create_time FROM information_schema.tables WHERE table_type <> 'VIEW' AND "+p.tableName().condition()); err != nil {
		return nil, err
	}
	key, err := s.c.queryStrings(ctx, "SELECT column_name FROM information_schema.statistics WHERE index_name = 'PRIMARY' AND "+p.tableName().condition()+" ORDER BY seq_in_index")
	for _, name := range key {
		t.Key = append(t.Key, quote(name))
	}
	return t, err
}

// Begin implements sqldb.Session.
func (s session) Begin(ctx context.Context) error { return s.c.begin(ctx, repeatableRead) }

// CSV implements sqldb.Session.
func (s session) CSV(ctx context.Context, w io.Writer, query string) error {
	return s.c.query(ctx, query, func(rows driver.Rows) error { return writeRows(w, rows) })
}

// Value implements sqldb.Session. It returns the value as an SQL literal of the value's own type, and positions
// store it in that form. A number must not become a string, because MySQL compares a number with a string by
// converting both to floats, which loses digits.
func (s session) Value(ctx context.Context, query string) (text string, err error) {
	err = s.c.query(ctx, query, func(rows driver.Rows) error {
		value := make([]driver.Value, 1)
		if err := rows.Next(value); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		text = literal(value[0], rows.(driver.RowsColumnTypeDatabaseTypeName).ColumnTypeDatabaseTypeName(0))
		return nil
	})
	return text, err
}

// Literal implements sqldb.Session.
func (session) Literal(value string) string { return value }

// Hash implements sqldb.Session.
func (session) Hash(columns []string) string {
	return "sha2(concat(ifnull(sha2(" + strings.Join(columns, ", 256), '-'), ifnull(sha2(") + ", 256), '-')), 256)"
}

// Writers implements sqldb.Session. It detects open transactions by counting rows twice, with and without
// uncommitted rows. Any user can do that, whereas only administrators can list transactions.
func (s session) Writers(ctx context.Context, count string) (func() (bool, error), error) {
	countAt := func(level string) (int64, error) {
		if err := s.c.begin(ctx, level); err != nil {
			return 0, err
		}
		text, err := s.Value(ctx, count)
		if err != nil {
			return 0, err
		}
		return strconv.ParseInt(text, 10, 64)
	}
	return func() (bool, error) {
		written, err := countAt(readUncommitted)
		if err != nil {
			return false, err
		}
		committed, err := countAt(repeatableRead)
		return committed >= written, err
	}, nil
}

// Close implements sqldb.Session.
func (s session) Close() { s.c.disconnect() }

// literal formats a value of the given type as an SQL literal. It returns "" for a null.
func literal(value driver.Value, typeName string) string {
	var text string
	switch v := value.(type) {
	case nil:
		return ""
	case int64:
		return strconv.FormatInt(v, 10)
	case float32:
		return strconv.FormatFloat(float64(v), 'e', -1, 64)
	case float64:
		return strconv.FormatFloat(v, 'e', -1, 64)
	case string:
		text = v
	case []byte:
		text = string(v)
	}
	switch {
	case typeName == "DECIMAL" || strings.HasSuffix(typeName, "BIGINT"):
		return text
	case typeName == "DATE" || typeName == "DATETIME" || typeName == "TIMESTAMP" || typeName == "TIME":
		return "'" + text + "'"
	case encodingOf(typeName) == encodeHex:
		return "X'" + hex.EncodeToString([]byte(text)) + "'"
	case encodingOf(typeName) == encodeBits:
		return strconv.FormatUint(bigEndian([]byte(text)), 10)
	}
	return textLiteral(text)
}

// textLiteral formats a string as a hexadecimal SQL literal, which does not depend on the server's escaping mode.
func textLiteral(text string) string { return "_utf8mb4 X'" + hex.EncodeToString([]byte(text)) + "'" }
