package postgres

import (
	"context"
	"crypto/rand"
	"slices"
	"strings"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/sdk/connector"
)

// slotSnapshot is a snapshot that the reader's connection has open. It was exported by a new replication slot, so it
// contains exactly the transactions that committed before lsn.
//
// All snapshots work the same way, whether they are the first, resume the first, or reload a partition. The reader
// follows the log up to lsn, but applies changes only to the rows that the pipeline already has. It then reads the
// missing rows from the snapshot. No row is therefore sent twice, and all tables end at the same point of the log.
type slotSnapshot struct {
	lsn    pglogrepl.LSN
	locked map[*leafState]bool // the leaves to read
	// resumable is true if positions may be sent before the end. unsaved counts the bytes since the last one.
	resumable bool
	unsaved   int
}

// prepareSnapshot publishes the tables. It first checks that the user can read them. Otherwise the failed run would
// leave a slot behind, and the server would keep retaining WAL for it.
func (f *cdcReader) prepareSnapshot(ctx context.Context) error {
	if err := f.checkCatalog(ctx); err != nil {
		return err
	}
	for _, c := range f.captures {
		for _, l := range c.pendingLeaves() {
			if _, err := c.lock(ctx, l); err != nil {
				return c.explain(err)
			}
		}
	}
	return f.publishTables(ctx)
}

// openSnapshot sets f.snapshot with the help of a temporary slot.
func (f *cdcReader) openSnapshot(ctx context.Context) error {
	conn, err := f.connect(ctx, true)
	if err != nil {
		return err
	}
	defer closeNow(ctx, conn)
	for f.snapshot == nil {
		s := slot("runink_snapshot_" + strings.ToLower(rand.Text()))
		if _, err := f.createSlot(ctx, conn.PgConn(), s, true); err != nil {
			return err
		}
		if err := s.drop(ctx, conn.PgConn()); err != nil {
			return err
		}
	}
	return nil
}

// createSlot creates a slot and returns where its changes start. It also sets f.snapshot, unless a table was altered
// at the wrong moment.
func (f *cdcReader) createSlot(ctx context.Context, replication *pgconn.PgConn, s slot, temporary bool) (pglogrepl.LSN, error) {
	if err := f.prepareSnapshot(ctx); err != nil {
		return 0, err
	}
	lsn, name, err := s.create(ctx, replication, temporary)
	if err != nil {
		return 0, err
	}
	if _, err := f.conn.Exec(ctx, beginReadOnly+"; SET TRANSACTION SNAPSHOT "+quoteLiteral(name)); err != nil {
		return 0, err
	}
	f.checkedLSN = lsn
	if err := f.compareCatalog(ctx); err != nil {
		return 0, err
	}
	snapshot := &slotSnapshot{lsn: lsn, locked: map[*leafState]bool{}}
	for _, c := range f.captures {
		for _, l := range c.pendingLeaves() {
			unaltered, err := c.lock(ctx, l)
			if err != nil {
				return 0, c.explain(err)
			}
			if !unaltered || c.state.Leaves[l.oid].Membership == 0 {
				_, err := f.conn.Exec(ctx, "ROLLBACK")
				return lsn, err
			}
			snapshot.locked[c.state.Leaves[l.oid]] = true
		}
	}
	f.snapshot = snapshot
	return lsn, nil
}

func (c *capture) pendingLeaves() []*leaf {
	return slicesx.Without(c.table.leaves, func(l *leaf) bool { return !c.state.Leaves[l.oid].Pending })
}

// lock keeps a leaf from being altered until the transaction ends. It reports whether the leaf still has the file that
// was inspected. After TRUNCATE or a rewrite, a table looks empty to older snapshots.
func (c *capture) lock(ctx context.Context, l *leaf) (unaltered bool, err error) {
	conn := c.reader.conn
	if _, err := conn.Exec(ctx, c.selectRows(l)+" LIMIT 0"); hasCode(err, undefinedTable) || hasCode(err, undefinedColumn) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	if err := c.checkExpressions(ctx, l); err != nil {
		return false, err
	}
	err = conn.QueryRow(ctx, "SELECT pg_relation_filenode(to_regclass($1)) IS NOT DISTINCT FROM $2::oid", l.name(), l.File).Scan(&unaltered)
	return unaltered, err
}

// selectRows returns a query for the values that the encoder takes, followed by the key.
func (c *capture) selectRows(l *leaf) string {
	var list []string
	for _, x := range c.encoder.columns {
		list = append(list, x.expr)
	}
	for _, name := range slices.Concat(c.encoder.names()[len(list):], l.key) {
		list = append(list, quote(name))
	}
	return "SELECT " + strings.Join(list, ", ") + " FROM ONLY " + l.name() + " AS " + rowAlias
}

// rowAlias qualifies columns that could be mistaken for those of the select list.
const rowAlias = "runink_row"

func (l *leaf) keyList() string {
	list := slicesx.Map(l.key, func(name string) string { return quote(rowAlias, name) })
	return strings.Join(list, ", ")
}

