// Package simdisk is a disk in memory for the Raft log, for Barn's tests and the cluster simulation.
package simdisk

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"sync"

	"github.com/hashicorp/raft-wal/types"
)

// Disk simulates the disk of the Raft log, including power failures, after which each unsynced write may be
// intact, torn or lost. The small bbolt files (tables and log-meta) are real files with atomic commits. An error
// from BeforeSync aborts such a commit.
type Disk struct {
	mu    sync.Mutex
	files map[string]*simFile
	off   bool
	fail  map[string]int // by file kind, the number of syncs until one fails; no entry means no failure
	hang  chan struct{}  // if not nil, syncs block until it is closed
	lost  int            // number of unsynced writes that crashes lost or tore
}

type simFile struct {
	durable bool   // the directory entry has been synced
	data    []byte // content as a process sees it
	synced  []byte // content that is guaranteed to survive a power failure
	pending []simWrite
}

type simWrite struct {
	off  int64
	data []byte
}

// The errors of a disk that has failed.
var (
	ErrPowerOff = errors.New("the power is off")
	ErrSync     = errors.New("input/output error (injected)")
)

// New returns an empty disk.
func New() *Disk {
	return &Disk{files: map[string]*simFile{}, fail: map[string]int{}}
}

// Clone returns a disk without faults that has the same files, including their unsynced writes.
func (d *Disk) Clone() *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	clone := New()
	for name, f := range d.files {
		clone.files[name] = &simFile{durable: f.durable, data: slices.Clone(f.data), synced: slices.Clone(f.synced), pending: slices.Clone(f.pending)}
	}
	return clone
}

// IsOff reports whether the power is off or a sync has failed.
func (d *Disk) IsOff() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.off
}

// LostWrites returns the number of writes that power failures have lost or torn.
func (d *Disk) LostWrites() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.lost
}

// FailSync makes the nth next sync of the given kind of file fail.
func (d *Disk) FailSync(kind string, nth int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fail[kind] = nth
}

// ClearFaults cancels any FailSync that has not triggered yet.
func (d *Disk) ClearFaults() {
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.fail)
}

// HangSyncs makes every sync wait until the returned function is called.
func (d *Disk) HangSyncs() (resume func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	ch := make(chan struct{})
	d.hang = ch
	return sync.OnceFunc(func() {
		d.mu.Lock()
		d.hang = nil
		d.mu.Unlock()
		close(ch)
	})
}

// PowerOff cuts the power, so that all later writes and syncs fail.
func (d *Disk) PowerOff() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.off = true
}

// PowerOn restores the power. Each unsynced write is randomly kept, torn or lost, and a file whose directory entry
// was not synced may disappear.
func (d *Disk) PowerOn(rng *rand.Rand) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.off, d.hang = false, nil
	clear(d.fail)
	names := make([]string, 0, len(d.files))
	for n := range d.files {
		names = append(names, n)
	}
	slices.Sort(names)
	for _, n := range names {
		f := d.files[n]
		if !f.durable && rng.IntN(2) == 0 {
			delete(d.files, n)
			continue
		}
		for _, w := range f.pending {
			switch rng.IntN(3) {
			case 0:
				d.lost++
			case 1:
				d.lost++
				f.synced = writeAt(f.synced, w.data[:rng.IntN(len(w.data)+1)], w.off)
			case 2:
				f.synced = writeAt(f.synced, w.data, w.off)
			}
		}
		f.pending = nil
		f.durable = true
		f.data = slices.Clone(f.synced)
	}
}

// FlipBit changes a random bit of the data in a random file.
func (d *Disk) FlipBit(rng *rand.Rand) {
	d.mu.Lock()
	defer d.mu.Unlock()
	names := slices.Sorted(maps.Keys(d.files))
	if len(names) == 0 {
		return
	}
	f := d.files[names[rng.IntN(len(names))]]
	if used := len(bytes.TrimRight(f.synced, "\x00")); used > 0 {
		at, bit := rng.IntN(used), byte(1)<<rng.IntN(8)
		f.synced[at] ^= bit
		f.data[at] ^= bit
	}
}

func writeAt(b, p []byte, off int64) []byte {
	if need := int(off) + len(p); need > len(b) {
		b = append(b, make([]byte, need-len(b))...)
	}
	copy(b[off:], p)
	return b
}

// BeforeSync is the function for barn.Disk.BeforeSync.
func (d *Disk) BeforeSync(kind string) error {
	d.mu.Lock()
	hang := d.hang
	d.mu.Unlock()
	if hang != nil {
		<-hang
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.off {
		return ErrPowerOff
	}
	if n, armed := d.fail[kind]; armed {
		if n > 1 {
			d.fail[kind] = n - 1
			return nil
		}
		delete(d.fail, kind)
		d.off = true // PowerOn later decides which unsynced writes the kernel dropped
		return ErrSync
	}
	return nil
}

// ListDir implements types.VFS.
func (d *Disk) ListDir(string) ([]string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	names := make([]string, 0, len(d.files))
	for n := range d.files {
		names = append(names, n)
	}
	slices.Sort(names)
	return names, nil
}

// Create implements types.VFS.
func (d *Disk) Create(_, name string, size uint64) (types.WritableFile, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.off {
		return nil, ErrPowerOff
	}
	if d.files[name] != nil {
		return nil, fmt.Errorf("%s: %w", name, os.ErrExist)
	}
	d.files[name] = &simFile{data: make([]byte, size), synced: make([]byte, size)}
	return &simHandle{d, d.files[name]}, nil
}

// Delete implements types.VFS.
func (d *Disk) Delete(_, name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.off {
		return ErrPowerOff
	}
	delete(d.files, name)
	return nil
}

func (d *Disk) open(name string) (*simHandle, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.files[name] == nil {
		return nil, fmt.Errorf("%s: %w", name, os.ErrNotExist)
	}
	return &simHandle{d, d.files[name]}, nil
}

// OpenReader implements types.VFS.
func (d *Disk) OpenReader(_, name string) (types.ReadableFile, error) { return d.open(name) }

// OpenWriter implements types.VFS.
func (d *Disk) OpenWriter(_, name string) (types.WritableFile, error) { return d.open(name) }

type simHandle struct {
	d *Disk
	f *simFile
}

func (h *simHandle) Close() error { return nil }

func (h *simHandle) ReadAt(p []byte, off int64) (int, error) {
	h.d.mu.Lock()
	defer h.d.mu.Unlock()
	if off >= int64(len(h.f.data)) {
		return 0, io.EOF
	}
	n := copy(p, h.f.data[off:])
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (h *simHandle) WriteAt(p []byte, off int64) (int, error) {
	h.d.mu.Lock()
	defer h.d.mu.Unlock()
	if h.d.off {
		return 0, ErrPowerOff
	}
	h.f.data = writeAt(h.f.data, p, off)
	h.f.pending = append(h.f.pending, simWrite{off, slices.Clone(p)})
	return len(p), nil
}

func (h *simHandle) Sync() error {
	h.d.mu.Lock()
	defer h.d.mu.Unlock()
	if h.d.off {
		return ErrPowerOff
	}
	for _, w := range h.f.pending {
		h.f.synced = writeAt(h.f.synced, w.data, w.off)
	}
	h.f.pending = nil
	h.f.durable = true
	return nil
}
