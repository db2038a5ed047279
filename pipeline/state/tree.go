package state

import (
	"bufio"
	"bytes"
	"errors"
	"iter"
	"math"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/scratch"
)

// Tree maps keys to values in key order. It is a B+ tree of three levels whose leaves spill to disk. The upper levels
// stay in memory, and take about two percent of the size of the entries.
//
// Like a Table, it has a cursor and must be used under Catch. It journals every modification for the next segment,
// so callers should modify a key only about once per checkpoint.
type Tree struct {
	branches    [][]*leaf
	cache       leafCache
	count, size int64

	journal    *Table // only its log is used; nil if changes are not tracked
	journalLen int64
	buf        []byte

	key                 []byte
	branch, slot, index int // the place of the current key
	content             *leafContent
	found               bool
}

const maxBranch = 1024

// NewTree is like New for a Tree.
func NewTree(disk scratch.Space, memory int64, trackChanges bool) *Tree {
	t := &Tree{cache: leafCache{limit: max(memory*7/8, 8*leafSize)}}
	if disk == nil {
		t.cache.limit = math.MaxInt64
	}
	if trackChanges {
		t.journal = New(disk, memory/8, false)
	}
	t.reset(disk)
	return t
}

func (t *Tree) reset(disk scratch.Space) {
	t.cache.loan.repay()
	t.cache = leafCache{limit: t.cache.limit, loan: t.cache.loan, spilled: leafFile{disk: disk}}
	t.branches, t.branch, t.slot, t.count, t.size = [][]*leaf{{t.cache.newLeaf("", &leafContent{})}}, 0, 0, 0, 0
}

// Clear empties a tree that does not track changes.
func (t *Tree) Clear() {
	must(t.cache.spilled.close())
	t.reset(t.cache.spilled.disk)
}

// Close releases the tree's disk space and borrowed memory.
func (t *Tree) Close() error {
	t.cache.loan.repay()
	if t.journal == nil {
		return t.cache.spilled.close()
	}
	return errors.Join(t.cache.spilled.close(), t.journal.Close())
}

// Len implements Store.
func (t *Tree) Len() int64 { return t.count }

// Size implements Store.
func (t *Tree) Size() int64 { return t.size }

// Usage implements Store.
func (t *Tree) Usage() (memory, disk int64) { return t.cache.memory, t.cache.spilled.end }

// Changed implements Store.
func (t *Tree) Changed() bool { return t.journalLen > 0 }

// locate returns the leaf whose range contains key. Keys often come in order, so it tries the cursor's leaf first.
func (t *Tree) locate(key []byte) (branch, slot int) {
	if leaves := t.branches[t.branch]; t.slot+1 < len(leaves) && leaves[t.slot].low <= string(key) && string(key) < leaves[t.slot+1].low {
		return t.branch, t.slot
	}
	for end := len(t.branches); branch+1 < end; {
		if middle := (branch + end) / 2; t.branches[middle][0].low <= string(key) {
			branch = middle
		} else {
			end = middle
		}
	}
	leaves := t.branches[branch]
	for end := len(leaves); slot+1 < end; {
		if middle := (slot + end) / 2; leaves[middle].low <= string(key) {
			slot = middle
		} else {
			end = middle
		}
	}
	return branch, slot
}

// Find makes key the current key, and returns its value, or nil if it has none. The next call may be Set or Remove.
func (t *Tree) Find(key []byte) []byte {
	t.key = key
	t.branch, t.slot = t.locate(key)
	t.content = t.cache.load(t.branches[t.branch][t.slot])
	if t.index, t.found = t.content.search(key); !t.found {
		return nil
	}
	return t.content.entry(t.index).Value
}

// Set sets the value of the current key.
func (t *Tree) Set(group int, value []byte) {
	t.record(group, value, len(value))
	t.set(Entry{t.key, value, group})
}

func (t *Tree) set(e Entry) {
	if e.size() > MaxValue/4 {
		panic(tablePanic{errs.E(errs.Exhausted, "", "a stored row exceeds %d MiB", MaxValue/4>>20).WithHint("drop its large columns with select")})
	}
	c := t.content
	c.dirty = true
	if t.found {
		if old := c.entry(t.index).Value; len(old) == len(e.Value) {
			copy(old, e.Value)
			return
		}
		t.removeEntry()
	}
	t.cache.memory -= c.memory()
	c.insert(t.index, e)
	t.count, t.size = t.count+1, t.size+int64(e.size())
	if c.live > leafSize && len(c.offsets) > 1 {
		t.split()
	}
	t.cache.memory += c.memory()
}