// isUnread returns the SQL condition for the rows after leafState.LastKey.
func (c *capture) isUnread(l *leaf) string {
	var last []string
	for i, value := range c.state.Leaves[l.oid].LastKey {
		last = append(last, quoteLiteral(value)+"::"+c.table.attribute(l.key[i]).SQL)
	}
	return "(" + l.keyList() + ") > (" + strings.Join(last, ", ") + ")"
}

// readSnapshot sends the rows of the open snapshot and closes it. The log must have been read up to the snapshot.
func (f *cdcReader) readSnapshot(ctx context.Context) error {
	if err := f.queue.encode(ctx, f.conn); err != nil {
		return err
	}
	ordered, parentsFirst, err := f.snapshotOrder(ctx)
	if err != nil {
		return err
	}
	// Later snapshots have no positions, so that the sinks never lose rows for a while.
	f.pos.lsn, f.snapshot.resumable = f.snapshot.lsn, f.pos.Initial && parentsFirst && f.hasRowStore() && !f.feed.Temporary
	for _, c := range ordered {
		for _, l := range c.pendingLeaves() {
			if err := c.readLeaf(ctx, l); err != nil {
				return c.explain(err)
			}
		}
	}
	if err := f.send(connector.Piece{}, false); err != nil {
		return err
	}
	if _, err := f.conn.Exec(ctx, "COMMIT"); err != nil {
		return err
	}
	f.snapshot, f.inconsistent = nil, false
	if err := f.checkCatalog(ctx); err != nil || f.inconsistent {
		return err
	}
	f.pos.Initial = false
	return f.send(connector.Piece{}, true)
}

// snapshotOrder returns the sources in the order to read them. parentsFirst is true if the rows up to any point then
// satisfy the tables' foreign keys, which copies may have too. Stored rows are withheld until the end.
func (f *cdcReader) snapshotOrder(ctx context.Context) (ordered []*capture, parentsFirst bool, err error) {
	parents := map[*capture][]uint32{}
	var stored, remaining []*capture
	for _, c := range f.captures {
		if c.state.Stored {
			stored = append(stored, c)
			continue
		}
		rows, err := f.conn.Query(ctx, "SELECT confrelid FROM pg_constraint WHERE conrelid = $1 AND contype = 'f'", c.table.oid)
		if err != nil {
			return nil, false, err
		}
		if parents[c], err = pgx.CollectRows(rows, pgx.RowTo[uint32]); err != nil {
			return nil, false, err
		}
		remaining = append(remaining, c)
	}
	for {
		later := slices.Concat(remaining, stored)
		next := slices.IndexFunc(remaining, func(c *capture) bool {
			return !slices.ContainsFunc(later, func(o *capture) bool { return slices.Contains(parents[c], o.table.oid) })
		})
		if next < 0 {
			return append(ordered, later...), len(remaining) == 0, nil
		}
		ordered = append(ordered, remaining[next])
		remaining = slices.Delete(remaining, next, next+1)
	}
}

// readLeaf sends the unread rows of a leaf. It reads a large leaf in key order, so that it can resume within it.
func (c *capture) readLeaf(ctx context.Context, l *leaf) error {
	f, state, query := c.reader, c.state.Leaves[l.oid], c.selectRows(l)
	if !f.snapshot.locked[state] { // It became pending later, and needs the next snapshot.
		return nil
	}
	if state.LastKey != nil {
		query += " WHERE " + c.isUnread(l)
	}
	var size int
	if err := f.conn.QueryRow(ctx, "SELECT pg_table_size($1::oid)", l.oid).Scan(&size); err != nil {
		return err
	}
	inKeyOrder := f.snapshot.resumable && l.key != nil && size > f.database.snapshotChunk
	if inKeyOrder {
		query += " ORDER BY " + l.keyList()
	}
	b, sent := c.newBinding(l), len(c.encoder.names())
	slots := firstSlots(sent + len(l.key))
	b.valueSlots, b.keySlots = slots[:sent], slots[sent:]
	if err := forEachRow(ctx, f.conn, query, func(values [][]byte) error {
		if err := b.checkNulls(values); err != nil {
			return err
		}
		b.writeSnapshotRow(values)
		if c.size() < connector.PieceSize {
			return nil
		}
		if inKeyOrder {
			state.LastKey = nil
			for _, value := range values[sent:] {
				state.LastKey = append(state.LastKey, string(value))
			}
		}
		return c.sendSnapshotRows(inKeyOrder)
	}); err != nil {
		return err
	}
	state.Pending, state.LastKey = false, nil
	return c.sendSnapshotRows(f.snapshot.resumable)
}

// sendSnapshotRows sends the buffered rows, with a position if they end a chunk and reading can resume after them.
func (c *capture) sendSnapshotRows(resumable bool) error {
	f := c.reader
	f.snapshot.unsaved += c.size()
	endsChunk := resumable && f.snapshot.unsaved >= f.database.snapshotChunk
	if endsChunk {
		f.snapshot.unsaved = 0
	}
	return f.send(connector.Piece{}, endsChunk)
}
