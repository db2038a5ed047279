package barn

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"
	bberrors "go.etcd.io/bbolt/errors"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fault"
)

// tables is the map on disk: one bbolt file that holds the state as of one log index. Each
// transaction moves it from one index to a later one, whole.
type tables struct {
	db   *bbolt.DB
	disk *Disk

	writing sync.Mutex // held while a caller decides what to write and writes it
	applied uint64     // index of the state in the file; guarded by writing
	keys    int        // of that state; guarded by writing

	memory   int         // how many bytes of keys and values are held in memory, about
	fail     func(error) // does not return, see health; set before anybody reads a version
	readings sync.Map    // *reading: those that have not ended

	largeRead atomic.Int64 // bytes, since reading.unmap
}

const (
	tablesFile  = "tables.db"
	lockTimeout = 5 * time.Second

	replaceReplica = "replace this replica: remove it from the cluster, empty its disk and let it join again"

	// mapped is how much address space the file gets, which takes no memory. To map more, bbolt would wait until
	// nobody reads, and versions are read for hours.
	mapped = 64 << 30
)

// The buckets and keys of the file. Bucket and key names are short because bbolt stores
// them on every root page.
var (
	bucketKV   = []byte("kv")
	bucketMeta = []byte("meta")
	keyApplied = []byte("applied")
	keyFormat  = []byte("format")
	keyVersion = []byte("version") // the value of versionKey, from format 2 on
	keyCount   = []byte("keys")    // applied and the number of keys; the first release does not know it, and leaves it as it was
)

func openTables(dir string, disk *Disk) (*tables, error) {
	path := filepath.Join(dir, tablesFile)
	if err := disk.sync(fileTables); err != nil {
		return nil, err
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockTimeout, InitialMmapSize: mapped})
	switch {
	case errors.Is(err, bberrors.ErrTimeout):
		return nil, errs.E(errs.Conflict, "open barn", "another process uses %s", path).WithHint("stop the other control-plane process of this node")
	case err != nil:
		return nil, errs.E(errs.Corrupt, "open barn", "%s: %w", path, err).
			WithHint(replaceReplica)
	}
	t := &tables{db: db, disk: disk, memory: memoryLimit}
	err = t.update(func(tx *bbolt.Tx) error {
		if _, err := tx.CreateBucketIfNotExists(bucketKV); err != nil {
			return err
		}
		meta, err := tx.CreateBucketIfNotExists(bucketMeta)
		if err != nil {
			return err
		}
		f, version := meta.Get(keyFormat), meta.Get(keyVersion)
		if f == nil {
			return meta.Put(keyFormat, []byte{formatOf(false)})
		}
		if version != nil {
			v, err := parseVersion(version)
			if err != nil {
				return errs.E(errs.Corrupt, "open barn", "%s: %w", path, err)
			}
			if err := v.understood(path); err != nil {
				return err
			}
		}
		if !bytes.Equal(f, []byte{formatOf(version != nil)}) {
			return errs.E(errs.Corrupt, "open barn", "%s has format %x and state version %q", path, f, version)
		}
		return nil
	})
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return t, nil
}

// update runs fn in a transaction that is durable when update returns nil. An error of
// disk.sync stands for a failed fsync: nothing of the transaction is kept. fn runs again if the disk was full
// and there was ballast.
func (t *tables) update(fn func(tx *bbolt.Tx) error) error {
	err := t.transact(fn)
	if errors.Is(err, unix.ENOSPC) && os.Remove(filepath.Join(filepath.Dir(t.db.Path()), ballastFile)) == nil {
		return t.transact(fn)
	}
	return err
}

func (t *tables) transact(fn func(tx *bbolt.Tx) error) error {
	return t.db.Update(func(tx *bbolt.Tx) error {
		if err := fn(tx); err != nil {
			return err
		}
		if err := fault.Hit("barn.tables.commit"); err != nil {
			return err
		}
		return t.disk.sync(fileTables)
	})
}

// load returns what the file holds, in memory if it is little. It is called before anybody writes.
func (t *tables) load() (kv *keymap, applied uint64, err error) {
	kv = newMap()
	err = t.db.View(func(tx *bbolt.Tx) error {
		if b := tx.Bucket(bucketMeta).Get(keyApplied); len(b) == 8 {
			t.applied = binary.BigEndian.Uint64(b)
		}
		pages := int(tx.Size())/t.db.Info().PageSize - t.db.Stats().FreePageN
		if pages*t.db.Info().PageSize > 2*t.memory { // a page is half full, or more
			return errTooLarge
		}
		return tx.Bucket(bucketKV).ForEach(func(k, b []byte) error {
			v, err := decodeValue(b)
			if err != nil {
				return errs.E(errs.Corrupt, "open barn", "key %.80q: %w", k, err)
			}
			v.Data = append([]byte(nil), v.Data...) // b lives in the file's mapping
			kv.Set(string(k), v)
			return nil
		})
	})
	if errors.Is(err, errTooLarge) {
		var s *stored
		if t.keys, err = t.count(); err == nil {
			s, err = t.version()
		}
		return layered(s), t.applied, err
	}
	t.keys = kv.Len()
	return kv, t.applied, err
}

