package postgres

import (
	"fmt"
	"os"

	"github.com/runink/runink/internal/mapsx"
)

// maxPostponed is the memory limit, in bytes, for the postponed inserts of one transaction.
const maxPostponed = 64 << 20

// postponedInserts holds back the inserts of a transaction until it commits, so that they follow its deletes. With a
// deferrable key, row A can take a key value before row B releases it. If a replica applied the changes in that
// order, the delete of B would remove A.
type postponedInserts struct {
	rows    []postponedRow // the zero value for a row that was deleted again
	indexes map[postponedRow][]int
	size    int
	warned  bool
}

type postponedRow struct{ partition, object string }

// insert writes a new row. The insert is postponed if the replica's key is deferrable in the source table.
func (c *capture) insert(object []byte) {
	p := &c.postponed
	if !c.deferrable || p.size > maxPostponed {
		c.writeRow(opInsert, nil, object)
		return
	}
	mapsx.Init(&p.indexes)
	row := postponedRow{c.changes.Partition, string(object)}
	p.indexes[row], p.rows = append(p.indexes[row], len(p.rows)), append(p.rows, row)
	const rowOverhead = 128
	p.size += rowOverhead + 2*len(object) // The row is copied into a piece.
	if size := p.size; size > maxPostponed {
		c.flushInserts()
		p.size = size // The rest of the transaction is not reordered.
	}
}

// warnIfNotReordered is called for each delete.
func (c *capture) warnIfNotReordered() {
	if p := &c.postponed; p.size > maxPostponed && !p.warned {
		p.warned = true
		fmt.Fprintf(os.Stderr, "warning: table %s has a deferrable key, and a transaction is too large to reorder. If it moved key values between "+
			"rows, the replica table is missing rows. In that case, %s\n", c.table.name(), rereadHint)
	}
}

// cancel removes the postponed insert of a row, and reports whether there was one.
func (p *postponedInserts) cancel(partition string, object []byte) bool {
	if len(p.rows) == 0 {
		return false
	}
	row := postponedRow{partition, string(object)}
	indexes := p.indexes[row]
	if len(indexes) == 0 {
		return false
	}
	p.rows[indexes[0]], p.indexes[row] = postponedRow{}, indexes[1:]
	return true
}

// flushInserts writes the postponed inserts.
func (c *capture) flushInserts() {
	for _, row := range c.postponed.rows {
		if row.object != "" {
			c.changes.Partition = row.partition
			c.writeRow(opInsert, nil, []byte(row.object))
		}
	}
	c.postponed = postponedInserts{}
}
