package postgres

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/sdk/connector"
)

// claimsTable records which pipeline last wrote each key of the tables in its schema, so that a sink can delete its own rows
// and spare the others. It has digests, because keys may be personal data.
//
// The row with the empty key says that a table's claims are complete: no sink wrote to the table before they were recorded.
// Its writer lists the key columns with their types, because a digest depends on the text of a value, as in 1 and 1.00.
var claimsTable = ledger{"runink_keys", "relation regclass, key bytea, writer text NOT NULL, PRIMARY KEY (relation, key)", "read, insert, update and delete"}

// claims builds the statements for one sink's entries in claimsTable.
type claims struct {
	table    string
	relation string // an SQL literal
	writer   string // an SQL literal
	digest   string // the expression for the key of the row old

	isComplete bool
}

// mayClaim tells whether this user can use the table $1, or create it in the schema $2.
const mayClaim = `SELECT coalesce(bool_and(has_table_privilege(to_regclass($1), privilege)), has_schema_privilege($2, 'CREATE'))
	FROM unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) AS privilege`

// plainlyPrintedType matches the types between which a key keeps its text.
var plainlyPrintedType = lazyregexp.New(`^(smallint|integer|bigint|text|character varying.*)$`)

// startClaims sets w.claims, unless the sink needs none or its user lacks the privileges. No transaction may be open.
func (w *writer) startClaims(ctx context.Context, p *connector.Publication) error {
	if w.endpoint.ownership == nil {
		return nil
	}
	var columns, types []string
	for _, name := range slices.Sorted(slices.Values(w.endpoint.key)) {
		columns = append(columns, "old."+quote(name))
		types = append(types, plainlyPrintedType().ReplaceAllString(columnType(w.columns, name), ""))
	}
	key := strings.Join(columns, ", ")
	layout := key + " " + strings.Join(types, ",")
	c := &claims{
		table:    quote(w.table.schema, claimsTable.tableName),
		relation: fmt.Sprintf("%d::regclass", w.table.oid),
		writer:   fmt.Sprintf("'%x'", w.endpoint.ownership.Writer),
		digest:   "substr(sha256(convert_to(ROW(" + key + ")::text, 'UTF8')), 1, 12)",
	}
	var isAllowed bool
	if err := w.conn.QueryRow(ctx, mayClaim, c.table, w.table.schema).Scan(&isAllowed); err != nil || !isAllowed {
		return err
	}
	if err := claimsTable.ensure(ctx, w.conn, w.table); err != nil {
		return err
	}
	isUnwritten := "NOT EXISTS (SELECT FROM " + w.table.name() + ")"
	if !p.AtLeastOnce {
		isUnwritten += " OR NOT EXISTS (SELECT FROM " + quote(w.table.schema, ledgerOf(p).tableName) + " WHERE name = (SELECT relname FROM pg_class WHERE oid = " + c.relation + "))"
	}
	if _, err := w.conn.Exec(ctx, "INSERT INTO "+c.table+" SELECT "+c.relation+", '', $1 WHERE "+isUnwritten+" ON CONFLICT DO NOTHING", layout); err != nil {
		return err
	}
	w.claims = c
	return w.conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM "+c.table+" WHERE relation = "+c.relation+" AND key = '' AND writer = $1)", layout).Scan(&c.isComplete)
}

// claimStatements records the writer of the staged rows, and forgets the deleted keys.
func (m merge) claimStatements() []string {
	c := m.claims
	if c == nil {
		return nil
	}
	digests := func(where string) string {
		return "SELECT " + c.digest + " FROM (SELECT " + m.keyValues() + m.fromLastRows(where) + ") AS old"
	}
	statements := []string{"INSERT INTO " + c.table + " AS claim SELECT DISTINCT " + c.relation + ", key, " + c.writer + " FROM (" + digests("NOT "+m.isDelete()) + ") AS written (key)" +
		" ORDER BY key ON CONFLICT (relation, key) DO UPDATE SET writer = EXCLUDED.writer WHERE claim.writer <> EXCLUDED.writer"}
	if m.endpoint.operation == "" {
		return statements
	}
	return append(statements, "DELETE FROM "+c.table+" WHERE relation = "+c.relation+" AND key = ANY (ARRAY("+digests(m.isDelete())+"))")
}

// ownRows returns the condition (see anyRow) for the rows that a complete publication may delete.
func (w *writer) ownRows() string {
	c := w.claims
	if c == nil || !c.isComplete {
		return anyRow
	}
	return "EXISTS (SELECT FROM " + c.table + " AS claim WHERE claim.relation = " + c.relation + " AND claim.key = " + c.digest + " AND claim.writer = " + c.writer + ")"
}

// doubt returns why the publication must not delete any of ownRows without being told to, or "".
func (w *tableWrite) doubt() string {
	switch {
	case w.endpoint.ownership == nil || !w.isComplete():
		return ""
	case w.claims == nil || !w.claims.isComplete:
		return connector.UnknownWriter
	case w.replaces():
		return w.endpoint.ownership.Doubt
	}
	return ""
}

// selectKeys returns a query for the keys of the table's rows.
func (w *writer) selectKeys() string {
	return "SELECT " + merge{writer: w}.formatKeys("old.%s", ", ") + " FROM " + w.table.name() + " AS old"
}

// saveDoubtfulKeys must precede the write, and settleClaims must follow it.
func (w *tableWrite) saveDoubtfulKeys(ctx context.Context) error {
	if w.doubt() == "" {
		return nil
	}
	_, err := w.conn.Exec(ctx, "CREATE TEMPORARY TABLE "+w.staging+"_doubtful ON COMMIT DROP AS "+w.selectKeys()+" WHERE "+w.ownRows())
	return err
}

// settleClaims fails if the write has deleted doubtful rows. Otherwise it forgets the keys that the write has deleted in bulk.
func (w *tableWrite) settleClaims(ctx context.Context) error {
	if doubt := w.doubt(); doubt != "" {
		var deleted int64
		if err := w.conn.QueryRow(ctx, "SELECT count(*) FROM (TABLE "+w.staging+"_doubtful EXCEPT "+w.selectKeys()+") AS deleted").Scan(&deleted); err != nil {
			return err
		}
		if deleted > 0 {
			return connector.Undecided(deleted, doubt)
		}
	}
	c := w.claims
	if c == nil || !w.isComplete() {
		return nil
	}
	_, err := w.conn.Exec(ctx, "DELETE FROM "+c.table+" AS claim WHERE relation = "+c.relation+" AND writer = "+c.writer+
		" AND NOT EXISTS (SELECT FROM "+w.table.name()+" AS old WHERE "+c.digest+" = claim.key)")
	return err
}
