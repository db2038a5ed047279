package streaming

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/pipeline/state/rowstore"
)

// The source of a table copy sends an update without the row that it replaces. A held row is therefore identified by its
// key, and the next change of that key cancels it. Workers reject rows in any order, so the round's lines are matched
// with the failures afterwards.
//
// The delete of a bad row has the bad value too, but must remove the row's last good version from the copy. It is sent
// again with that version if the row store has seen it, and otherwise with only its key. The lines after it are repeated
// as well, because one of them may write the same row of the copy. That would duplicate their dead letters, so the
// compiler does not set connector.Usage.NetChanges if a block can write any.

// copiedChanges holds the lines of a source whose changes only go to table copies. It is not part of the checkpoints.
type copiedChanges struct {
	source, operation string
	identity          []string        // as in connector.Usage
	inIdentity        map[string]bool // by raw member name

	round    [][]byte         // the chunks of the current round
	rejected map[digest]error // its rejected lines; guarded by heldFailures.mu
	repeats  [][]byte         // the chunks to read next

	updates []byte            // the row store's updates in the current round, as pairs of rows that each end with a zero byte
	earlier map[digest][]byte // for the row of each rejected update, the version before the first such update
}

func digestOf(line []byte) digest { return sha256.Sum256(bytes.TrimSpace(line)) }

// keyOf returns the identity of a line as a JSON object.
func (c *copiedChanges) keyOf(line []byte) []byte {
	var members [][]byte
	rawjson.Members(line, func(name, value []byte) bool {
		in, cached := c.inIdentity[string(name)]
		if !cached {
			in = rowstore.NameMatches(name, c.identity)
			c.inIdentity[string(name)] = in
		}
		if in {
			members = append(members, fmt.Appendf(nil, "%s:%s", name, value))
		}
		return true
	})
	return fmt.Appendf(nil, "{%s}", bytes.Join(members, []byte{','}))
}

// recordUpdate is rowstore.Config.OnUpdate. c may be nil.
func (c *copiedChanges) recordUpdate(before, after []byte) {
	if c != nil {
		c.updates = append(append(append(append(c.updates, before...), 0), after...), 0)
	}
}

// maxEarlierVersions limits the memory for whole rows.
const maxEarlierVersions = 1 << 16

// keepEarlierVersions saves the rows that the round's rejected updates have replaced.
func (c *copiedChanges) keepEarlierVersions() {
	for rest := c.updates; len(rest) > 0 && len(c.earlier) < maxEarlierVersions; {
		rows := bytes.SplitN(rest, []byte{0}, 3)
		before, after := rows[0], rows[1]
		rest = rows[2]
		if c.rejected[digestOf(c.lineOf(after, opUpdate))] == nil {
			continue
		}
		if first := c.earlier[digestOf(before)]; first != nil {
			before = first
		}
		c.earlier[digestOf(after)] = slices.Clone(before)
	}
}

// lineOf is the inverse of cutOperation.
func (c *copiedChanges) lineOf(row []byte, op string) []byte {
	line := bytes.ReplaceAll(bytes.TrimSuffix(bytes.TrimSpace(row), []byte{'}'}), []byte{'\n'}, []byte{' '})
	if len(line) > len("{") {
		line = append(line, ',')
	}
	return fmt.Appendf(rawjson.AppendString(line, c.operation), ":%q}\n", op)
}

// replacement returns the line to send instead of a rejected delete, or nil. Each earlier version is
// tried only once.
func (c *copiedChanges) replacement(line []byte) []byte {
	row, op := cutOperation(line, c.operation)
	if op != opDelete || c.rejected[digestOf(line)] == nil {
		return nil
	}
	if version := c.earlier[digestOf(row)]; version != nil {
		delete(c.earlier, digestOf(row))
		return c.lineOf(version, opDelete)
	}
	if key := c.keyOf(line); !bytes.Equal(key, row) {
		return c.lineOf(key, opDelete)
	}
	return nil
}

// afterRound applies the lines of the round that has just ended to the held rows.
func (c *copiedChanges) afterRound(h *heldFailures) {
	if len(c.rejected) > 0 || len(h.rows) > 0 {
		c.keepEarlierVersions()
		c.repeats = slices.Concat(c.settle(h), c.repeats)
	} else if !c.hasRepeats() {
		clear(c.earlier)
	}
	clear(c.rejected)
	c.round, c.updates = nil, c.updates[:0]
}

// settle stops at the first delete that has a replacement, and returns the chunks to repeat from there.
func (c *copiedChanges) settle(h *heldFailures) (repeats [][]byte) {
	for _, chunk := range c.round {
		var again []byte
		for line := range bytes.Lines(chunk) {
			switch other := c.replacement(line); {
			case other != nil:
				again = append(again, other...)
			case again != nil || repeats != nil:
				again = append(again, line...)
			default:
				c.settleLine(h, line)
			}
		}
		if again != nil {
			repeats = append(repeats, again)
		}
	}
	return repeats
}

const incompleteDelete = "it is deleted, but the pipeline needs more than its key, so insert a valid row with that key and delete it again"

func (c *copiedChanges) settleLine(h *heldFailures, line []byte) {
	row := heldRow{c.source, digestOf(c.keyOf(line))}
	earlier, wasHeld := h.rows[row]
	failure := c.rejected[digestOf(line)]
	switch _, op := cutOperation(line, c.operation); {
	case op == opTruncate:
		maps.DeleteFunc(h.rows, func(r heldRow, _ heldFailure) bool { return r.block == c.source })
	case failure == nil, op == opDelete && earlier.isNew:
		delete(h.rows, row)
	case op == opDelete:
		h.set(row, heldFailure{count: 1}, fmt.Errorf("%w; %s", failure, incompleteDelete))
	default:
		// An update ends isNew even if it is rejected, because the branch that rejected the insert may have stored it.
		h.set(row, heldFailure{count: 1, isNew: !wasHeld && op == opInsert}, failure)
	}
}

// hasRepeats reports whether lines are waiting to be read again. c may be nil.
func (c *copiedChanges) hasRepeats() bool { return c != nil && len(c.repeats) > 0 }

func (c *copiedChanges) nextRepeat() []byte {
	lines := c.repeats[0]
	c.repeats = slices.Delete(c.repeats, 0, 1)
	return lines
}
