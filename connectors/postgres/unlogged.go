package postgres

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/retry"
)

// Some statements change a table's rows without logging them: ATTACH and DETACH PARTITION, ALTER COLUMN … TYPE, and
// ALTER TYPE. This file detects them by comparing the catalog with the position.

// checkInterval is how often the catalog is checked. It is also checked when the server describes a table again.
const checkInterval = 2 * time.Second

// checkCatalog runs compareCatalog in a transaction of its own, and then unblockWrites. It does nothing while a snapshot is open.
func (f *cdcReader) checkCatalog(ctx context.Context) error {
	if f.snapshot != nil {
		return nil
	}
	if err := f.conn.QueryRow(ctx, "SELECT pg_current_wal_lsn()::text").Scan(&f.checkedLSN); err != nil {
		return err
	}
	if _, err := f.conn.Exec(ctx, beginReadOnly); err != nil {
		return err
	}
	err := f.compareCatalog(ctx)
	_, endErr := f.conn.Exec(ctx, "ROLLBACK")
	if endErr != nil {
		return cmp.Or(err, endErr)
	}
	return cmp.Or(f.unblockWrites(ctx), err)
}

// compareCatalog schedules snapshots of the rows that may have changed unlogged, or fails if a source cannot take
// its rows back. It records no change that it fails on, so the next run fails too.
func (f *cdcReader) compareCatalog(ctx context.Context) (err error) {
	clear(f.bindings)
	if f.publication, err = f.pos.Slot.readPublication(ctx, f.conn); err != nil {
		return err
	}
	for _, c := range f.captures {
		if err := c.compare(ctx); err != nil {
			return c.explain(err)
		}
	}
	if old := f.pos.Publication; old != 0 && old != f.publication.version {
		fmt.Fprintf(os.Stderr, "warning: publication %s was altered. If its publish option temporarily excluded inserts, updates, deletes or "+
			"truncates, those changes are missing. In that case, %s\n", f.pos.Slot, rereadHint)
	}
	f.pos.Publication, f.checkedAt = f.publication.version, time.Now()
	return f.conn.QueryRow(ctx, `SELECT pg_snapshot_xmin(s)::xid::text::bigint, pg_snapshot_xmax(s)::xid::text::bigint,
		ARRAY(SELECT pg_snapshot_xip(s)::xid::text::bigint) FROM pg_current_snapshot() s`).Scan(&f.pos.Horizon, &f.checkedView.next, &f.checkedView.running)
}

// visibility says which committed transactions a snapshot sees.
type visibility struct {
	next    uint32
	running []uint32
}

func (v visibility) sees(xid uint32) bool {
	return int32(xid-v.next) < 0 && !slices.Contains(v.running, xid)
}

// checkCatalogAfter checks the catalog, unless the last check saw a transaction. The server sends a transaction a
// moment before other sessions can see it. The wait is limited, because synchronous replication can prolong it.
func (f *cdcReader) checkCatalogAfter(ctx context.Context, xid uint32) (err error) {
	for began := time.Now(); err == nil && f.snapshot == nil && !f.checkedView.sees(xid) && time.Since(began) < checkInterval; {
		if err = retry.Sleep(ctx, time.Since(began)); err == nil {
			err = f.checkCatalog(ctx)
		}
	}
	return err
}

func (c *capture) compare(ctx context.Context) error {
	if err := c.inspect(ctx); err != nil {
		return err
	}
	for name, old := range c.state.Columns {
		if c.table.attribute(name) == nil && !old.KeyOnly && c.wants(name) {
			return errRereadNeeded("the table's columns have changed: the pipeline reads column %s, which was dropped or renamed", name)
		}
	}
	columns := c.watchedColumns()
	if err := c.compareColumns(ctx, columns); err != nil {
		return err
	}
	if err := c.checkRewrite(ctx, columns); err != nil {
		return err
	}
	if err := c.compareLeaves(); err != nil {
		return err
	}
	c.state.Columns, c.state.Encoding = columns, c.encoder.digest()
	return nil
}

func digest(lists ...[]string) string {
	return fmt.Sprintf("%.4x", sha256.Sum256(fmt.Appendf(nil, "%q", lists)))
}

// watchedColumns returns the current state of the columns that matter, without the parts of their types.
func (c *capture) watchedColumns() map[string]columnState {
	columns, sent := map[string]columnState{}, c.encoder.names()
	for _, a := range c.table.attributes {
		x := columnState{Number: a.Number, Type: a.Type, Version: a.Version, KeyOnly: !slices.Contains(sent, a.Name), Since: c.state.Columns[a.Name].Since}
		if x.KeyOnly && !slices.ContainsFunc(c.table.leaves, func(l *leaf) bool { return slices.Contains(l.key, a.Name) }) {
			continue
		}
		added := slices.Index(sent[len(c.encoder.columns):], a.Name)
		if added >= 0 || a.Generated {
			x.Definition = digest([]string{a.SQL, c.expressions[a.Name]})
		}
		columns[a.Name] = x
	}
	return columns
}

const typePartsQuery = `WITH RECURSIVE used(oid) AS (SELECT $1::oid UNION SELECT part.oid FROM used JOIN pg_type t USING (oid), LATERAL (
		SELECT t.typelem UNION SELECT t.typbasetype
		UNION SELECT rngsubtype FROM pg_range r WHERE t.oid IN (rngtypid, (to_jsonb(r) ->> 'rngmultitypid')::oid)
		UNION SELECT atttypid FROM pg_attribute WHERE attrelid = t.typrelid AND attnum > 0 AND NOT attisdropped) AS part(oid))
	SELECT ARRAY(SELECT concat_ws(' ', attnum, attname, atttypid)
			FROM used JOIN pg_type USING (oid) JOIN pg_attribute ON attrelid = typrelid WHERE attnum > 0 AND NOT attisdropped ORDER BY attrelid, attnum),
		ARRAY(SELECT enumlabel::text FROM pg_enum WHERE enumtypid IN (TABLE used) ORDER BY oid)`

