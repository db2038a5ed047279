package artifacts

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/blobdir"
	"github.com/runink/runink/internal/diskspace"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
)

// disk manages the blob files of one control node:
//
//	<dir>/blobs/<xx>/<64 hex digits>      complete and verified
//	<dir>/partial/<64 hex digits>.<herd>  a herd's upload in progress; resumes at the end of the file
//	<dir>/partial/<64 hex digits>         a copy from another control node in progress; also resumable
//	<dir>/damaged/<64 hex digits>         a damaged file, or an empty marker for a damaged object in the S3 store
//	<dir>/scrub.json                      the progress of the scrub
//
// Each herd has its own partial file, so a herd can neither resume another herd's upload nor see its progress.
// Otherwise a herd could gain access to a blob by knowing the digest, without having the whole content.
//
// A partial file has at most one writer at a time. Complete blobs are never modified; they are only renamed into
// place and unlinked.
type disk struct {
	dir     string
	reserve func() uint64 // bytes that must stay free

	// idleTimeout is how long a writer may be inactive before a waiting writer takes over its partial file.
	idleTimeout time.Duration

	mu         sync.Mutex
	writeLocks map[string]*writeLock // by partial file name
	synced     map[string]bool       // blob directories whose entry in the parent directory has been synced
	opened     time.Time             // when this process opened the store

	sweepQueue sweepQueue
	sums       sumCache
	newDamage  chan struct{} // wakes reviewLoop
}

// uploadIdleTimeout is disk.idleTimeout before the time scale is applied.
const uploadIdleTimeout = 30 * time.Second

// writeLock gives one writer exclusive access to a partial file. A waiting writer can steal the lock from an idle
// writer. Otherwise a client that never finishes its upload would block all other uploads of the same blob.
// Concurrent uploads of one blob are common, because all empty outputs have the same digest.
type writeLock struct {
	done chan struct{} // closed when the lock is released

	mu         sync.Mutex // held during each file operation
	lastActive time.Time  // time of the last file operation
	stolen     bool
}

// do runs fn, which operates on the partial file, unless the lock has been stolen.
func (t *writeLock) do(fn func() error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stolen {
		return errs.E(errs.Conflict, "store blob", "this upload was idle, and another upload of the same blob took over").
			WithHint("call Stat and resume from the offset that it returns")
	}
	err := fn()
	t.lastActive = time.Now()
	return err
}

// trySteal steals the lock if its holder has been inactive for idleTimeout, and then returns a value <= 0. Otherwise
// it returns how long to wait before trying again.
func (t *writeLock) trySteal(idleTimeout time.Duration) (wait time.Duration) {
	if !t.mu.TryLock() {
		return idleTimeout // the holder is active
	}
	defer t.mu.Unlock()
	if wait = idleTimeout - time.Since(t.lastActive); wait <= 0 {
		t.stolen = true
	}
	return wait
}

func openDisk(dir string, reserve func() uint64) (*disk, error) {
	for _, d := range []string{"blobs", "partial", "damaged"} {
		if err := os.MkdirAll(filepath.Join(dir, d), 0o700); err != nil {
			return nil, errs.E(errs.Unavailable, "open blob store", "%w", err)
		}
	}
	return &disk{
		dir: dir, reserve: reserve, idleTimeout: uploadIdleTimeout, newDamage: make(chan struct{}, 1),
		writeLocks: map[string]*writeLock{}, synced: map[string]bool{}, opened: time.Now(),
	}, nil
}

func hexOf(digest string) string { return strings.TrimPrefix(digest, "sha256:") }

func (d *disk) path(digest string) string {
	h := hexOf(digest)
	return filepath.Join(d.dir, "blobs", h[:2], h)
}

// partialName returns the name of the partial file for a herd's upload, or for a copy from another control node if
// herd is "".
func partialName(digest, herd string) string {
	if herd == "" {
		return hexOf(digest)
	}
	return hexOf(digest) + "." + herd
}

func (d *disk) partial(name string) string { return filepath.Join(d.dir, "partial", name) }

