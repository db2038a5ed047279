package postgres

import (
	"context"
	"encoding/binary"
	"slices"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/connect/cdcrow"
	"github.com/runink/runink/sdk/connector"
)

// changeQueue holds the changes that have not been encoded yet, so that the server can compute values for many of
// them at once.
type changeQueue struct {
	tupleArena
	changes  []change
	complete int // the number of changes that belong to committed transactions
}

// change is either the change of a row, or an action that must keep its place among such changes.
type change struct {
	binding       *binding
	before, after tuple // nil for an insert and a delete, respectively
	action        func()
}

func (q *changeQueue) addAction(action func()) { q.changes = append(q.changes, change{action: action}) }

// bindingsOf returns the bindings of the sources that have rows of a leaf. Any other source will get the change with
// a snapshot, or does not need it.
func (f *cdcReader) bindingsOf(oid uint32) ([]*binding, error) {
	bindings, known := f.bindings[oid]
	if known {
		return bindings, nil
	}
	if f.relations[oid] == nil {
		return nil, errMalformedMessage
	}
	for _, c := range f.captures {
		if i := slices.IndexFunc(c.table.leaves, func(l *leaf) bool { return l.oid == oid }); i >= 0 && c.state.Leaves[oid].started() {
			bindings = append(bindings, c.bind(c.table.leaves[i], f.relations[oid]))
		}
	}
	f.bindings[oid] = bindings
	return bindings, nil
}

// queueRow queues an insert, update or delete message.
func (f *cdcReader) queueRow(kind pglogrepl.MessageType, body []byte) error {
	if len(body) <= 4 {
		return errMalformedMessage
	}
	bindings, err := f.bindingsOf(binary.BigEndian.Uint32(body))
	for _, b := range bindings {
		if !b.leafState.started() {
			continue
		}
		if err := b.queueRow(kind, body[4:]); err != nil {
			return b.explain(err)
		}
	}
	return err
}

func (b *binding) queueRow(kind pglogrepl.MessageType, tuples []byte) error {
	q := &b.reader.queue
	m, err := q.decodeRow(tuples, len(b.logged), b.width)
	if kind == pglogrepl.MessageTypeUpdate && m.before == nil { // The key is unchanged.
		m.before = m.after
	}
	lacksOldRow := !b.byKey && m.before != nil && !m.wholeBefore
	switch {
	case err != nil:
		return err
	case lacksOldRow && !b.canReload():
		return b.table.errReplicaIdentity()
	case lacksOldRow:
		return b.reload(b.leafOID, "the replica identity has changed")
	case b.mismatch != "":
		return b.reload(b.leafOID, b.mismatch)
	case slices.ContainsFunc(m.after, isOmitted) && !b.markOmitted(m.before, m.after):
		return b.reload(b.leafOID, "an update omits a large value that is needed to complete the row; REPLICA IDENTITY FULL avoids this")
	}
	q.changes = append(q.changes, change{binding: b, before: m.before, after: m.after})
	return nil
}

// queueTruncate queues the truncation of some leaves.
func (c *capture) queueTruncate(oids []uint32) error {
	oids = slicesx.Without(oids, func(oid uint32) bool { return c.state.Leaves[oid] == nil || !c.state.Leaves[oid].started() })
	switch {
	case len(oids) == 0:
	case !c.canReload():
		return errCannotReload("the table was emptied by TRUNCATE, which, unlike DELETE, does not report the removed rows")
	case len(oids) == len(c.state.Leaves): // Each truncation scans the row store.
		oids = []uint32{c.state.OID}
	}
	for _, oid := range oids {
		c.reader.queue.addAction(func() { c.truncate(oid) })
	}
	return nil
}

// encode moves the queued changes to the buffers of their sources. After an error, nothing more may be sent.
func (q *changeQueue) encode(ctx context.Context, conn *pgx.Conn) error {
	changes, computed := q.changes, map[*binding][]change{}
	q.changes, q.complete = q.changes[:0], 0
	defer q.reset()
	for _, x := range changes {
		if x.binding != nil && len(x.binding.computations) > 0 {
			computed[x.binding] = append(computed[x.binding], x)
		}
	}
	for b, changes := range computed {
		if err := b.evaluate(ctx, conn, changes); err != nil {
			return err
		}
	}
	for _, x := range changes {
		if x.action != nil {
			x.action()
		} else if err := x.binding.write(x.before, x.after); err != nil {
			return x.binding.explain(err)
		}
	}
	return nil
}

