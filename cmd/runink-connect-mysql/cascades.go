package main

import (
	"context"
	"reflect"
	"slices"

	"github.com/go-mysql-org/go-mysql/replication"
)

// cascade is a foreign key through which a change of the parent table can change a followed table, directly or through
// other tables. InnoDB makes such changes without logging them.
type cascade struct {
	Parent   tableName `json:"parent"`
	Columns  []string  `json:"columns"` // of the parent
	OnDelete bool      `json:"on_delete,omitempty"`
	OnUpdate bool      `json:"on_update,omitempty"`
}

// cascadesInto returns the cascades that can reach a table. It reads CREATE TABLE statements, because MariaDB's
// information_schema hides foreign keys from a user who may only read.
func (s *server) cascadesInto(ctx context.Context, name tableName) (all []cascade, err error) {
	tables := []tableName{name}
	for i := 0; i < len(tables); i++ {
		create, err := s.showCreate(ctx, tables[i])
		if i > 0 && hasNumber(err, erNoSuchTable) { // foreign_key_checks=0 allows a missing parent
			continue
		}
		if err != nil {
			return nil, err
		}
		for _, c := range parseCascades(tokenize(create, true), tables[i].Database) {
			c.Parent = s.canonical(c.Parent)
			all = append(all, c)
			if !slices.Contains(tables, c.Parent) {
				tables = append(tables, c.Parent)
			}
		}
	}
	return all, nil
}

// parseCascades returns the foreign keys of a CREATE TABLE statement that change rows.
func parseCascades(ts tokens, database string) (all []cascade) {
	for ts.skipPast("REFERENCES") {
		c := cascade{Parent: ts.tableName(database)}
		for ts.accept("(") || ts.accept(",") {
			c.Columns = append(c.Columns, ts.pop())
		}
		ts.accept(")")
		for ts.accept("ON") {
			event, action := ts.pop(), ts.pop()
			if action == "SET" || action == "NO" {
				ts.pop()
			}
			if changesRows := action == "CASCADE" || action == "SET"; event == "DELETE" {
				c.OnDelete = changesRows
			} else {
				c.OnUpdate = changesRows
			}
		}
		if c.OnDelete || c.OnUpdate {
			all = append(all, c)
		}
	}
	return all
}

// firedBy reports whether rows of the parent table may have set off the cascade.
func (c *cascade) firedBy(e *replication.RowsEvent) bool {
	switch e.Type() {
	case replication.EnumRowsEventTypeInsert:
		return false
	case replication.EnumRowsEventTypeDelete:
		return c.OnDelete
	}
	return c.OnUpdate && slices.ContainsFunc(c.Columns, func(name string) bool {
		i := columnIndex(e.Table, name)
		for pair := range slices.Chunk(e.Rows, 2) {
			if i < 0 || !reflect.DeepEqual(pair[0][i], pair[1][i]) {
				return true
			}
		}
		return !hasCompleteRows(e)
	})
}
