package postgres

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/runink/runink/sdk/connector"
)

// rangeCondition selects the rows in a range. The session's time zone must be UTC, so that dates and timestamps without
// a zone compare as they do in the engine.
func rangeCondition(r *connector.TimeRange) string {
	return fmt.Sprintf("%[1]s >= %[2]s AND %[1]s < %[3]s", quote(r.Column), timeLiteral(r.From), timeLiteral(r.To))
}

func timeLiteral(t time.Time) string {
	return quoteLiteral(t.UTC().Format(time.RFC3339Nano)) + "::timestamptz"
}

// withinRange limits a source to the rows that its pipeline needs. The engine filters them again, so a column whose
// values it converts is left alone.
func (p *parsedEndpoint) withinRange(from relation, columns []sourceColumn) relation {
	holdsTimes := func(c sourceColumn) bool {
		return c.name == p.timeRange.Column && slices.Contains([]string{"date", "timestamp", "timestamptz"}, c.typ.name)
	}
	if p.timeRange != nil && slices.ContainsFunc(columns, holdsTimes) {
		from.conditions, from.supportsCopy = []string{rangeCondition(p.timeRange)}, false
	}
	return from
}

// checkOverwritable returns an error unless the table stores the times of a partition's rows unchanged. Otherwise the
// next run of the partition would not find them.
func (w *writer) checkOverwritable(ctx context.Context) error {
	r := w.endpoint.timeRange
	if r == nil {
		return connector.InvalidField(optionMode, "add @partitioned to the pipeline", "mode=overwrite requires a partition")
	}
	var typ string
	const query = `SELECT atttypid::regtype::text FROM pg_attribute WHERE attrelid = $1 AND attname = $2`
	types, err := queryStrings(ctx, w.conn, query, w.table.oid, r.Column)
	if err != nil {
		return err
	}
	if len(types) > 0 {
		typ = types[0]
	}
	isDay := func(t time.Time) bool { return t.Equal(t.Truncate(24 * time.Hour)) }
	if typ == "timestamp with time zone" || typ == "timestamp without time zone" || typ == "date" && isDay(r.From) && isDay(r.To) {
		return nil
	}
	return connector.InvalidField(optionTime, "use a column of timestamps, or convert the values to dates before the sink",
		"column %s of the table has the type %q, which cannot hold the times of the partition", r.Column, typ)
}