// size returns the size of a complete blob, or false if this node does not have it.
func (d *disk) size(digest string) (int64, bool, error) {
	fi, err := os.Stat(d.path(digest))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, false, nil
	}
	if err != nil {
		return 0, false, errs.E(errs.Unavailable, "read blob", "%w", err)
	}
	return fi.Size(), true, nil
}

// received returns the number of bytes received so far for a herd's upload.
func (d *disk) received(digest, herd string) int64 {
	fi, err := os.Stat(d.partial(partialName(digest, herd)))
	if err != nil {
		return 0
	}
	return fi.Size()
}

func (d *disk) open(digest string) (*os.File, error) {
	f, err := os.Open(d.path(digest))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errs.E(errs.NotFound, "read blob", "this control node has no copy of %s", digest)
	}
	if err != nil {
		return nil, errs.E(errs.Unavailable, "read blob", "%w", err)
	}
	return f, nil
}

// checkFreeSpace returns errs.Exhausted if writing the given number of bytes would use the reserved space.
func (d *disk) checkFreeSpace(need int64) error {
	var st unix.Statfs_t
	if err := unix.Statfs(d.dir, &st); err != nil {
		return errs.E(errs.Unavailable, "check free space for blobs", "%w", err)
	}
	free, reserve := diskspace.Free(&st), d.reserve()
	if free < reserve || free-reserve < uint64(max(need, 0)) {
		return errs.E(errs.Exhausted, "store blob", "this control node's blob disk has %d MiB free, of which %d MiB are reserved, and %d more bytes are needed",
			free>>20, reserve>>20, need).WithHint("delete the outputs of old runs, or give the control nodes larger state disks")
	}
	return nil
}

// list calls fn with each complete blob's digest.
func (d *disk) list(fn func(digest string) error) error {
	return filepath.WalkDir(filepath.Join(d.dir, "blobs"), func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		digest := "sha256:" + e.Name()
		if CheckDigest("list blobs", digest) != nil {
			return nil // not a blob file
		}
		return fn(digest)
	})
}

// writer receives one blob.
type writer struct {
	d       *disk
	digest  string
	name    string // name of the partial file
	size    int64
	part    *blobdir.Partial
	lock    *writeLock
	sums    chunkSums     // of the bytes that this writer has received
	keepFor time.Duration // how long to keep the blob if it is not registered
}

// create starts or resumes a herd's upload of a blob at offset, which must not exceed the number of bytes already
// received. If the same blob is already being uploaded (two empty outputs, for example), create waits.
//
// Errors: Conflict if offset is beyond the received data; Exhausted; ctx.Err().
func (d *disk) create(ctx context.Context, digest, herd string, size, offset int64) (*writer, error) {
	const op = "store blob"
	name := partialName(digest, herd)
	t, err := d.lock(ctx, name)
	if err != nil {
		return nil, err
	}
	if received := d.received(digest, herd); offset > received {
		d.unlock(name, t)
		return nil, errs.E(errs.Conflict, op, "only %d bytes have been received, but the upload starts at offset %d", received, offset).WithField("offset").WithHint("call Stat and resume from the offset that it returns")
	}
	if err := d.checkFreeSpace(size - offset); err != nil {
		d.unlock(name, t)
		return nil, err
	}
	w := &writer{d: d, digest: digest, name: name, size: size, lock: t}
	err = t.do(func() (err error) {
		w.part, err = blobdir.ResumeAt(d.partial(name), offset)
		return err
	})
	if err != nil {
		return nil, errors.Join(errs.E(errs.Unavailable, op, "%w", err), w.Close())
	}
	return w, nil
}

