package mysql

import (
	"cmp"
	"context"
	"database/sql/driver"
	"fmt"
	"strings"

	"github.com/runink/runink/connectors/coltype"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/sdk/connector"
)

var _ connector.Typed = database{}

// Types implements connector.Typed.
func (database) Types(ctx context.Context, e connector.Endpoint) ([]connector.Column, error) {
	p, err := parseEndpoint(e)
	if err != nil {
		return nil, err
	}
	if p.captures {
		columns, err := p.followedTypes(ctx, e.Auth)
		return columns, explain(err, "inspect %s", p.SourceName())
	}
	c, err := p.open(ctx, e.Auth)
	if err != nil {
		return nil, err
	}
	defer c.disconnect()
	columns, err := c.types(ctx, &p)
	return columns, explain(err, "inspect the columns of %s", p.SourceName())
}

func (c *connection) types(ctx context.Context, p *parsedEndpoint) ([]connector.Column, error) {
	columns, err := c.columns(ctx, p.fromClause())
	if err != nil {
		return nil, err
	}
	definitions, err := c.columnDefinitions(ctx, p)
	if err != nil {
		return nil, err
	}
	out := make([]connector.Column, len(columns))
	var wideColumns, textColumns, collatedColumns []int
	for i, col := range columns {
		out[i] = connector.Column{Name: col.name, Nullable: col.nullable, Native: nativeTypes[col.typeName]}
		out[i].Declared = coltype.Declared(col.declaredType(definitions[col.name], p.captures))
		if out[i].Type, out[i].Layout = col.engineType(); out[i].Type == "" {
			wideColumns = append(wideColumns, i)
		} else if strings.HasSuffix(col.typeName, "TEXT") {
			textColumns = append(textColumns, i)
		}
		if strings.HasSuffix(col.typeName, "TEXT") || strings.HasSuffix(col.typeName, "CHAR") {
			collatedColumns = append(collatedColumns, i)
		}
	}
	// sample computes an aggregate of each of the given columns over the first rows.
	sample := func(indexes []int, aggregate string, rows int) ([]string, error) {
		if len(indexes) == 0 {
			return nil, nil
		}
		var names, values []string
		for _, i := range indexes {
			name := quote(columns[i].name)
			names, values = append(names, name), append(values, "CAST("+strings.ReplaceAll(aggregate, "$", name)+" AS CHAR)")
		}
		return c.queryStrings(ctx, fmt.Sprintf("SELECT %s FROM (SELECT %s FROM %s LIMIT %d) AS measured", strings.Join(values, ", "), strings.Join(names, ", "), p.fromClause(), rows))
	}
	greatest, err := sample(wideColumns, "max(abs(CAST($ AS DECIMAL(65, 30))))", sqldb.SampleRows)
	if err != nil {
		return nil, err
	}
	for n, i := range wideColumns {
		if p.captures { // a followed table may still be empty
			greatest[n], out[i].Guessed = cmp.Or(greatest[n], "0"), columns[i].typeName == "DECIMAL"
		}
		out[i].Type = sqldb.ExactNumericType(greatest[n], columns[i].scale)
	}
	// MariaDB describes uuid and inet6 as CHAR, but gives them the coercibility of a number.
	collations, err := sample(collatedColumns, "IF(coercibility(max($)) > 4, '', collation(max($)))", 0)
	if err != nil {
		return nil, err
	}
	for n, name := range collations {
		if name != "" && !strings.HasSuffix(name, "_nopad_bin") && name != "utf8mb4_0900_bin" { // The other binary collations ignore trailing spaces.
			out[collatedColumns[n]].Native = connector.NativeCollated + name
		}
	}
	// In MariaDB, JSON is an alias for a text type with the collation utf8mb4_bin and a check constraint. The result
	// metadata does not show the constraint, so treat a column as JSON if it has that collation and all sampled
	// values are valid JSON.
	isJSON, err := sample(textColumns, "version() LIKE '%MariaDB%' AND collation(max($)) = 'utf8mb4_bin' AND min(json_valid($))", jsonSampleRows)
	for n, result := range isJSON {
		if result == "1" {
			out[textColumns[n]].Type = "json"
		}
	}
	return out, err
}

// nativeTypes holds the values of connector.Column.Native. A TIME can be negative or longer than a day.
var nativeTypes = map[string]string{"ENUM": "enum", "SET": "enum", "TIME": "interval", "DECIMAL": "numeric", "UNSIGNED BIGINT": "numeric", "BIT": "numeric"}

// jsonSampleRows is the number of rows sampled to decide whether a text column holds JSON.
const jsonSampleRows = 10_000

// column is a source column as described by the server.
type column struct {
	name, typeName string
	digits, scale  int // for a decimal; a timestamp has only a scale
	nullable       bool
}

// columns returns the columns of a FROM clause.
func (c *connection) columns(ctx context.Context, from string) (out []column, err error) {
	err = c.query(ctx, "SELECT * FROM "+from+" LIMIT 0", func(rows driver.Rows) error {
		for i, name := range rows.Columns() {
			col := column{name: name, typeName: rows.(driver.RowsColumnTypeDatabaseTypeName).ColumnTypeDatabaseTypeName(i)}
			col.nullable, _ = rows.(driver.RowsColumnTypeNullable).ColumnTypeNullable(i)
			digits, scale, _ := rows.(driver.RowsColumnTypePrecisionScale).ColumnTypePrecisionScale(i)
			col.digits, col.scale = int(digits), int(scale)
			out = append(out, col)
		}
		return nil
	})
	return out, err
}

// engineType returns the Type and Layout of a connector.Column, or "" for a number whose values must be sampled.
func (x column) engineType() (typ, layout string) {
	t := x.logicalType()
	isWhole := x.typeName == "DECIMAL" && x.scale == 0 // often an ID, which is better read as an integer
	switch {
	case isWhole && x.digits <= plan.MaxDigits:
		return "int64", ""
	case isWhole, t == types.Uint(64):
		return "", ""
	case x.typeName == "DECIMAL":
		return plan.DecimalOf(x.digits, x.scale), ""
	case t == types.Date:
		layout = sqldb.DateLayout
	case t.Kind == types.TimestampKind && x.scale == 0:
		layout = sqldb.SecondLayout
	case t.Kind == types.TimestampKind:
		layout = sqldb.TimeLayout
	}
	return coltype.Basic(t), layout
}
