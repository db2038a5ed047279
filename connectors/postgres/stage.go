package postgres

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/internal/slicesx"
)

// stagingTable returns the name of the staging table for the nth sink of a session, starting at 0.
func stagingTable(n int) string {
	if n == 0 {
		return "pg_temp.runink_staged"
	}
	return fmt.Sprint("pg_temp.runink_staged_", n)
}

// createStagingTable creates a temporary table that only this session can see. It is dropped when the transaction ends.
func createStagingTable(ctx context.Context, c *pgx.Conn, name string, columns []sinkColumn) error {
	definitions := slicesx.Map(columns, sinkColumn.stagingDefinition)
	_, err := c.Exec(ctx, "CREATE TABLE "+name+" ("+strings.Join(definitions, ", ")+") ON COMMIT DROP")
	return err
}

// anyRow is the SQL condition that lets a statement delete any row. Such conditions refer to the row as old.
const anyRow = "true"

func (w *writer) deleteWhere(condition string) string {
	return "DELETE FROM " + w.table.name() + " AS old WHERE " + condition
}

// merge builds the statements that move the rows of a staging table into a sink's table. No two statements of a list
// change the same row, so they can also run as parts of a single statement.
type merge struct {
	*writer
	staged string // the name of the staging table
}

// statements applies all staged rows, but deletes only the rows that satisfy deletable.
func (m merge) statements(deletable string) []string {
	if m.endpoint.mode != modeUpsert {
		return []string{m.insert() + " FROM " + m.staged + " AS runink_staged"}
	}
	updates, isNew := m.updateNullKeys()
	return slices.Concat(m.deletes(deletable), updates, []string{m.upsert("NOT " + m.isDelete() + " AND " + isNew)}, m.claimStatements())
}

// replacement leaves only the staged rows and those of other writers. It updates the keys that remain instead of deleting them,
// which would cascade to other tables.
func (m merge) replacement() []string {
	remains := "NOT " + m.isDelete()
	deleteStale := m.deleteWhere(m.ownRows() + " AND NOT " + m.hasKey(remains, equalKeys))
	return append(m.claimStatements(), deleteStale, m.upsert(remains))
}

func (m merge) deletes(deletable string) (statements []string) {
	if m.endpoint.operation == "" {
		return nil
	}
	for _, condition := range m.deletedRows() {
		statements = append(statements, m.deleteWhere(condition+" AND "+deletable))
	}
	return statements
}

// deletedRows returns conditions, one of which holds for old if its key's last staged row is a delete. They are
// separate, because the server could not use an index for their disjunction.
func (m merge) deletedRows() []string {
	conditions := []string{m.hasKey(m.isDelete(), equalKeys)}
	if hasNull := m.hasNullKey(); hasNull != "" {
		conditions = append(conditions, m.hasKey(m.isDelete()+" AND "+hasNull, equalOrNullKeys))
	}
	return conditions
}

func (m merge) isDelete() string {
	if m.endpoint.operation == "" {
		return "false"
	}
	return quote(m.endpoint.operation) + " = '" + opDelete + "'"
}

// Formats that compare a key column of the rows old and new.
const (
	equalKeys       = "old.%s = new.%[1]s"
	equalOrNullKeys = "(old.%s = new.%[1]s OR old.%[1]s IS NULL AND new.%[1]s IS NULL)" // IS NOT DISTINCT FROM cannot use an index.
)

// hasKey returns a condition that holds for old if its key's last staged row satisfies where.
func (m merge) hasKey(where, comparison string) string {
	return "EXISTS (SELECT FROM (SELECT " + m.keyValues() + m.fromLastRows(where) + ") AS new WHERE " + m.formatKeys(comparison, " AND ") + ")"
}

// unpackedColumns returns the staged columns, with the carrier replaced by the columns in it.
func (m merge) unpackedColumns() []sinkColumn {
	return slices.DeleteFunc(slices.Concat(m.columns, m.carried), func(x sinkColumn) bool { return x.carrier })
}

func (m merge) isKey(x sinkColumn) bool { return slices.Contains(m.endpoint.key, x.name) }

// formatKeys formats the name of each key column, and joins the results.
func (m merge) formatKeys(format, separator string) string {
	var all []string
	for _, x := range m.unpackedColumns() {
		if m.isKey(x) {
			all = append(all, fmt.Sprintf(format, quote(x.name)))
		}
	}
	return strings.Join(all, separator)
}

func (m merge) keyValues() string { return m.values(m.isKey) }

func (m merge) storedValues() string {
	return m.values(func(x sinkColumn) bool { return !x.operation })
}

// values returns a select list with the converted values of some staged columns.
func (m merge) values(include func(sinkColumn) bool) string {
	var all []string
	for _, x := range m.unpackedColumns() {
		if include(x) {
			all = append(all, x.value()+" AS "+quote(x.name))
		}
	}
	return strings.Join(all, ", ")
}

// fromLastRows returns the clauses that select the last staged row of each key, if it satisfies where. The staging
// table is new, so its ctid order is the order in which the rows were inserted.
func (m merge) fromLastRows(where string) string {
	var keys []string
	for _, x := range m.unpackedColumns() {
		if m.isKey(x) && x.unrounded != "" && !x.array { // Different keys may round to the same one.
			keys = append(keys, x.value())
		} else if m.isKey(x) {
			keys = append(keys, quote(x.name))
		}
	}
	key := strings.Join(keys, ", ")
	return " FROM (SELECT DISTINCT ON (" + key + ") * FROM " + m.staged + " ORDER BY " + key + ", ctid DESC) AS runink_staged WHERE " + where
}

// assignments returns the SET list that copies the columns of the row from. It is empty if no column can be updated.
func (m merge) assignments(from string) string {
	var all []string
	for _, x := range m.unpackedColumns() {
		if !x.operation && !m.isKey(x) && !x.identity { // UPDATE cannot set an identity column
			all = append(all, quote(x.name)+" = "+from+"."+quote(x.name))
		}
	}
	return strings.Join(all, ", ")
}

// insert returns an INSERT statement without its FROM clause.
func (m merge) insert() string {
	var names []string
	for _, x := range m.unpackedColumns() {
		if !x.operation {
			names = append(names, quote(x.name))
		}
	}
	return "INSERT INTO " + m.table.name() + " (" + strings.Join(names, ", ") + ") OVERRIDING SYSTEM VALUE SELECT " + m.storedValues()
}

func (m merge) upsert(where string) string {
	action := "NOTHING"
	if set := m.assignments("EXCLUDED"); set != "" {
		action = "UPDATE SET " + set
	}
	return m.insert() + m.fromLastRows(where) + " ON CONFLICT (" + m.formatKeys("%s", ", ") + ") DO " + action
}
