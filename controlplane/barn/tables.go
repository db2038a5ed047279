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
	"github.com/runink/runink/internal/iolock"
)

// tables is the on-disk copy of the map: a bbolt file that holds the state at one log index. Each transaction
// atomically advances it to a later index.
type tables struct {
	db   *bbolt.DB
	disk *Disk

	writeMu iolock.Mutex // held while a caller decides what to write and writes it
	applied uint64       // log index of the state in the file; guarded by writeMu
	keys    int          // number of keys in the file; guarded by writeMu

	memoryLimit int         // approximate limit on the bytes of keys and values kept in memory
	fail        func(error) // does not return (see health); must be set before a tablesVersion is read
	readTxs     sync.Map    // set of open *readTx

	largeRead atomic.Int64 // bytes of large values read since the last readTx.unmap
}

const (
	tablesFile  = "tables.db"
	lockTimeout = 5 * time.Second

	hintReplaceReplica = "replace this replica: remove it from the cluster, wipe its disk and let it rejoin"

	// mmapSize is the address space reserved for the file. Reserving it uses no memory. It is large so that bbolt
	// does not have to grow the mapping. To grow the mapping, bbolt must wait for all readers, and a tablesVersion
	// can stay open for hours.
	mmapSize = 64 << 30
)

// The buckets and keys in the file. The names are short because bbolt stores them on every root page.
var (
	bucketKV   = []byte("kv")
	bucketMeta = []byte("meta")
	keyApplied = []byte("applied")
	keyFormat  = []byte("format")
	keyVersion = []byte("version") // copy of the value of versionKey; format 2 and later
	keyCount   = []byte("keys")    // applied index and number of keys; release 0.1 does not update this key
)

func openTables(dir string, disk *Disk) (*tables, error) {
	path := filepath.Join(dir, tablesFile)
	if err := disk.sync(fileTables); err != nil {
		return nil, err
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockTimeout, InitialMmapSize: mmapSize})
	switch {
	case errors.Is(err, bberrors.ErrTimeout):
		return nil, errs.E(errs.Conflict, "open barn", "%s is in use by another process", path).WithHint("stop the other control plane process on this node")
	case err != nil:
		return nil, errs.E(errs.Corrupt, "open barn", "%s: %w", path, err).
			WithHint(hintReplaceReplica)
	}
	t := &tables{db: db, disk: disk, memoryLimit: memoryLimit}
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
			if err := v.checkSupported(path); err != nil {
				return err
			}
		}
		if !bytes.Equal(f, []byte{formatOf(version != nil)}) {
			return errs.E(errs.Corrupt, "open barn", "%s has format %x, which does not match state version %q", path, f, version)
		}
		return nil
	})
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return t, nil
}

// update runs fn in a transaction, which is durable if update returns nil. An error from disk.sync is treated as a
// failed fsync, and the transaction is rolled back. If the disk is full and the ballast file exists, update deletes
// that file and runs fn again.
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

// load returns the map stored in the file. A small map is loaded into memory; a large one is read from the file on
// demand. load must be called before any write.
func (t *tables) load() (kv *keymap, applied uint64, err error) {
	kv = newMap()
	err = t.db.View(func(tx *bbolt.Tx) error {
		if b := tx.Bucket(bucketMeta).Get(keyApplied); len(b) == 8 {
			t.applied = binary.BigEndian.Uint64(b)
		}
		pages := int(tx.Size())/t.db.Info().PageSize - t.db.Stats().FreePageN
		if pages*t.db.Info().PageSize > 2*t.memoryLimit { // assumes that pages are at least half full
			return errTooLarge
		}
		return tx.Bucket(bucketKV).ForEach(func(k, b []byte) error {
			v, err := decodeValue(b)
			if err != nil {
				return errs.E(errs.Corrupt, "open barn", "key %.80q: %w", k, err)
			}
			v.Data = append([]byte(nil), v.Data...) // b points into the memory-mapped file
			kv.Set(string(k), v)
			return nil
		})
	})
	if errors.Is(err, errTooLarge) {
		var s *tablesVersion
		if t.keys, err = t.count(); err == nil {
			s, err = t.version()
		}
		return newLayeredMap(s), t.applied, err
	}
	t.keys = kv.Len()
	return kv, t.applied, err
}

var errTooLarge = errors.New("the state is too large to load into memory")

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

// write stores the values of the given keys in s, and the index of s, in one transaction. It writes the keys in
// sorted order, for speed. bbolt splits pages only at commit, and until then inserts each key into a growing sorted
// array, which moves all later keys. In random order, writing 200,000 keys takes 55 s.
func (t *tables) write(s *state, keys map[string]struct{}) error {
	return t.advance(s, func(tx *bbolt.Tx) error {
		b := tx.Bucket(bucketKV)
		for _, k := range slices.Sorted(maps.Keys(keys)) {
			var err error
			if v, ok := s.kv.Get(k); ok {
				err = b.Put([]byte(k), appendValue(nil, v)) // bbolt retains both slices until the commit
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

// replace replaces the entire content with s, in one transaction.
func (t *tables) replace(s *state) error {
	return t.advance(s, func(tx *bbolt.Tx) error {
		if err := tx.DeleteBucket(bucketKV); err != nil {
			return err
		}
		b, err := tx.CreateBucket(bucketKV)
		if err != nil {
			return err
		}
		b.FillPercent = 0.9 // the keys are inserted in sorted order
		s.kv.Scan(func(k string, v Value) bool {
			err = b.Put([]byte(k), appendValue(nil, v))
			return err == nil
		})
		return err
	})
}

// advance runs fn, which must make the content equal to s, and records the index and state version of s in the same
// transaction. The caller must hold t.writeMu.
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

// putVersion updates the format and state version in the meta bucket if the state version has changed.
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
	t.readTxs.Range(func(r, _ any) bool { // db.Close would wait for open read transactions
		r.(*readTx).end()
		return true
	})
	return t.db.Close()
}

// appendValue appends the on-disk encoding of v: its two revisions as uvarints, followed by its data.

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
			return Value{}, errors.New("truncated revision")
		}
		*p, b = u, b[n:]
	}
	v.Data = b
	return v, nil
}
