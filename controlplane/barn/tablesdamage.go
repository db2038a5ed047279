package barn

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
)

// damagedTables is the cause of the error that openTables returns for a damaged file.
type damagedTables struct {
	error
	applied uint64 // the log index of the lost state, or 0 if that is damaged too
}

// catchDamage turns the panics and invalid memory accesses with which bbolt reacts to damaged pages into errors.
func catchDamage(read func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("damaged page: %v", p)
		}
	}()
	return read()
}

// verify reads the whole file, and sets the fields that describe it.
func (t *tables) verify(tx *bbolt.Tx) error {
	meta, kv := tx.Bucket(bucketMeta), tx.Bucket(bucketKV)
	if meta == nil && kv == nil && tx.ID() <= 1 { // bbolt has just created the file
		return nil
	}
	if meta == nil || kv == nil {
		return errors.New("a bucket is missing")
	}
	if b := meta.Get(keyApplied); len(b) == 8 && bytes.HasPrefix(meta.Get(keyCount), b) {
		t.applied = binary.BigEndian.Uint64(b)
	}
	advise(tx, unix.MADV_NORMAL) // bbolt has turned read-ahead off
	defer advise(tx, unix.MADV_RANDOM)
	defer advise(tx, unix.MADV_DONTNEED)
	if err := verifyPages(tx, uint64(kv.Root())); err != nil {
		return err
	}
	if err := t.verifyFormat(meta, kv); err != nil {
		return err
	}
	if err := t.verifyValues(kv); err != nil {
		return err
	}
	if b := meta.Get(keyApplied); len(b) == 8 && t.format.number != checksummedFormat { // see keyCount
		t.applied = binary.BigEndian.Uint64(b)
	}
	count := binary.BigEndian.AppendUint64(encodeUint(t.applied), uint64(t.keys))
	if t.format.number == checksummedFormat && !bytes.Equal(meta.Get(keyCount), count) {
		return fmt.Errorf("there are %d keys at index %d, which is not what was written", t.keys, t.applied)
	}
	return verifyFreeList(tx)
}

// verifyFreeList compares the free list with the pages in use.
func verifyFreeList(tx *bbolt.Tx) (last error) {
	for problem := range tx.Check() {
		last = problem
	}
	return last
}

func (t *tables) verifyFormat(meta, kv *bbolt.Bucket) (err error) {
	if t.format, err = loadFormat(meta); err != nil {
		return err
	}
	format, version := t.format.number, meta.Get(keyVersion)
	known := t.format == tablesFormat{number: formatOf(version != nil)} || format == checksummedFormat && version != nil
	if version != nil {
		// Compare the two copies first, so that a flipped bit is not taken for a later release.
		if stored, err := t.format.decode([]byte(versionKey), kv.Get([]byte(versionKey))); known && (err != nil || !bytes.Equal(stored.Data, version)) {
			return errors.New("the state version is damaged")
		}
		v, err := parseVersion(version)
		if err != nil {
			return err
		}
		if err := v.checkSupported(t.db.Path()); err != nil {
			return err
		}
	}
	if !known {
		return fmt.Errorf("format %x does not match state version %q", format, version)
	}
	return nil
}

func (t *tables) verifyValues(kv *bbolt.Bucket) error {
	var previous []byte
	return kv.ForEach(func(key, value []byte) error {
		if _, err := t.format.decode(key, value); err != nil {
			return err
		}
		// A scan ignores the keys of branch pages, but a search depends on them.
		if bytes.Compare(previous, key) >= 0 || kv.Get(key) == nil {
			return fmt.Errorf("key %.80q is in the wrong place", key)
		}
		previous = key
		t.keys++
		return nil
	})
}

// verifyPages finds the damage that bbolt cannot survive: it would follow a cycle, or free a page of any claimed length,
// until memory runs out.
func verifyPages(tx *bbolt.Tx, root uint64) error {
	file, err := os.Open(tx.DB().Path())
	if err != nil {
		return err
	}
	defer file.Close()
	size := tx.DB().Info().PageSize
	pages, referenced := int(tx.Size())/size, map[uint64]bool{root: true}
	free := 0
	for id := 2; id < pages; id++ {
		page, err := tx.Page(id)
		if err != nil {
			return err
		}
		if page.Type == "free" {
			free++
			continue
		}
		id += page.OverflowCount
		if id >= pages {
			return fmt.Errorf("page %d extends beyond the file", page.ID)
		}
		if page.Type != "branch" {
			continue
		}
		content := make([]byte, (1+page.OverflowCount)*size)
		if _, err := file.ReadAt(content, int64(page.ID*size)); err != nil {
			return err
		}
		if !isValidBranch(content, page.Count, referenced) {
			return fmt.Errorf("branch page %d is damaged", page.ID)
		}
	}
	if listed := tx.DB().Stats().FreePageN; listed != free {
		return fmt.Errorf("the free list has %d pages, but only %d are unused", listed, free)
	}
	return nil
}

// isValidBranch checks that the keys lie within the page, and that no child is referenced twice. The page's header is
// followed by elements with the key's offset from the element, its length, and the child.
func isValidBranch(page []byte, count int, referenced map[uint64]bool) bool {
	const headerSize, elementSize = 16, 16
	for i := range count {
		element := page[headerSize+i*elementSize:]
		offset, length, child := binary.NativeEndian.Uint32(element), binary.NativeEndian.Uint32(element[4:]), binary.NativeEndian.Uint64(element[8:])
		if int(offset)+int(length) > len(element) || referenced[child] {
			return false
		}
		referenced[child] = true
	}
	return count > 0
}

// discardTables replaces damaged tables with empty ones, which reconcile and replayLog then fill. The replica keeps its
// log and its vote, so it forgets nothing that it has promised.
func (b *Barn) discardTables(damage damagedTables) (err error) {
	if err := b.checkRebuildable(max(damage.applied, 1)); err != nil {
		return errs.E(readErrorKind(err), "rebuild tables", "%w, and %w", damage, err)
	}
	b.log.Error("the tables are damaged, and are rebuilt from the snapshot and the log; check this node's disk", "err", damage)
	b.noteRepair("tables: " + damage.Error())
	if err := os.Remove(filepath.Join(b.dir, tablesFile)); err != nil {
		return errs.E(errs.Unavailable, "rebuild tables", "%w", err)
	}
	b.tables, err = openTables(b.dir, b.disk)
	return err
}

// replayLog applies the log up to an index that is known to be committed. Raft would do so only once there is a leader.
func (b *Barn) replayLog(committed uint64) error {
	var err error
	var wg sync.WaitGroup
	wg.Go(func() { // A fatal error ends the goroutine.
		for index := b.fsm.applied + 1; err == nil && index <= committed; index++ {
			entry := new(raft.Log)
			if err = b.store.GetLog(index, entry); err == nil {
				b.fsm.Apply(entry)
			}
		}
	})
	wg.Wait()
	if cause := b.health.cause.Load(); cause != nil {
		return *cause
	}
	return err
}