// compareColumns completes the current columns, and compares them with the recorded ones.
func (c *capture) compareColumns(ctx context.Context, columns map[string]columnState) error {
	var reason string
	for name, x := range mapsx.Sorted(columns) {
		var fields, labels []string
		if x.Type >= firstUserOID {
			if err := c.reader.conn.QueryRow(ctx, typePartsQuery, x.Type).Scan(&fields, &labels); err != nil {
				return err
			}
			x.Parts, x.Labels = digest(fields, labels), len(labels)
		}
		switch old, known := c.state.Columns[name]; {
		case c.state.Columns == nil:
		case !known || old.KeyOnly != x.KeyOnly:
			x.Since = c.reader.checkedLSN
			if c.canReload() {
				reason = "column " + name + " is new to the pipeline"
			}
		case old.Number != x.Number || old.Definition != x.Definition:
			reason = "a column was replaced or redefined: " + name
		case !holdsValuesOf(x.Type, old.Type):
			reason = "column " + name + " has another type"
		case old.Parts != "" && (len(labels) < old.Labels || digest(fields, labels[:old.Labels]) != old.Parts):
			reason = "the type of column " + name + " has different labels or fields"
		}
		columns[name] = x
	}
	if c.state.Stored && c.state.Encoding != c.encoder.digest() { // A row without a key is found by its text.
		reason = cmp.Or(reason, "the pipeline reads them differently")
	}
	if reason == "" {
		return nil
	}
	return c.reload(c.state.OID, "the table's columns have changed: "+reason)
}

// holdsValuesOf reports whether every value of the type narrow is a value of the type wide, with the same text.
func holdsValuesOf(wide, narrow uint32) bool {
	numbers := []uint32{pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID, pgtype.NumericOID}
	if at := slices.Index(numbers, narrow); at >= 0 {
		return slices.Contains(numbers[at:], wide)
	}
	return wide == narrow || narrow == pgtype.VarcharOID && wide == pgtype.TextOID
}

// checkRewrite detects ALTER COLUMN … TYPE … USING, which creates both a new data file and a new version of the
// column. Harmless statements create only one of the two: TRUNCATE, VACUUM FULL and CLUSTER create a new file, whereas
// SET DEFAULT and GRANT create a new column version.
func (c *capture) checkRewrite(ctx context.Context, columns map[string]columnState) error {
	altered, onlyWidened := false, true
	for name, x := range columns {
		if old, known := c.state.Columns[name]; known && old.Version != x.Version {
			altered, onlyWidened = true, onlyWidened && old.Type != x.Type
		}
	}
	if !altered || !slices.ContainsFunc(c.table.leaves, func(l *leaf) bool {
		old := c.state.Leaves[l.oid]
		return old != nil && old.started() && old.File != l.File
	}) {
		return nil
	}
	switch {
	case c.canReload():
	case onlyWidened:
		fmt.Fprintf(os.Stderr, "warning: a column of table %s has a wider type. If a USING clause changed its values, there are no events for that\n", c.table.name())
		return nil
	default: // Before failing the run, rule out a pair of harmless statements. Only a rewrite gives every row a new transaction ID.
		var rewritten bool
		query := fmt.Sprintf("SELECT EXISTS (TABLE %s) AND NOT EXISTS (SELECT FROM %[1]s WHERE age(xmin) NOT BETWEEN 0 AND age('%d'::xid))", c.table.name(), c.reader.pos.Horizon)
		if err := c.reader.conn.QueryRow(ctx, query).Scan(&rewritten); err != nil || !rewritten {
			return err
		}
	}
	return c.reload(c.state.OID, "the table's columns have changed: ALTER TABLE rewrote its rows, and the server does not log their new values")
}

// compareLeaves schedules snapshots of new partitions, and takes back the rows of those that are gone.
func (c *capture) compareLeaves() error {
	f, leaves := c.reader, map[uint32]*leafState{}
	for _, l := range c.table.leaves {
		state := cmp.Or(c.state.Leaves[l.oid], &leafState{Pending: true})
		if err := c.compareLeaf(l, state); err != nil {
			return err
		}
		leaves[l.oid], f.inconsistent = state, f.inconsistent || state.Pending
	}
	for oid := range c.state.Leaves {
		if leaves[oid] == nil {
			f.queue.addAction(func() { c.truncate(oid) })
			f.inconsistent = true // The log may not have reached the statement yet.
		}
	}
	c.state.Leaves = leaves
	return nil
}

func (c *capture) compareLeaf(l *leaf, state *leafState) (err error) {
	switch {
	case state.Attachment != l.Attachment:
		err = c.reload(l.oid, "partition "+l.name()+" was attached again")
	case state.KeyID != l.KeyID && (c.state.Stored || state.Pending):
		err = c.reload(l.oid, "the key of "+l.name()+" has changed")
	}
	if err != nil {
		return err
	}
	own, inherited := c.reader.publication.members[l.oid], c.reader.publication.members[c.table.oid]
	if !state.started() || state.Membership == 0 {
		state.Membership = cmp.Or(inherited, own)
	}
	if state.started() && (state.Membership == 0 || state.Membership != own && state.Membership != inherited) {
		return c.reader.errUnpublished()
	}
	state.leafVersion = l.leafVersion
	return nil
}
