package postgres

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/sdk/connector"
)

// capture is one of the source blocks that a cdcReader serves.
type capture struct {
	connector.Table
	reader   *cdcReader
	endpoint parsedEndpoint
	state    *tableState // nil until the catalog is first checked, if the source is new
	table    *cdcTable   // as of the last check

	encoder     rowEncoder
	expressions map[string]string // the defaults and generation expressions, by column
	// deferrable is true if the columns that the replica uses as its key have a deferrable unique constraint in this
	// table. Two rows can then have the same key until their transaction commits.
	deferrable bool
	postponed  postponedInserts

	changes                  *connector.Changes
	lines                    []byte // the output if the rows are not stored
	row, oldRow, key, oldKey []byte // scratch space
}

func (c *capture) explain(err error) error { return explain(err, "%s", c.endpoint.SourceName()) }

// needsStore reports whether the log alone cannot supply the rows that the pipeline needs.
func (c *capture) needsStore(t *cdcTable) bool {
	return c.Changelog || c.Usage.CommitTimes || c.endpoint.keepRows || t.partitioned || !t.leaves[0].fullIdentity
}

// canReload reports whether the rows that were sent can be taken back.
func (c *capture) canReload() bool { return c.state.Stored || c.Usage.Truncates }

// initState creates the state of a new source, or of one that has a position of release 0.3.
func (c *capture) initState(t *cdcTable) error {
	f := c.reader
	c.state = &tableState{OID: t.oid, Leaves: map[uint32]*leafState{}}
	for _, a := range t.attributes {
		c.state.LastColumn = a.Number
	}
	switch shape := f.pos.releasedShape; {
	case shape == "":
		isReplica := len(c.Usage.Identity) > 0
		c.state.Stored = f.hasRowStore() && (c.needsStore(t) || isReplica && !c.Usage.Truncates)
	case t.hadShape(shape):
		c.state.Leaves[t.oid] = &leafState{leafVersion: t.leaves[0].leafVersion}
	default:
		return errRereadNeeded("the table's columns have changed since the stream started, or the table was recreated")
	}
	f.pos.Tables[c.Block] = c.state
	return nil
}

// inspect reads the table's definition, and fails if the stream cannot continue with it.
func (c *capture) inspect(ctx context.Context) error {
	t, err := inspectCDCTable(ctx, c.reader.conn, c.endpoint.Table)
	if err == nil && c.state == nil {
		err = c.initState(t)
	}
	switch {
	case err != nil:
		return err
	case t.oid != c.state.OID:
		return errRereadNeeded("the table was recreated")
	case c.state.Stored || !c.needsStore(t):
	case t.partitioned || t.leaves[0].fullIdentity:
		return errRereadNeeded("the stream was started without keeping the table's rows")
	default:
		return t.errReplicaIdentity()
	}
	previous := c.table
	c.table = t
	if previous == nil {
		if err := c.inspectIdentity(ctx); err != nil {
			return err
		}
	}
	if previous != nil && slices.Equal(previous.attributes, t.attributes) {
		return nil
	}
	return c.describe(ctx)
}

// wants reports whether the pipeline reads a column.
func (c *capture) wants(name string) bool {
	if c.Wanted == nil { // The pipeline has the columns that the stream started with.
		old, known := c.state.Columns[name]
		return c.state.Columns == nil || known && !old.KeyOnly
	}
	if slices.Contains(c.Wanted, name) {
		return true
	}
	return plan.MatchesColumn(name, slicesx.Without(c.Wanted, func(wanted string) bool { return c.table.attribute(wanted) != nil }))
}