// lock acquires the write lock for a partial file. It waits until the current holder releases the lock or becomes
// idle.
func (d *disk) lock(ctx context.Context, name string) (*writeLock, error) {
	for {
		d.mu.Lock()
		holder := d.writeLocks[name]
		if holder == nil {
			t := &writeLock{done: make(chan struct{}), lastActive: time.Now()}
			d.writeLocks[name] = t
			d.mu.Unlock()
			return t, nil
		}
		d.mu.Unlock()
		wait := holder.trySteal(d.idleTimeout)
		if wait <= 0 {
			d.unlock(name, holder)
			continue
		}
		timer := time.NewTimer(wait)
		select {
		case <-holder.done:
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return nil, ctx.Err()
		}
		timer.Stop()
	}
}

// unlock releases a write lock. It does nothing if another writer has already taken over the file.
func (d *disk) unlock(name string, t *writeLock) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.writeLocks[name] == t {
		close(t.done)
		delete(d.writeLocks, name)
	}
}

// Write appends to the partial file. If the data exceeds the declared size, Write returns an error and deletes the
// partial file, because its content cannot be a prefix of the blob.
func (w *writer) Write(p []byte) (n int, err error) {
	err = w.lock.do(func() error {
		n, err = w.write(p)
		return err
	})
	return n, err
}

func (w *writer) write(p []byte) (int, error) {
	if w.part.Size()+int64(len(p)) > w.size {
		if err := os.Remove(w.d.partial(w.name)); err != nil {
			return 0, errs.E(errs.Unavailable, "store blob", "%w", err)
		}
		return 0, sizeExceededError(w.size)
	}
	n, err := w.part.Write(p)
	w.sums.add(p[:n])
	if errors.Is(err, unix.ENOSPC) {
		return n, errs.E(errs.Exhausted, "store blob", "this control node's blob disk is full").WithHint("free up space on the control nodes")
	}
	if err != nil {
		return n, errs.E(errs.Unavailable, "store blob", "%w", err)
	}
	return n, nil
}

// commit verifies the blob's size and digest, syncs it and makes it visible. If the digest does not match, the data
// is deleted.
func (w *writer) commit() error { return w.lock.do(w.publish) }

func (w *writer) publish() error {
	const op = "store blob"
	if w.part.Size() != w.size {
		return errs.E(errs.Invalid, op, "the upload ended after %d of %d bytes", w.part.Size(), w.size).WithField("size").WithHint("resume the upload from that offset")
	}
	final := w.d.path(w.digest)
	err := w.part.Commit(w.digest, blobdir.Target{Path: final, Durability: blobdir.SyncFileAndDir, BeforeRename: func() error {
		w.d.sweepQueue.keep(w.digest, w.keepFor) // so that a sweep cannot delete the new file
		return w.d.ensureDir(filepath.Dir(final))
	}})
	if mismatch, ok := errors.AsType[*blobdir.MismatchError](err); ok {
		return errs.E(errs.Corrupt, op, "the content has digest %s", mismatch.Got).WithField("digest").WithHint("nothing was stored; upload the file again")
	}
	if err != nil {
		return errs.E(errs.Unavailable, op, "%w", err)
	}
	if sums := w.sums; sums.size == w.size {
		w.d.sums.put(w.digest, &sums)
	}
	return nil
}

// ensureDir durably creates a blob directory. It syncs even if the directory already exists, because another upload
// or an earlier process may have created the directory without syncing it yet. The sync is skipped only if this
// process has already synced the directory.
func (d *disk) ensureDir(path string) error {
	d.mu.Lock()
	synced := d.synced[path]
	d.mu.Unlock()
	if synced {
		return nil
	}
	if err := os.MkdirAll(path, 0o700); err != nil {
		return err
	}
	if err := fsx.SyncDir(filepath.Dir(path)); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.synced[path] = true
	return nil
}

// abandon deletes the partial file, unless another writer has taken it over.
func (w *writer) abandon() error {
	err := w.lock.do(func() error { return removeFile(w.d.partial(w.name)) })
	if errors.Is(err, errs.Conflict) {
		return nil
	}
	return err
}

// Close releases the partial file. The received data is kept, so that the upload can be resumed.
func (w *writer) Close() error {
	defer w.d.unlock(w.name, w.lock)
	if w.part == nil {
		return nil
	}
	return w.part.Close()
}
