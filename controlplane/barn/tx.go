package barn

import (
	"fmt"
	"maps"
	"strings"
	"time"
)

// Tx gives one command read and write access to the map. Reads see the command's own writes. A handler must use its
// Tx only on the calling goroutine, and not after it has returned.
type Tx struct {
	kv     *keymap // the live map, modified in place
	index  uint64
	time   time.Time // the command's timestamp
	undo   []undo    // in write order
	detail map[string]string
	gen    int // incremented on each write, so that a running Range can detect changes

	indexes map[string]*termIndex // by prefix; see Finder

	restored *state // replaces the whole state after the command
	skipped  uint64 // is added to state.offset after the command

	hashWanted  bool
	wrongHashes map[string]stateHash
}

// undo records a key's value before a write. A command writes directly to the live map, and if it is rejected, its
// writes are undone in reverse order. This is cheaper than an overlay, because rejections are rare and an overlay
// would add a merge to every Range.
type undo struct {
	key     string
	old     Value
	existed bool
	written Value // the value after the write
}

// Index returns the log index of the command.
func (tx *Tx) Index() uint64 { return tx.index }

// Get returns the value of a key.
func (tx *Tx) Get(key string) (Value, bool) {
	if isInternal(key) {
		return Value{}, false
	}
	return tx.kv.Get(key)
}

// Range calls fn for each key that starts with prefix, in ascending byte order, until fn returns false. fn may write
// to the map. The iteration sees changes to the keys that it has not reached yet.
func (tx *Tx) Range(prefix string, fn func(key string, v Value) bool) {
	tx.RangeFrom(prefix, prefixEnd(prefix), fn)
}

// RangeFrom calls fn for each key in [start, end) in ascending order, until fn returns false. An empty end means no
// upper bound. As in Range, fn may write to the map.
func (tx *Tx) RangeFrom(start, end string, fn func(key string, v Value) bool) {
	next := skipInternal(start)
	for again := true; again; {
		again = false
		tx.kv.AscendRange(next, end, func(k string, v Value) bool {
			gen := tx.gen
			if !fn(k, v) {
				return false
			}
			if tx.gen != gen { // fn modified the tree, so seek to the next key
				next, again = k+"\x00", true
				return false
			}
			return true
		})
	}
}

// Put sets a key to a copy of data. The key must be 1 to 4096 bytes long and must not be reserved by Barn. An
// invalid key is a bug in the handler and causes a panic, which rejects the command.
func (tx *Tx) Put(key string, data []byte) {
	checkKey(key)
	tx.put(key, append([]byte(nil), data...))
}

// Delete removes a key. Deleting a key that does not exist is not an error.
func (tx *Tx) Delete(key string) {
	checkKey(key)
	tx.remove(key)
}

// Audit adds details to the command's audit record. If a key is set twice, the last value wins. The details are
// recorded even if the command is rejected. Never pass a secret.
func (tx *Tx) Audit(detail map[string]string) {
	if tx.detail == nil {
		tx.detail = make(map[string]string, len(detail))
	}
	maps.Copy(tx.detail, detail)
}

func checkKey(key string) {
	if key == "" || len(key) > maxKeyBytes || isInternal(key) || strings.HasPrefix(key, auditPrefix) {
		panic(fmt.Sprintf("barn: handlers may not write key %.80q", key))
	}
}

func (tx *Tx) put(key string, data []byte) {
	v := Value{Data: data, Rev: tx.index, Created: tx.index}
	old, existed := tx.kv.Set(key, v)
	if existed {
		v.Created = old.Created
		tx.kv.set(key, v)
	}
	tx.undo = append(tx.undo, undo{key, old, existed, v})
	tx.updateIndexes(key, v)
	tx.gen++
}

func (tx *Tx) remove(key string) {
	old, existed := tx.kv.Delete(key)
	if existed {
		tx.undo = append(tx.undo, undo{key, old, true, tombstone})
		tx.gen++
	}
}

// rollback undoes all writes.
func (tx *Tx) rollback() { tx.rollbackTo(0) }

// rollbackTo undoes all writes except the first n.
func (tx *Tx) rollbackTo(n int) {
	for i := len(tx.undo) - 1; i >= n; i-- {
		if u := tx.undo[i]; u.existed {
			tx.kv.Set(u.key, u.old)
			tx.updateIndexes(u.key, u.old)
		} else {
			tx.kv.Delete(u.key)
		}
	}
	tx.undo = tx.undo[:n]
	tx.gen++
}

// appendEvents appends one event for each changed key that is not internal, in the order of first write. If the
// command both created and deleted a key, the key produces no event.
func (tx *Tx) appendEvents(evs []Event) []Event {
	var lastWrite map[string]int // index of the last write to each key that has no event yet
	if len(tx.undo) > 1 {
		lastWrite = make(map[string]int, len(tx.undo))
		for i, u := range tx.undo {
			lastWrite[u.key] = i
		}
	}
	first := len(evs)
	for _, u := range tx.undo {
		lastIndex, pending := lastWrite[u.key]
		if !pending && lastWrite != nil || isInternal(u.key) {
			continue
		}
		delete(lastWrite, u.key)
		e := Event{Key: u.key, Cursor: Cursor{Index: tx.index, Seq: uint32(len(evs) - first)}, Time: tx.time}
		written := tx.undo[lastIndex].written
		switch {
		case !written.isTombstone():
			e.Value = written
		case u.existed:
			e.Value, e.Deleted = Value{Rev: tx.index}, true
		default:
			continue
		}
		evs = append(evs, e)
	}
	return evs
}

// DeleteAll removes the keys that begin with prefix.
func (tx *Tx) DeleteAll(prefix string) {
	for key := range Scan(tx, prefix) {
		tx.Delete(key)
	}
}

// ReplaceAll replaces the keys that begin with prefix with those of another state.
func (tx *Tx) ReplaceAll(from Reader, prefix string) {
	tx.DeleteAll(prefix)
	for key, v := range Scan(from, prefix) {
		tx.Put(key, v.Data)
	}
}