func (t *Tree) split() {
	c := t.content
	cut := len(c.offsets) / 2
	if t.index == len(c.offsets)-1 { // Ascending keys would otherwise leave every leaf half empty.
		cut = max(t.index*9/10, 1)
	}
	below, above, common := c.key(cut-1), c.key(cut), 0
	for common < len(below) && below[common] == above[common] {
		common++
	}
	upper := t.cache.newLeaf(string(above[:common+1]), c.copyOf(cut, len(c.offsets), leafSize/4))
	*c = *c.copyOf(0, cut, 0)
	leaves := slices.Insert(t.branches[t.branch], t.slot+1, upper)
	if t.branches[t.branch] = leaves; len(leaves) > maxBranch {
		t.branches = slices.Replace(t.branches, t.branch, t.branch+1, slices.Clone(leaves[:maxBranch/2]), slices.Clone(leaves[maxBranch/2:]))
	}
}

// Remove deletes the current key, if it exists.
func (t *Tree) Remove() {
	if t.found {
		t.record(t.content.entry(t.index).Group, nil, deleted)
		t.remove()
	}
}

func (t *Tree) removeEntry() {
	t.count, t.size, t.content.dirty = t.count-1, t.size-int64(t.content.entry(t.index).size()), true
	t.content.remove(t.index)
}

func (t *Tree) remove() {
	if t.removeEntry(); len(t.content.offsets) > 0 || t.branch+t.slot == 0 {
		return
	}
	leaves := t.branches[t.branch]
	t.cache.drop(leaves[t.slot])
	if t.branches[t.branch] = slices.Delete(leaves, t.slot, t.slot+1); len(leaves) == 1 {
		t.branches, t.branch = slices.Delete(t.branches, t.branch, t.branch+1), 0
	}
}

// Scan yields the entries whose keys start with prefix, in order. The tree must not be modified meanwhile.
func (t *Tree) Scan(prefix []byte) iter.Seq[Entry] {
	return func(yield func(Entry) bool) { t.scan(prefix, yield) }
}

func (t *Tree) scan(prefix []byte, yield func(Entry) bool) {
	branch, slot := t.locate(prefix)
	for ; branch < len(t.branches); branch, slot = branch+1, 0 {
		for _, l := range t.branches[branch][slot:] {
			c := t.cache.load(l)
			for i, _ := c.search(prefix); i < len(c.offsets); i++ {
				if e := c.entry(i); !bytes.HasPrefix(e.Key, prefix) || !yield(e) {
					return
				}
			}
		}
	}
}

func (t *Tree) encode(e Entry, valueLen int) []byte {
	head := recordHeader{keyLen: len(e.Key), valueLen: valueLen, group: e.Group}
	t.buf = append(append(head.appendHeader(t.buf[:0]), e.Key...), e.Value...)
	return t.buf
}

func (t *Tree) record(group int, value []byte, valueLen int) {
	if t.journal != nil {
		t.journal.log.write(t.journalLen, t.encode(Entry{t.key, value, group}, valueLen))
		t.journalLen += int64(len(t.buf))
	}
}

func (t *Tree) save(w *bufio.Writer, all bool) {
	write := func(b []byte) {
		if _, err := w.Write(b); err != nil {
			panic(tablePanic{err})
		}
	}
	if all {
		for e := range t.Scan(nil) {
			write(t.encode(e, len(e.Value)))
		}
	}
	for at := int64(0); at < t.journalLen && !all; at += pageSize {
		write(t.journal.log.bytesAt(at, false)[:min(pageSize, t.journalLen-at)])
	}
	t.journal.log.release()
	t.journalLen = 0
}

// Apply implements Store.
func (t *Tree) Apply(r *Record) {
	if t.Find(r.Key); !r.Deleted {
		t.set(Entry{r.Key, r.Value, r.Group})
	} else if t.found {
		t.remove()
	}
}

// MarkRestored implements Store. Apply journals nothing, so there is nothing to discard.
func (t *Tree) MarkRestored() error { return nil }
