package mysql

import (
	"context"
	"reflect"
	"slices"

	"github.com/go-mysql-org/go-mysql/replication"

	"github.com/runink/runink/internal/slicesx"
)

// cascade is a foreign key through which a change of the parent table can change a followed table, directly or through
// other tables. InnoDB makes such changes without logging them. The row store repeats them where it can, and a new
// snapshot finds the others.
type cascade struct {
	Parent   tableName `json:"parent"`
	Columns  []string  `json:"columns"` // of the parent
	OnDelete bool      `json:"on_delete,omitempty"`
	OnUpdate bool      `json:"on_update,omitempty"`

	Child         tableName `json:"child"`
	Fields        []field   `json:"fields"` // of the child
	NullsOnDelete bool      `json:"nulls_on_delete,omitempty"`
	NullsOnUpdate bool      `json:"nulls_on_update,omitempty"`
	// Patches is true if new values in Fields change nothing else.
	Patches bool `json:"patches,omitempty"`
}

func (c *cascade) parentFields() []field {
	fields := slices.Clone(c.Fields)
	for i := range fields {
		fields[i].Name = c.Columns[i]
	}
	return fields
}

func (c *cascade) cause() string {
	return "a change of table " + c.Parent.String() + " may have cascaded through a foreign key"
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
			c.Parent, c.Child = s.canonical(c.Parent), tables[i]
			all = append(all, c)
			tables = slicesx.AppendNew(tables, c.Parent)
		}
	}
	return all, nil
}

// parseCascades returns the foreign keys of a CREATE TABLE statement that change rows.
func parseCascades(ts tokens, database string) (all []cascade) {
	for ts.skipPast("FOREIGN") {
		var c cascade
		ts.accept("KEY")
		for ts.accept("(") || ts.accept(",") {
			c.Fields = append(c.Fields, field{Name: ts.pop()})
		}
		ts.skipPast("REFERENCES")
		c.Parent = ts.tableName(database)
		for ts.accept("(") || ts.accept(",") {
			c.Columns = append(c.Columns, ts.pop())
		}
		ts.accept(")")
		for ts.accept("ON") {
			event, action := ts.pop(), ts.pop()
			if (action == "SET" || action == "NO") && ts.pop() == "DEFAULT" {
				action = "RESTRICT" // as InnoDB treats it
			}
			if changesRows := action == "CASCADE" || action == "SET"; event == "DELETE" {
				c.OnDelete, c.NullsOnDelete = changesRows, action == "SET"
			} else {
				c.OnUpdate, c.NullsOnUpdate = changesRows, action == "SET"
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
	const noForeignKeyChecks = 2
	if e.Flags&noForeignKeyChecks != 0 {
		return false
	}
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
