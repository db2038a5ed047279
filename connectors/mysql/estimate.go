package mysql

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/runink/runink/internal/sqldb"
)

// estimateBytes returns about how large the rows of a source are. For a view or a query, it assumes as many rows as the
// largest table in the query plan contributes.
func (c *connection) estimateBytes(ctx context.Context, p *parsedEndpoint, columns int) (int64, error) {
	if p.Table != "" {
		size, err := c.tableBytes(ctx, splitTableName(p.Table))
		if size > 0 || err != nil {
			return size, err
		}
	}
	const bytesPerValue = 16
	largest := 0.0
	err := c.query(ctx, "EXPLAIN SELECT * FROM "+p.fromClause(), func(plan driver.Rows) error {
		values, column := make([]driver.Value, len(plan.Columns())), slices.Index(plan.Columns(), "rows")
		for column >= 0 {
			if err := plan.Next(values); errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				return err
			}
			largest = max(largest, numberOf(values[column]))
		}
		return nil
	})
	return int64(min(largest*float64(columns)*bytesPerValue, sqldb.MaxEstimate)), err
}

// tableBytes returns the size of a table's rows on disk, or 0 for a view.
func (c *connection) tableBytes(ctx context.Context, name []string) (size int64, err error) {
	schema := "database()"
	if len(name) > 1 {
		schema = fmt.Sprintf("_utf8mb4 X'%x'", name[0])
	}
	statement := fmt.Sprintf("SELECT data_length FROM information_schema.tables WHERE table_schema = %s AND table_name = _utf8mb4 X'%x'", schema, name[len(name)-1])
	err = c.eachRow(ctx, statement, func(values []driver.Value) error {
		size = int64(numberOf(values[0]))
		return nil
	})
	return size, err
}

// numberOf returns a number that the server may have sent as text, or 0 for any other value.
func numberOf(v driver.Value) float64 {
	if text, ok := v.([]byte); ok {
		v = string(text)
	}
	n, err := strconv.ParseFloat(fmt.Sprint(v), 64)
	if err != nil {
		return 0
	}
	return n
}
