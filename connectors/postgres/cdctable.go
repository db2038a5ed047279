package postgres

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/pipeline/connect/cdcrow"
	"github.com/runink/runink/sdk/connector"
)

// cdcTable is a table that supports change data capture.
type cdcTable struct {
	*table
	partitioned bool
	hasKey      bool // it has a primary key that is not deferrable, which new partitions inherit
	attributes  []attribute
	leaves      []*leaf
}

// attribute is a column as described by the catalog.
type attribute struct {
	Name      string
	Number    int16
	Type      uint32
	Modifier  int32
	Version   uint32 // the transaction that last altered it
	SQL       string // the type in SQL syntax
	Collate   string // the COLLATE clause, if the type has collations
	Primary   bool   // part of the primary key
	Generated bool
	Virtual   bool
	Tree      string // the parse tree of its default or generation expression
}

// leaf is a table that holds rows: a partition, or the captured table itself. The server reports changes by leaf.
type leaf struct {
	table
	leafVersion
	fullIdentity bool
	key          []string // columns that are unique at all times, and whose old values the server logs
}

const attributesQuery = `SELECT attname::text, attnum, atttypid, atttypmod, a.xmin::text::bigint, format_type(atttypid, atttypmod),
		coalesce(' COLLATE ' || nullif(attcollation, 0)::regcollation::text, ''),
		EXISTS (SELECT FROM pg_constraint WHERE conrelid = attrelid AND contype = 'p' AND attnum = ANY(conkey)),
		attgenerated <> '', attgenerated = 'v', coalesce(adbin::text, '')
	FROM pg_attribute a LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
	WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped ORDER BY attnum`

// leavesQuery does not use pg_partition_tree, which takes locks and ignores the transaction's snapshot.
const leavesQuery = `WITH RECURSIVE tree(id, attachment) AS (SELECT $1::oid, ''::text
		UNION ALL SELECT inhrelid, attachment || '/' || i.xmin::text FROM pg_inherits i JOIN tree ON inhparent = id
		WHERE to_jsonb(i) ->> 'inhdetachpending' IS DISTINCT FROM 'true')
	SELECT c.oid, nspname::text, relname::text, relkind = 'r' AND relpersistence = 'p' AND (attachment = '' OR relispartition),
		relreplident = 'f', relfilenode, attachment, coalesce(k.id, 0), k.columns
	FROM tree JOIN pg_class c ON c.oid = tree.id JOIN pg_namespace n ON n.oid = relnamespace LEFT JOIN LATERAL (
		SELECT coalesce((SELECT oid FROM pg_constraint WHERE conrelid = indrelid AND conindid = indexrelid AND contype IN ('p', 'u')), indexrelid),
			ARRAY(SELECT attname::text FROM unnest(indkey::int2[]) WITH ORDINALITY AS u(number, place)
				JOIN pg_attribute ON attrelid = indrelid AND attnum = number WHERE place <= indnkeyatts ORDER BY place)
		FROM pg_index WHERE indrelid = c.oid AND indimmediate AND indisvalid
			AND CASE relreplident WHEN 'i' THEN indisreplident WHEN 'n' THEN false ELSE indisprimary END) AS k(id, columns) ON true
	WHERE relkind <> 'p' ORDER BY c.oid`

// inspectCDCTable looks up a table without locking it. It returns an error if logical replication would miss any
// changes to the table's rows, or if publishing the table would make the server refuse updates.
func inspectCDCTable(ctx context.Context, c *pgx.Conn, name string) (_ *cdcTable, err error) {
	t := &cdcTable{}
	if t.table, err = findTable(ctx, c, name); err != nil {
		return nil, err
	}
	var walLevel string
	if err := c.QueryRow(ctx, `SELECT current_setting('wal_level'), relkind = 'p',
			EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary AND indimmediate)
		FROM pg_class c WHERE oid = $1`, t.oid).Scan(&walLevel, &t.partitioned, &t.hasKey); err != nil {
		return nil, err
	}
	if walLevel != "logical" {
		return nil, connector.Invalid("run ALTER SYSTEM SET wal_level = logical, and restart the server", "the server has wal_level=%s, so it does not log row changes", walLevel)
	}
	rows, err := c.Query(ctx, attributesQuery, t.oid)
	if err != nil {
		return nil, err
	}
	if t.attributes, err = pgx.CollectRows(rows, pgx.RowToStructByPos[attribute]); err != nil {
		return nil, err
	}
	for _, a := range t.attributes {
		switch {
		case a.Name == cdcrow.OpColumn:
			return nil, connector.Invalid("rename that column", "the table already has a column named %s, which follow=true would add", a.Name)
		case a.Virtual:
			return nil, connector.Invalid("declare the column STORED", "change data capture does not support the virtual generated column %s", a.Name)
		}
	}
	if rows, err = c.Query(ctx, leavesQuery, t.oid); err != nil {
		return nil, err
	}
	t.leaves, err = pgx.CollectRows(rows, t.scanLeaf)
	return t, err
}

func (t *cdcTable) scanLeaf(row pgx.CollectableRow) (*leaf, error) {
	l, supported := &leaf{}, false
	if err := row.Scan(&l.oid, &l.schema, &l.relname, &supported, &l.fullIdentity, &l.File, &l.Attachment, &l.KeyID, &l.key); err != nil {
		return nil, err
	}
	if slices.ContainsFunc(t.attributes, func(a attribute) bool { return a.Generated && slices.Contains(l.key, a.Name) }) {
		l.key, l.KeyID = nil, 0 // The server does not send generated values.
	}
	switch {
	case !supported:
		return nil, connector.InvalidField(sqldb.OptionTable, "use a separate source for each ordinary table that holds the rows",
			"change data capture does not support views, unlogged or foreign tables, or child tables by inheritance, such as %s", l.name())
	case !l.fullIdentity && l.key == nil:
		return nil, connector.Invalid("add a primary key that is neither deferrable nor generated, or run: ALTER TABLE "+l.name()+" REPLICA IDENTITY FULL",
			"%s has no usable replica identity, so the server cannot report which rows change", l.name())
	}
	return l, nil
}

// attribute returns the named column, or nil.
func (t *cdcTable) attribute(name string) *attribute {
	if i := slices.IndexFunc(t.attributes, func(a attribute) bool { return a.Name == name }); i >= 0 {
		return &t.attributes[i]
	}
	return nil
}

// hadShape reports whether the table is the one whose OID and columns release 0.3 hashed, apart from added columns.
func (t *cdcTable) hadShape(shape string) bool {
	text := fmt.Append(nil, t.oid)
	for _, a := range t.attributes {
		text = fmt.Appendf(text, " %q %d %d", a.Name, a.Type, a.Modifier)
		if fmt.Sprintf("%.6x", sha256.Sum256(text)) == shape {
			return true
		}
	}
	return false
}

// errReplicaIdentity returns the error for a table that has lost REPLICA IDENTITY FULL, and whose rows are not in the
// row store.
func (t *table) errReplicaIdentity() error {
	return connector.Invalid("run ALTER TABLE "+t.name()+" REPLICA IDENTITY FULL; if rows have changed without that setting, "+rereadHint,
		"the changes of %s do not contain complete rows", t.name())
}
