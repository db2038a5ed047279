package barn

import (
	"fmt"
	"runtime"
	"sync"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
)

// tablesVersion is a read-only view of the tables at one log index. Later writes do not affect it. It can be read
// until the tables are closed, and bbolt retains its pages for as long as it is referenced.
type tablesVersion struct {
	r     *readTx
	index uint64 // log index
	keys  int
}

// readTx is the bbolt read transaction behind a tablesVersion. It has a mutex because a bbolt transaction is not
// safe for concurrent use.
type readTx struct {
	t  *tables
	mu sync.Mutex
	tx *bbolt.Tx // nil after the transaction has ended
	kv *bbolt.Bucket
	// cursor serves all lookups. Bucket.Get would allocate one for each.
	cursor *bbolt.Cursor

	format tablesFormat
}

// version returns a view of the current content. The caller must hold t.writeMu.
func (t *tables) version() (*tablesVersion, error) {
	tx, err := t.db.Begin(false)
	if err != nil {
		return nil, err
	}
	r := &readTx{t: t, tx: tx, kv: tx.Bucket(bucketKV), format: t.format}
	s := &tablesVersion{r, t.applied, t.keys}
	t.readTxs.Store(r, nil)
	runtime.AddCleanup(s, func(r *readTx) {
		t.readTxs.Delete(r)
		r.end()
	}, r)
	return s, nil
}

func (r *readTx) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.tx != nil {
		_ = r.tx.Rollback() // cannot fail for an open read-only transaction
		r.tx, r.kv, r.cursor = nil, nil, nil
	}
}

// read calls fn with the key-value bucket. If the tables have been closed, read exits the calling goroutine, because
// it has no correct result to return. If bbolt cannot read a page, read stops the replica. It must not merely fail
// the current command, because the command succeeds on the other replicas and this replica would diverge from them.
func (r *readTx) read(fn func(kv *bbolt.Bucket)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.kv == nil {
		runtime.Goexit()
	}
	defer func() {
		if p := recover(); p != nil {
			r.t.fail(errs.E(errs.Corrupt, "read tables", "%w: %v", ErrDamaged, p))
		}
	}()
	fn(r.kv)
}

func (s *tablesVersion) has(key string) (ok bool) {
	s.r.read(func(*bbolt.Bucket) { ok = s.r.lookup(key) != nil }) // even an empty value is non-nil, because it includes its revisions
	runtime.KeepAlive(s)                                          // otherwise the cleanup could end the transaction during the read
	return ok
}

func (s *tablesVersion) get(key string) (v Value, ok bool) {
	s.r.read(func(*bbolt.Bucket) {
		if b := s.r.lookup(key); b != nil {
			v, ok = s.r.value(key, b), true
		}
	})
	runtime.KeepAlive(s)
	return v, ok
}

// value decodes a value and copies its data out of the memory-mapped file.
func (r *readTx) value(key string, b []byte) Value {
	v, err := r.format.decode([]byte(key), b)
	if err != nil {
		panic(fmt.Sprintf("key %.80q: %v", key, err))
	}
	v.Data = append([]byte(nil), v.Data...)
	if len(b) >= largeValue && r.t.largeRead.Add(int64(len(b))) >= unmapEvery {
		r.unmap()
	}
	return v
}

// A snapshot reads the whole file, and every page that it reads counts towards the process's resident memory until
// the kernel reclaims it. The pages are therefore released each time unmapEvery bytes of large values have been
// read. Small values are not counted, because they are read so often that the pages would be released constantly.
const (
	largeValue = 4 << 10
	unmapEvery = 8 << 20
)

// unmap drops the file's pages from the process's resident memory, and leaves them in the page cache. The open
// transaction prevents bbolt from moving the mapping.
func (r *readTx) unmap() {
	r.t.largeRead.Store(0)
	advise(r.tx, unix.MADV_DONTNEED)
}

// advise tells the kernel how the mapped file will be used. An error is ignored, because it affects only performance.
func advise(tx *bbolt.Tx, advice uintptr) {
	_, _, _ = unix.Syscall(unix.SYS_MADVISE, tx.DB().Info().Data, uintptr(tx.Size()), advice)
}

// iterate returns an iterator over the keys that are greater than or equal to start.
func (s *tablesVersion) iterate(start, end string) *chunkIterator {
	c := &chunkIterator{s: s, nextKey: start, end: end, size: 4}
	c.fill()
	return c
}

// chunkIterator reads keys in chunks of increasing size, because most callers need either one key or all of them.
type chunkIterator struct {
	s         *tablesVersion
	buffered  []pair
	nextKey   string // first key of the next chunk
	end       string // empty if there is no limit
	size      int
	exhausted bool
}

type pair struct {
	key string
	v   Value
}

const (
	chunkKeys  = 512
	chunkBytes = 256 << 10
)

// entry returns the current key and value. ok is false after the last key.
func (c *chunkIterator) entry() (key string, v Value, ok bool) {
	if len(c.buffered) == 0 {
		return "", Value{}, false
	}
	return c.buffered[0].key, c.buffered[0].v, true
}

func (c *chunkIterator) next() {
	c.buffered = c.buffered[1:]
	if len(c.buffered) == 0 && !c.exhausted {
		c.fill()
	}
}

func (c *chunkIterator) fill() {
	c.s.r.read(func(kv *bbolt.Bucket) {
		cur := kv.Cursor()
		k, b := cur.Seek([]byte(c.nextKey))
		inRange := func() bool { return k != nil && (c.end == "" || string(k) < c.end) }
		if c.buffered = nil; inRange() {
			c.buffered = make([]pair, 0, c.size)
		}
		for n := 0; inRange() && len(c.buffered) < c.size && n < chunkBytes; k, b = cur.Next() {
			key := string(k)
			c.buffered = append(c.buffered, pair{key, c.s.r.value(key, b)})
			n += len(k) + len(b)
		}
		c.exhausted = !inRange()
		if !c.exhausted {
			c.nextKey = string(k)
		}
		c.size = min(4*c.size, chunkKeys)
	})
	runtime.KeepAlive(c.s)
}

// lookup returns the stored bytes of a key, or nil. It must be called inside read.
func (r *readTx) lookup(key string) []byte {
	if r.cursor == nil {
		r.cursor = r.kv.Cursor()
	}
	if found, value := r.cursor.Seek([]byte(key)); string(found) == key {
		return value
	}
	return nil
}
