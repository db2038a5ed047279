package postgres

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/runink/runink/internal/slicesx"
)

// nullsAreEqual is an SQL condition that is true if the pg_index row i has NULLS NOT DISTINCT. Servers before
// version 15 do not have that column.
const nullsAreEqual = `to_jsonb(i) ->> 'indnullsnotdistinct' = 'true'`

// nullableKeys returns the sink's key columns that are nullable in its table.
func nullableKeys(endpoint *parsedEndpoint, columns []sinkColumn) (names []string) {
	for _, x := range columns {
		if !x.required && slices.Contains(endpoint.key, x.name) {
			names = append(names, x.name)
		}
	}
	return names
}

// hasNullKey returns a condition that holds for a staged row with a null in its key, or "" if no key is nullable.
func (m merge) hasNullKey() string {
	isNull := slicesx.Map(nullableKeys(&m.endpoint, m.columns), func(name string) string { return "runink_staged." + quote(name) + " IS NULL" })
	if len(isNull) == 0 {
		return ""
	}
	return "(" + strings.Join(isNull, " OR ") + ")"
}

// updateNullKeys returns the statements that update the rows with a null in their key, which ON CONFLICT cannot
// match. It also returns isNew, a condition that selects the staged rows still to be inserted.
func (m merge) updateNullKeys() (statements []string, isNew string) {
	hasNull := m.hasNullKey()
	if hasNull == "" {
		return nil, "true"
	}
	old, matches := m.table.name()+" AS old", " AS new WHERE "+m.formatKeys(equalOrNullKeys, " AND ")
	if set := m.assignments("new"); set != "" {
		changed := "(SELECT " + m.storedValues() + m.fromLastRows(hasNull+" AND NOT "+m.isDelete()) + ")"
		statements = []string{"UPDATE " + old + " SET " + set + " FROM " + changed + matches}
	}
	return statements, "NOT (" + hasNull + " AND EXISTS (SELECT FROM " + old + ", (SELECT " + m.keyValues() + ")" + matches + "))"
}

// warnAboutNullKeys prints a warning if null keys never conflict in the table. A streaming upsert, such as a running
// total, would then insert a new row for every update of a null key.
func (w *writer) warnAboutNullKeys(ctx context.Context) error {
	nullable := nullableKeys(&w.endpoint, w.columns)
	if w.endpoint.operation != "" || len(nullable) == 0 {
		return nil
	}
	var nullsConflict bool
	err := w.conn.QueryRow(ctx, `SELECT EXISTS (SELECT FROM pg_index i WHERE indrelid = $1 AND `+nullsAreEqual+` AND (indkey::int2[])[0:indnkeyatts - 1] <@
		ARRAY(SELECT attnum FROM pg_attribute WHERE attrelid = $1 AND attname = ANY($2::text[])))`, w.table.oid, w.endpoint.key).Scan(&nullsConflict)
	if err == nil && !nullsConflict {
		fmt.Fprintf(os.Stderr, "warning: table %s allows nulls in the key columns %s, so a row with a null key is inserted again each time instead "+
			"of being updated; declare the key UNIQUE NULLS NOT DISTINCT, or make the columns NOT NULL\n", w.endpoint.Table, strings.Join(nullable, ", "))
	}
	return err
}
