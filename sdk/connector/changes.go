package connector

import (
	"encoding/binary"
	"time"

	"github.com/runink/runink/sdk/connector/wire"
)

// Table is one of the source blocks that a Feed serves. Two blocks may name the same table of the external system.
type Table struct {
	Endpoint
	// Wanted names the columns that the pipeline reads, without the operation column. A connector should omit all
	// others, because they would only enlarge the row store. Wanted may name columns that the table does not have.
	// A contract may spell a name with different case and word separators. If Wanted is nil, every column
	// may be read.
	Wanted []string
	// Changelog is true if the table feeds incremental steps. Its rows must then not be sent with Changes.Pass.
	Changelog bool
	// New is true if the pipeline has no rows of this table, so that it needs a snapshot whatever Feed.From says.
	// This happens at the first start, after a source is added, and after --drop-state.
	New bool
	// Cascades is true if the engine supports Changes.Cascade.
	Cascades bool
}

// Changes collects the changes of one table for a Piece. It is for sources with Facts.Keyed, whose external system
// need not report what a row was before it changed. The zero value is empty. The methods copy their arguments, and
// are not safe for concurrent use.
//
// The engine keeps the last row of each key in a row store, which is part of every checkpoint and may be larger than
// memory. It turns the changes into complete rows, adds the operation column, and honours Usage.Identity.
//
// A row is a JSON object without the operation column. Anything else is stored too, and is rejected when the pipeline
// decodes it. A key is any byte string; AppendKey builds one from several values. Equal keys in different splits or
// partitions identify different rows. A split must stay with the same copy for as long as Feed.Copies is the same.
//
// At first the store withholds its rows: it applies the changes but emits nothing. Once each of the copy's splits has
// sent a piece with Consistent or AtEnd, it emits the rows that it then has, with no checkpoint among them. A snapshot
// may therefore carry positions and resume after a failure, and the log may be replayed over rows that are newer.
type Changes struct {
	// Partition names the part of the table to which the following calls apply. It is needed only if parts can be
	// truncated separately. Keep it short, because it is stored with each row.
	Partition string

	data  []byte
	count int
}

// Put inserts a row, or replaces the row that has the same key.
func (c *Changes) Put(key, row []byte) { c.add(wire.Put, nil, key, row) }

// Patch updates the row that had oldKey, and gives it key, which may be the same. Members that row omits keep their
// values. If there is no such row, Patch has no effect, and the run warns unless the rows are being withheld.
func (c *Changes) Patch(oldKey, key, row []byte) { c.add(wire.Patch, oldKey, key, row) }

// Delete deletes the row with the given key, if there is one. Send a change of key as Delete and Put.
func (c *Changes) Delete(key []byte) { c.add(wire.Delete, nil, key, nil) }

// Add adds a row to a table without a key, which may hold equal rows. Unlike Put, it must not be replayed.
func (c *Changes) Add(row []byte) { c.add(wire.Add, nil, nil, row) }

// Remove removes one of the added rows that equal row byte for byte, if there is one.
func (c *Changes) Remove(row []byte) { c.add(wire.Remove, nil, nil, row) }

// Replace is like Remove followed by Add, but the pipeline sees an update.
func (c *Changes) Replace(oldRow, row []byte) { c.add(wire.Replace, oldRow, nil, row) }

// Cascade repeats the action of a foreign key. It patches the rows that reference id, which is a JSON string, or deletes
// them if patch is nil. The rows must have keys, which a patch does not change.
//
// A row's references are among its links (see wire.LinkPrefix), which the pipeline does not see. They must be its first
// members, without white space. The first cascade of a run scans the store; later ones visit only the affected rows.
func (c *Changes) Cascade(id, patch []byte) { c.add(wire.Cascade, nil, id, patch) }

// Truncate deletes the split's rows in Partition, or in all partitions if Partition is empty. It scans the table's
// whole store.
func (c *Changes) Truncate() { c.add(wire.Truncate, nil, nil, nil) }

// Withhold makes the store withhold this table's changes again, until the split is next Consistent. It then emits only
// the net difference. To take a new snapshot, call Withhold and Truncate, and send the rows.
//
// A checkpoint must show all tables of a feed at the same point of the log. Either withhold all of them, or send no
// position until the snapshot is consistent.
func (c *Changes) Withhold() { c.add(wire.Withhold, nil, nil, nil) }

// Pass sends complete JSON lines, including the operation column, past the store. They are never withheld. It is the
// equivalent of Piece.Data for a feed with several tables.
func (c *Changes) Pass(lines []byte) { c.add(wire.Pass, nil, nil, lines) }

// SetTime sets the time at which the following changes were committed, including those of later pieces. Call it only if
// Usage.CommitTimes is true.
func (c *Changes) SetTime(t time.Time) {
	change := wire.Change{Kind: wire.SetTime, Row: wire.DeleteAt(t)}
	c.data = change.Append(c.data)
}

// Size returns the encoded size of the changes in bytes, for comparison with PieceSize.
func (c *Changes) Size() int { return len(c.data) }

// Reset empties c, and keeps its memory and Partition.
func (c *Changes) Reset() { c.data, c.count = c.data[:0], 0 }

func (c *Changes) add(kind wire.ChangeKind, old, key, row []byte) {
	change := wire.Change{Kind: kind, Partition: []byte(c.Partition), Old: old, Key: key, Row: row}
	c.data = change.Append(c.data)
	c.count++
}

// AppendKey appends one value of a composite key to key. A nil value means null. A value must have the same bytes in
// the snapshot and in the log.
func AppendKey(key, value []byte) []byte {
	if value == nil {
		return append(key, 0)
	}
	return append(binary.AppendUvarint(key, uint64(len(value))+1), value...)
}

func decodeTables(encoded []wire.Table) (tables []Table, err error) {
	for _, t := range encoded {
		e, err := decodeEndpoint(t.Endpoint)
		if err != nil {
			return nil, err
		}
		tables = append(tables, Table{Endpoint: e, Wanted: t.Wanted, Changelog: t.Changelog, New: t.New, Cascades: t.Cascades})
	}
	return tables, nil
}
