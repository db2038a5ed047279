package postgres

import (
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/jackc/pgx/v5"
)

// foreignKey is a foreign key from the table child to the table parent.
type foreignKey struct {
	child, parent uint32
	// unreferenced is an SQL condition that holds if no child references the parent's row old. It is always false if
	// this user cannot see all children.
	unreferenced string
}

const foreignKeysQuery = `SELECT conrelid, confrelid, CASE
		WHEN has_table_privilege(conrelid, 'SELECT') AND has_schema_privilege(connamespace, 'USAGE') AND NOT row_security_active(conrelid)
		THEN (SELECT format('NOT EXISTS (SELECT FROM %s AS child WHERE %s)', conrelid::regclass, string_agg(format('child.%I = old.%I', c.attname, p.attname), ' AND '))
			FROM unnest(conkey, confkey) AS k(child, parent)
			JOIN pg_attribute c ON c.attrelid = conrelid AND c.attnum = k.child
			JOIN pg_attribute p ON p.attrelid = confrelid AND p.attnum = k.parent)
		ELSE 'false' END
	FROM pg_constraint WHERE contype = 'f' AND confrelid = ANY($1::oid[]) ORDER BY oid`

// findLinked separates the writes whose order matters to a foreign key from the others. It matters if the key
// connects two writes, or if it references a table from which the sink deletes. A replacement needs the single
// statement of the linked writes too.
func findLinked(ctx context.Context, c *pgx.Conn, writes []*tableWrite) (l *linkedWrites, independent []*tableWrite, err error) {
	l = &linkedWrites{conn: c}
	if len(writes) == 0 || len(writes) == 1 && writes[0].endpoint.operation == "" && !writes[0].replaces() {
		return l, writes, nil
	}
	var tables []uint32
	for _, w := range writes {
		tables = append(tables, w.table.oid)
	}
	rows, err := c.Query(ctx, foreignKeysQuery, tables)
	if err != nil {
		return nil, nil, err
	}
	l.keys, err = pgx.CollectRows(rows, func(r pgx.CollectableRow) (k foreignKey, err error) {
		err = r.Scan(&k.child, &k.parent, &k.unreferenced)
		return k, err
	})
	for _, w := range writes {
		isLinked := slices.ContainsFunc(l.keys, func(k foreignKey) bool {
			return k.child == w.table.oid || k.parent == w.table.oid && (w.endpoint.operation != "" || slices.Contains(tables, k.child))
		})
		if isLinked || w.replaces() {
			l.writes = append(l.writes, w)
		} else {
			independent = append(independent, w)
		}
	}
	l.writes = parentsFirst(l.writes, l.keys)
	return l, independent, err
}

// parentsFirst sorts writes so that a table follows the tables that it references, except within a cycle.
func parentsFirst(writes []*tableWrite, keys []foreignKey) (sorted []*tableWrite) {
	visited := map[uint32]bool{}
	var visit func(table uint32)
	visit = func(table uint32) {
		if visited[table] {
			return
		}
		visited[table] = true
		for _, k := range keys {
			if k.child == table {
				visit(k.parent)
			}
		}
		for _, w := range writes {
			if w.table.oid == table {
				sorted = append(sorted, w)
			}
		}
	}
	for _, w := range writes {
		visit(w.table.oid)
	}
	return sorted
}

// warnAboutCascades prints a warning for each foreign key with an action that references other columns than the
// sink's key. A change of the key arrives as a delete and an insert, which triggers the action although the referenced
// value stays.
func (w *writer) warnAboutCascades(ctx context.Context) error {
	if w.endpoint.operation == "" {
		return nil
	}
	keys, err := queryStrings(ctx, w.conn, `SELECT conname || ' of table ' || conrelid::regclass FROM pg_constraint,
			LATERAL (SELECT array_agg(attname::text) FROM pg_attribute WHERE attrelid = confrelid AND attnum = ANY(confkey)) AS referenced(names)
		WHERE contype = 'f' AND confrelid = $1 AND conparentid = 0 AND NOT names @> $2::text[]
			AND (confdeltype IN ('c', 'n', 'd') OR confupdtype IN ('c', 'n', 'd')) ORDER BY 1`, w.table.oid, w.endpoint.key)
	for _, key := range keys {
		fmt.Fprintf(os.Stderr, "warning: the foreign key %s does not reference the key of the sink for table %s, so its ON DELETE or ON UPDATE "+
			"action can change rows that the source did not change; remove the action\n", key, w.endpoint.Table)
	}
	return err
}
