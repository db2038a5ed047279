package barn

import (
	"fmt"
	"runtime"
	"sync"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
)

// stored is the content of the tables as of one log index, whatever is written to them later. It can be read until
// the tables are closed; the file keeps its pages for as long as somebody refers to it.
type stored struct {
	r    *reading
	at   uint64 // log index
	keys int
}

// reading is bbolt's part of it. A transaction is for one goroutine at a time.
type reading struct {
	t  *tables
	mu sync.Mutex
	tx *bbolt.Tx // nil once it has ended
	kv *bbolt.Bucket
}

// version returns the present content. The caller holds writing.
func (t *tables) version() (*stored, error) {
	tx, err := t.db.Begin(false)
	if err != nil {
		return nil, err
	}
	r := &reading{t: t, tx: tx, kv: tx.Bucket(bucketKV)}
	s := &stored{r, t.applied, t.keys}
	t.readings.Store(r, nil)
	runtime.AddCleanup(s, func(r *reading) {
		t.readings.Delete(r)
		r.end()
	}, r)
	return s, nil
}

func (r *reading) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.tx != nil {
		_ = r.tx.Rollback() // of a transaction that reads, and has not ended: there is no error
		r.tx, r.kv = nil, nil
	}
}

// do reads. After Close it does not return: nothing that it could say is right. A page that bbolt cannot read ends the
// replica: a command that fails only here would part it from the others.
func (r *reading) do(fn func(kv *bbolt.Bucket)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.kv == nil {
		runtime.Goexit()
	}
	defer func() {
		if p := recover(); p != nil {
			r.t.fail(errs.E(errs.Corrupt, "read tables", "%v", p).WithHint(replaceReplica))
		}
	}()
	fn(r.kv)
}

func (s *stored) has(key string) (ok bool) {
	s.r.do(func(kv *bbolt.Bucket) { ok = kv.Get([]byte(key)) != nil }) // an empty value has its revisions
	runtime.KeepAlive(s)                                               // or its cleanup ends the transaction meanwhile
	return ok
}

func (s *stored) get(key string) (v Value, ok bool) {
	s.r.do(func(kv *bbolt.Bucket) {
		if b := kv.Get([]byte(key)); b != nil {
			v, ok = s.r.value(key, b), true
		}
	})
	runtime.KeepAlive(s)
	return v, ok
}

// value decodes a value and copies its data out of the file's mapping.
func (r *reading) value(key string, b []byte) Value {
	v, err := decodeValue(b)
	if err != nil {
		panic(fmt.Sprintf("key %.80q: %v", key, err))
	}
	v.Data = append([]byte(nil), v.Data...)
	if len(b) >= largeValue && r.t.largeRead.Add(int64(len(b))) >= unmapEvery {
		r.unmap()
	}
	return v
}

// A snapshot reads all of the file, and each page that was read counts as memory of the process until the kernel needs it.
// So the pages are given back whenever this many bytes of large values were read. Small values are read too often for that.
const (
	largeValue = 4 << 10
	unmapEvery = 8 << 20
)

// unmap leaves the file's pages to the kernel's cache. The open transaction keeps bbolt from moving the mapping.
func (r *reading) unmap() {
	r.t.largeRead.Store(0)
	// If the kernel refuses this advice, the pages stay mapped, which is correct too.
	_, _, _ = unix.Syscall(unix.SYS_MADVISE, r.t.db.Info().Data, uintptr(r.tx.Size()), unix.MADV_DONTNEED)
}

// from returns an iterator over the keys from start on.
func (s *stored) from(start string) *chunks {
	c := &chunks{s: s, at: start, size: 4}
	c.fill()
	return c
}

// chunks reads some keys at a time, the more the longer it goes on: most callers want one, or all.
type chunks struct {
	s     *stored
	ahead []pair
	at    string // the key to go on from
	size  int
	ended bool
}

type pair struct {
	key string
	v   Value
}

const (
	chunkKeys  = 512
	chunkBytes = 256 << 10
)

// entry is the present one; ok is false behind the last.
func (c *chunks) entry() (key string, v Value, ok bool) {
	if len(c.ahead) == 0 {
		return "", Value{}, false
	}
	return c.ahead[0].key, c.ahead[0].v, true
}

func (c *chunks) next() {
	if c.ahead = c.ahead[1:]; len(c.ahead) == 0 && !c.ended {
		c.fill()
	}
}

func (c *chunks) fill() {
	c.s.r.do(func(kv *bbolt.Bucket) {
		c.ahead = make([]pair, 0, c.size)
		cur := kv.Cursor()
		k, b := cur.Seek([]byte(c.at))
		for n := 0; k != nil && len(c.ahead) < c.size && n < chunkBytes; k, b = cur.Next() {
			key := string(k)
			c.ahead = append(c.ahead, pair{key, c.s.r.value(key, b)})
			n += len(k) + len(b)
		}
		if c.ended = k == nil; !c.ended {
			c.at = string(k)
		}
		c.size = min(4*c.size, chunkKeys)
	})
	runtime.KeepAlive(c.s)
}
