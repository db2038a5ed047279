package matrix

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/runink/runink/tools/duckdb"
)

// postgres is a connection to a database that has values.PostgresSetup.
type postgres struct{ conn *pgconn.PgConn }

func (p postgres) evaluate(ctx context.Context, c *call, cases []input) ([]column, error) {
	if !c.existsIn(inPostgres) {
		return nil, &queryError{absent, "no such type"}
	}
	return p.query(ctx, c.query(inPostgres, cases))
}

// otherType stands for the types whose names do not affect a comparison.
const otherType = "OTHER"

var postgresTypes = map[uint32]string{
	pgtype.BoolOID: "BOOLEAN", pgtype.Int2OID: "SMALLINT", pgtype.Int4OID: "INTEGER", pgtype.Int8OID: "BIGINT", pgtype.NumericOID: "DECIMAL",
	pgtype.Float4OID: "FLOAT", pgtype.Float8OID: "DOUBLE", pgtype.TextOID: "VARCHAR", pgtype.ByteaOID: "BLOB", pgtype.IntervalOID: "INTERVAL",
	pgtype.IntervalArrayOID: "INTERVAL[]",
}

func (p postgres) query(ctx context.Context, query string) ([]column, error) {
	result := p.conn.ExecParams(ctx, query, nil, nil, nil, nil).Read()
	if failure, ok := errors.AsType[*pgconn.PgError](result.Err); ok {
		// Class 42 has the errors of syntax, names and types.
		if strings.HasPrefix(failure.Code, "42") {
			return nil, &queryError{refused, failure.Message}
		}
		return nil, &queryError{rejected, failure.Message}
	}
	if result.Err != nil {
		return nil, result.Err
	}
	columns := make([]column, len(result.FieldDescriptions))
	for i, field := range result.FieldDescriptions {
		columns[i].typ = cmp.Or(postgresTypes[field.DataTypeOID], otherType)
		for _, row := range result.Rows {
			value, err := respell(columns[i].typ, row[i])
			if err != nil {
				return nil, err
			}
			columns[i].values = append(columns[i].values, value)
		}
	}
	return columns, nil
}

var intervalWords = strings.NewReplacer("mon", "month", "+", "", "-1 days", "-1 day", "-1 mons", "-1 month", "-1 years", "-1 year")

// respell converts PostgreSQL's text of a value to DuckDB's, as far as the function alike needs it.
func respell(typ string, value []byte) (*string, error) {
	if value == nil {
		return nil, nil
	}
	text := string(value)
	switch typ {
	case "BOOLEAN":
		text = fmt.Sprint(text == "t")
	case "INTERVAL", "INTERVAL[]":
		text = intervalWords.Replace(text)
	case "BLOB":
		data, err := hex.DecodeString(strings.TrimPrefix(text, `\x`))
		if err != nil {
			return nil, err
		}
		text = duckdb.BlobText(data)
	}
	return &text, nil
}
