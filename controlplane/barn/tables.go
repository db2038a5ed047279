package barn

import (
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
	"github.com/runink/runink/internal/feature"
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
	format  tablesFormat // guarded by writeMu

	migrationStep int
	hasSpace      func() bool // the migration waits while this is false

	memoryLimit int         // approximate limit on the bytes of keys and values kept in memory
	fail        func(error) // does not return (see health); must be set before a tablesVersion is read
	readTxs     sync.Map    // set of open *readTx

	retiring sync.WaitGroup // closes the files that compact has replaced

	largeRead atomic.Int64 // bytes of large values read since the last readTx.unmap
}

const (
	tablesFile  = "tables.db"
	lockTimeout = 5 * time.Second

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

	keyPlainFrom = []byte("plain") // see tablesFormat
)

// openTables opens or creates the tables, and verifies all of their content.
//
// Errors: errs.Corrupt with damagedTables only if the file is damaged.
func openTables(dir string, disk *Disk) (*tables, error) {
	const op = "open barn"
	path := filepath.Join(dir, tablesFile)
	if err := disk.sync(fileTables); err != nil {
		return nil, err
	}
	t := &tables{disk: disk, memoryLimit: memoryLimit, migrationStep: migrationStep, hasSpace: func() bool { return true }}
	err := catchDamage(func() (err error) {
		if t.db, err = bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockTimeout, InitialMmapSize: mmapSize}); err != nil {
			return err
		}
		return t.db.View(t.verify)
	})
	switch {
	case err == nil:
		err = t.update(t.initialize)
	case errors.Is(err, bberrors.ErrTimeout):
		err = errs.E(errs.Conflict, op, "%s is in use by another process", path).WithHint("stop the other control plane process on this node")
	case errors.As(err, new(unix.Errno)):
		err = errs.E(errs.Unavailable, op, "%s: %w", path, err).WithHint("check the disk and its free space")
	case !errors.Is(err, errs.Unimplemented):
		err = errs.E(errs.Corrupt, op, "%s: %w", path, damagedTables{err, t.applied})
	}
	if err == nil {
		return t, nil
	}
	if t.db != nil {
		err = errors.Join(err, t.db.Close())
	}
	return nil, err
}

// initialize creates the buckets of a new file.
func (t *tables) initialize(tx *bbolt.Tx) error {
	if tx.Bucket(bucketMeta) != nil {
		return nil
	}
	if _, err := tx.CreateBucket(bucketKV); err != nil {
		return err
	}
	meta, err := tx.CreateBucket(bucketMeta)
	if err != nil {
		return err
	}
	t.format = tablesFormat{number: formatOf(false)}
	return t.format.store(meta)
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
		pages := int(tx.Size())/t.db.Info().PageSize - t.db.Stats().FreePageN
		if pages*t.db.Info().PageSize > 2*t.memoryLimit { // assumes that pages are at least half full
			return errTooLarge
		}
		return tx.Bucket(bucketKV).ForEach(func(k, b []byte) error {
			v, err := t.format.decode(k, b)
			if err != nil {
				return errs.E(errs.Corrupt, "open barn", "key %.80q: %w", k, err)
			}
			v.Data = append([]byte(nil), v.Data...) // b points into the memory-mapped file
			kv.Set(string(k), v)
			return nil
		})
	})
	if errors.Is(err, errTooLarge) {
		s, err := t.version()
		return newLayeredMap(s), t.applied, err
	}
	return kv, t.applied, err
}

var errTooLarge = errors.New("the state is too large to load into memory")

// write stores the values of the given keys in s, and the index of s, in one transaction. It writes the keys in
// sorted order, for speed. bbolt splits pages only at commit, and until then inserts each key into a growing sorted
// array, which moves all later keys. In random order, writing 200,000 keys takes 55 s.
func (t *tables) write(s *state, keys map[string]struct{}) error {
	_, versioned := s.kv.Get(versionKey)
	format := tablesFormat{max(t.format.number, formatOf(versioned)), t.format.plainFrom}
	return t.advance(s, func(tx *bbolt.Tx) (tablesFormat, error) {
		b := tx.Bucket(bucketKV)
		for _, k := range slices.Sorted(maps.Keys(keys)) {
			var err error
			key := []byte(k)
			if v, ok := s.kv.Get(k); ok {
				err = b.Put(key, format.encode(key, v)) // bbolt retains both slices until the commit
			} else {
				err = b.Delete(key)
			}
			if err != nil {
				return format, fmt.Errorf("key %.80q: %w", k, err)
			}
		}
		if t.isMigrationDue(s) {
			return format.addChecksums(b, t.migrationStep)
		}
		return format, nil
	})
}

// isMigrationDue reports whether the next write adds checksums. The caller must hold t.writeMu.
func (t *tables) isMigrationDue(s *state) bool {
	return t.format != fullyChecksummed && (View{s}).Has(feature.Checksums) && t.hasSpace()
}

// replace replaces the entire content with s, in one transaction.
func (t *tables) replace(s *state) error {
	_, versioned := s.kv.Get(versionKey)
	format := tablesFormat{number: formatOf(versioned)}
	if (View{s}).Has(feature.Checksums) {
		format = fullyChecksummed
	}
	return t.advance(s, func(tx *bbolt.Tx) (tablesFormat, error) {
		if err := tx.DeleteBucket(bucketKV); err != nil {
			return format, err
		}
		b, err := tx.CreateBucket(bucketKV)
		if err != nil {
			return format, err
		}
		b.FillPercent = 0.9 // the keys are inserted in sorted order
		s.kv.Scan(func(k string, v Value) bool {
			key := []byte(k)
			err = b.Put(key, format.encode(key, v))
			return err == nil
		})
		return format, err
	})
}

// advance runs fn, which must make the content equal to s, and records the index and state version of s in the same
// transaction. The caller must hold t.writeMu.
func (t *tables) advance(s *state, fn func(tx *bbolt.Tx) (tablesFormat, error)) error {
	var format tablesFormat
	err := t.update(func(tx *bbolt.Tx) (err error) {
		if format, err = fn(tx); err != nil {
			return err
		}
		meta := tx.Bucket(bucketMeta)
		if err := putVersion(meta, s, format); err != nil {
			return err
		}
		applied := binary.BigEndian.AppendUint64(nil, s.index)
		if err := meta.Put(keyCount, binary.BigEndian.AppendUint64(applied, uint64(s.kv.Len()))); err != nil {
			return err
		}
		return meta.Put(keyApplied, applied)
	})
	if err == nil {
		t.applied, t.keys, t.format = s.index, s.kv.Len(), format
	}
	return err
}

// putVersion stores the format and state version in the meta bucket.
func putVersion(meta *bbolt.Bucket, s *state, format tablesFormat) error {
	v, versioned := s.kv.Get(versionKey)
	if err := format.store(meta); err != nil {
		return err
	}
	if !versioned {
		return meta.Delete(keyVersion)
	}
	return meta.Put(keyVersion, v.Data)
}

func (t *tables) close() error {
	t.writeMu.Lock() // Purge may be replacing the file.
	defer t.writeMu.Unlock()
	defer t.retiring.Wait()
	t.readTxs.Range(func(r, _ any) bool { // db.Close would wait for open read transactions
		r.(*readTx).end()
		return true
	})
	return t.db.Close()
}