// describe chooses the columns to send. Unlike inspectCDCTable, it waits for a running ALTER TABLE.
func (c *capture) describe(ctx context.Context) error {
	conn, carrier := c.reader.conn, c.endpoint.addedColumns
	all, err := columnsOf(ctx, conn, c.table.name())
	if err != nil {
		return err
	}
	rows, err := conn.Query(ctx, `SELECT attname::text, coalesce(pg_get_expr(adbin, adrelid), '')
		FROM pg_attrdef JOIN pg_attribute ON attrelid = adrelid AND attnum = adnum WHERE adrelid = $1`, c.table.oid)
	if err != nil {
		return err
	}
	var name, expression string
	c.expressions = map[string]string{}
	if _, err := pgx.ForEachRow(rows, []any{&name, &expression}, func() error {
		c.expressions[name] = expression
		return nil
	}); err != nil {
		return err
	}
	var columns []sourceColumn
	var added []addedColumn
	for _, a := range c.table.attributes {
		switch i := slices.IndexFunc(all, func(x sourceColumn) bool { return x.name == a.Name }); {
		case i < 0:
			return errors.New("the table's columns are being altered")
		case a.Name == carrier:
			return errCarrierExists(carrier)
		case c.wants(a.Name):
			columns = append(columns, all[i])
		case a.Number > c.state.LastColumn && slices.Contains(c.Wanted, carrier):
			added = append(added, newAddedColumn(&a, c.expressions[a.Name]))
		}
	}
	if c.reader.hasRowStore() {
		c.endpoint.selectExactly(columns)
	}
	c.encoder = newRowEncoder(columns, carrier, added)
	c.encoder.escapes = c.reader.hasRowStore()
	return c.endpoint.checkCollations(ctx, conn, c.table.name(), columns)
}

// inspectIdentity sets deferrable. It prints a warning if the columns by which the replica identifies rows are not
// unique in the source table.
func (c *capture) inspectIdentity(ctx context.Context) error {
	identity := c.Usage.Identity
	if len(identity) == 0 {
		return nil
	}
	var unique bool
	err := c.reader.conn.QueryRow(ctx, `SELECT count(*) > 0, coalesce(NOT bool_or(indimmediate), false) FROM pg_index i
		WHERE indrelid = $1 AND indisunique AND indpred IS NULL AND (indkey::int2[])[0:indnkeyatts - 1] <@
			ARRAY(SELECT attnum FROM pg_attribute WHERE attrelid = $1 AND attname = ANY($2::text[]) AND (attnotnull OR `+nullsAreEqual+`))`,
		c.table.oid, identity).Scan(&unique, &c.deferrable)
	if err == nil && !unique {
		fmt.Fprintf(os.Stderr, "warning: the replica of table %s identifies rows by the columns %s, but the table has no unique index within those "+
			"columns, or the index allows duplicates with nulls. Rows with equal values will overwrite and delete each other in the "+
			"replica; use the table's key in the sink\n", c.table.name(), strings.Join(identity, ", "))
	}
	return err
}

// partitionOf returns the connector.Changes.Partition of a leaf. For the table's own OID, that is the whole table.
func (c *capture) partitionOf(oid uint32) string {
	if oid == c.state.OID {
		return ""
	}
	return strconv.FormatUint(uint64(oid), 36)
}

// errCannotReload returns the error for an event that would need rows to be taken back.
func errCannotReload(reason string) error {
	return connector.Invalid(rereadHint+". With keep_rows=true, a source continues in such cases", "%s", reason)
}

// reload takes back the rows of a leaf, or of the whole table, and schedules a new snapshot of them.
func (c *capture) reload(oid uint32, reason string) error {
	f, affected := c.reader, map[*leafState]bool{}
	for id, l := range c.state.Leaves {
		if l.started() && (oid == id || oid == c.state.OID) {
			affected[l] = true
		}
	}
	if len(affected) == 0 {
		return nil
	}
	if !c.canReload() {
		return errCannotReload(reason)
	}
	fmt.Fprintf(os.Stderr, "warning: taking a new snapshot of table %s, because %s\n", c.table.name(), reason)
	for l := range affected {
		l.Pending, l.LastKey = true, nil
	}
	// The server may no longer be able to convert the values that are queued.
	f.queue.changes = slices.DeleteFunc(f.queue.changes, func(x change) bool { return x.binding != nil && affected[x.binding.leafState] })
	f.queue.addAction(func() {
		if c.state.Stored { // The pipeline then gets only the rows that differ.
			c.changes.Withhold()
		}
		c.truncate(oid)
	})
	f.inconsistent = true
	return nil
}

// nullsAreEqual is an SQL condition that is true if the pg_index row i has NULLS NOT DISTINCT. Servers before
// version 15 do not have that column.
const nullsAreEqual = `to_jsonb(i) ->> 'indnullsnotdistinct' = 'true'`