func (b *binding) write(before, after tuple) error {
	before, after = b.unlessUnread(before), b.unlessUnread(after)
	b.changes.Partition = b.partition
	if !b.byKey {
		b.writeWhole(before, after)
		return b.checkNulls(after)
	}
	if b.deferrable { // The store emits all deletes first when it releases the rows.
		b.changes.Withhold()
	}
	b.writeByKey(before, after)
	return b.checkNulls(after)
}

// unlessUnread returns nil for a row that the snapshot has yet to read.
func (b *binding) unlessUnread(row tuple) tuple {
	if row != nil && b.unreadSlot >= 0 && string(row[b.unreadSlot]) == "t" {
		return nil
	}
	return row
}

func (b *binding) appendKey(key []byte, row tuple) []byte {
	for _, slot := range b.keySlots {
		key = connector.AppendKey(key, row[slot])
	}
	return key
}

func (b *binding) writeByKey(before, after tuple) {
	if before != nil {
		b.oldKey = b.appendKey(b.oldKey[:0], before)
	}
	if after != nil {
		b.key, b.row = b.appendKey(b.key[:0], after), b.encoder.appendRow(b.row[:0], after, b.valueSlots)
		if after.countOmitted(b.valueSlots) > 0 {
			b.changes.Patch(b.oldKey, b.key, b.row)
			return
		}
	}
	if before != nil && (after == nil || string(b.key) != string(b.oldKey)) {
		b.changes.Delete(b.oldKey)
	}
	if after != nil {
		b.changes.Put(b.key, b.row)
	}
}

// writeWhole writes a change whose old row is complete. If the key has changed, it writes a delete and an insert,
// because a replica of the table would otherwise keep the row with the old key.
func (b *binding) writeWhole(before, after tuple) {
	if before != nil {
		b.oldRow = b.encoder.appendRow(b.oldRow[:0], before, b.valueSlots)
	}
	if after != nil {
		b.row = b.encoder.appendRow(b.row[:0], after, b.valueSlots)
	}
	switch {
	case before == nil || b.postponed.cancel(b.partition, b.oldRow):
	case after == nil || after.differsFrom(before, b.identitySlots):
		b.warnIfNotReordered()
		b.writeRow(opDelete, b.oldRow, nil)
	default:
		b.writeRow(opUpdate, b.oldRow, b.row)
		return
	}
	if after != nil {
		b.insert(b.row)
	}
}

func (b *binding) writeSnapshotRow(row tuple) {
	b.changes.Partition = b.partition
	if b.byKey {
		b.writeByKey(nil, row)
		return
	}
	b.row = b.encoder.appendRow(b.row[:0], row, b.valueSlots)
	b.writeRow(opInsert, nil, b.row)
}

// writeRow writes the change of a row that is not identified by a key.
func (c *capture) writeRow(op string, before, after []byte) {
	switch {
	case !c.state.Stored && op == opDelete:
		c.lines = cdcrow.AppendLine(c.lines, before, op)
	case !c.state.Stored:
		c.lines = cdcrow.AppendLine(c.lines, after, op)
	case op == opInsert:
		c.changes.Add(after)
	case op == opDelete:
		c.changes.Remove(before)
	default:
		c.changes.Replace(before, after)
	}
}

// truncate takes back the rows of a leaf, or of the whole table.
func (c *capture) truncate(oid uint32) {
	c.flushInserts()
	if !c.state.Stored {
		c.lines = cdcrow.AppendLine(c.lines, []byte("{}"), opTruncate)
		return
	}
	c.changes.Partition = c.partitionOf(oid)
	c.changes.Truncate()
}

// size returns the number of bytes that are encoded but not sent.
func (c *capture) size() int { return len(c.lines) + c.changes.Size() }
