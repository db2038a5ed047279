package main

import (
	"context"
	"database/sql/driver"
	"fmt"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
)

var _ connector.Typed = database{}

// Types implements connector.Typed.
func (database) Types(ctx context.Context, e connector.Endpoint) ([]connector.Column, error) {
	p, err := locate(e)
	if err != nil {
		return nil, err
	}
	c, err := p.open(ctx, e.Auth)
	if err != nil {
		return nil, err
	}
	defer c.end()
	types, err := c.types(ctx, &p)
	return types, explain(err, "look at the columns of %s", p.What())
}

func (c *connection) types(ctx context.Context, p *place) ([]connector.Column, error) {
	columns, err := c.columns(ctx, p.from())
	if err != nil {
		return nil, err
	}
	out := make([]connector.Column, len(columns))
	var wide, texts []int
	for i, x := range columns {
		out[i] = connector.Column{Name: x.name, Nullable: x.nullable}
		if out[i].Type, out[i].Layout = x.engine(); out[i].Type == "" {
			wide = append(wide, i)
		} else if strings.HasSuffix(x.typeName, "TEXT") {
			texts = append(texts, i)
		}
	}
	// ask returns an aggregate of each of some columns, over the first rows.
	ask := func(some []int, aggregate string, rows int) ([]string, error) {
		if len(some) == 0 {
			return nil, nil
		}
		var names, values []string
		for _, i := range some {
			name := quote(columns[i].name)
			names, values = append(names, name), append(values, "CAST("+strings.ReplaceAll(aggregate, "$", name)+" AS CHAR)")
		}
		return c.texts(ctx, fmt.Sprintf("SELECT %s FROM (SELECT %s FROM %s LIMIT %d) AS measured", strings.Join(values, ", "), strings.Join(names, ", "), p.from(), rows))
	}
	greatest, err := ask(wide, "max(abs(CAST($ AS DECIMAL(65, 30))))", sqldb.Measured)
	if err != nil {
		return nil, err
	}
	for n, i := range wide {
		out[i].Type = sqldb.Exact(greatest[n], columns[i].scale)
	}
	// JSON is MariaDB's name for a text with this collation and a check, and a result does not tell of the check.
	isJSON, err := ask(texts, "version() LIKE '%MariaDB%' AND collation(max($)) = 'utf8mb4_bin' AND min(json_valid($))", checkedTexts)
	for n, yes := range isJSON {
		if yes == "1" {
			out[texts[n]].Type = "json"
		}
	}
	return out, err
}

// checkedTexts is how many rows tell whether a text is JSON.
const checkedTexts = 10_000

// column is one of a source, as the server describes it.
type column struct {
	name, typeName string
	digits, scale  int // of a decimal; a time has only the latter
	nullable       bool
}

// columns returns those of a FROM clause.
func (c *connection) columns(ctx context.Context, from string) (out []column, err error) {
	err = c.query(ctx, "SELECT * FROM "+from+" LIMIT 0", func(rows driver.Rows) error {
		for i, name := range rows.Columns() {
			x := column{name: name, typeName: rows.(driver.RowsColumnTypeDatabaseTypeName).ColumnTypeDatabaseTypeName(i)}
			x.nullable, _ = rows.(driver.RowsColumnTypeNullable).ColumnTypeNullable(i)
			digits, scale, _ := rows.(driver.RowsColumnTypePrecisionScale).ColumnTypePrecisionScale(i)
			x.digits, x.scale = int(digits), int(scale)
			out = append(out, x)
		}
		return nil
	})
	return out, err
}

// engine returns the type that the engine reads values as, "" for numbers that may be too wide for its types.
func (x column) engine() (typ, layout string) {
	switch x.typeName {
	case "UNSIGNED BIGINT", "BIT":
		return "", ""
	case "DECIMAL":
		switch {
		case x.scale == 0 && x.digits <= plan.MaxDigits:
			return "int64", ""
		case x.scale == 0: // often an identifier, for which an integer is the better type
			return "", ""
		}
		return plan.DecimalOf(x.digits, x.scale), ""
	case "FLOAT", "DOUBLE":
		return "float64", ""
	case "JSON":
		return "json", ""
	case "DATE":
		return "time", sqldb.DateLayout
	case "DATETIME", "TIMESTAMP":
		if x.scale == 0 {
			return "time", sqldb.SecondLayout
		}
		return "time", sqldb.TimeLayout
	}
	if x.typeName == "YEAR" || strings.HasSuffix(x.typeName, "INT") {
		return "int64", ""
	}
	return "string", ""
}