var errTooLarge = errors.New("there is more than fits the memory")

// count returns the number of keys.
func (t *tables) count() (n int, err error) {
	err = t.db.View(func(tx *bbolt.Tx) error {
		if b := tx.Bucket(bucketMeta).Get(keyCount); len(b) == 16 && binary.BigEndian.Uint64(b) == t.applied {
			n = int(binary.BigEndian.Uint64(b[8:]))
			return nil
		}
		return tx.Bucket(bucketKV).ForEach(func([]byte, []byte) error { n++; return nil })
	})
	return n, err
}

// write stores the values that the keys have in s, and s's index, in one transaction. The
// keys go in order: bbolt splits a page only at the commit, and until then inserts into a
// growing array (200,000 keys in random order took 55 s).
func (t *tables) write(s *state, keys map[string]struct{}) error {
	return t.advance(s, func(tx *bbolt.Tx) error {
		b := tx.Bucket(bucketKV)
		for _, k := range slices.Sorted(maps.Keys(keys)) {
			var err error
			if v, ok := s.kv.Get(k); ok {
				err = b.Put([]byte(k), appendValue(nil, v)) // bbolt keeps both until the commit
			} else {
				err = b.Delete([]byte(k))
			}
			if err != nil {
				return fmt.Errorf("key %.80q: %w", k, err)
			}
		}
		return nil
	})
}

// replace makes s the whole content, in one transaction.
func (t *tables) replace(s *state) error {
	return t.advance(s, func(tx *bbolt.Tx) error {
		if err := tx.DeleteBucket(bucketKV); err != nil {
			return err
		}
		b, err := tx.CreateBucket(bucketKV)
		if err != nil {
			return err
		}
		b.FillPercent = 0.9 // the keys arrive in order
		s.kv.Scan(func(k string, v Value) bool {
			err = b.Put([]byte(k), appendValue(nil, v))
			return err == nil
		})
		return err
	})
}

// advance is update, and records index and state version of the content, which is then s. The caller
// holds writing.
func (t *tables) advance(s *state, fn func(tx *bbolt.Tx) error) error {
	err := t.update(func(tx *bbolt.Tx) error {
		if err := fn(tx); err != nil {
			return err
		}
		meta := tx.Bucket(bucketMeta)
		if err := putVersion(meta, s); err != nil {
			return err
		}
		applied := binary.BigEndian.AppendUint64(nil, s.index)
		if err := meta.Put(keyCount, binary.BigEndian.AppendUint64(applied, uint64(s.kv.Len()))); err != nil {
			return err
		}
		return meta.Put(keyApplied, applied)
	})
	if err == nil {
		t.applied, t.keys = s.index, s.kv.Len()
	}
	return err
}

// putVersion has the tables say what understands them, where that has changed.
func putVersion(meta *bbolt.Bucket, s *state) error {
	v, versioned := s.kv.Get(versionKey)
	if bytes.Equal(meta.Get(keyVersion), v.Data) {
		return nil
	}
	if err := meta.Put(keyFormat, []byte{formatOf(versioned)}); err != nil {
		return err
	}
	if !versioned {
		return meta.Delete(keyVersion)
	}
	return meta.Put(keyVersion, v.Data)
}

func (t *tables) close() error {
	t.readings.Range(func(r, _ any) bool { // bbolt waits for them
		r.(*reading).end()
		return true
	})
	return t.db.Close()
}

// A value on disk is its revisions as uvarints, then its data.

func appendValue(b []byte, v Value) []byte {
	b = binary.AppendUvarint(b, v.Rev)
	b = binary.AppendUvarint(b, v.Created)
	return append(b, v.Data...)
}

// decodeValue is the inverse of appendValue. Data aliases b.
func decodeValue(b []byte) (v Value, err error) {
	for _, p := range [...]*uint64{&v.Rev, &v.Created} {
		u, n := binary.Uvarint(b)
		if n <= 0 {
			return Value{}, errors.New("revision cut short")
		}
		*p, b = u, b[n:]
	}
	v.Data = b
	return v, nil
}
