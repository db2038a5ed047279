// Package statedisk measures the disk that holds the node's state, and defines the reserve that slices and downloads
// must leave free on it. It has no state of its own, and never decides what to remove when space runs out.
package statedisk

import (
	"os"

	"github.com/runink/runink/internal/diskspace"
	"golang.org/x/sys/unix"
)

// Lower and upper limits of the reserve.
const (
	minReserve = 128 << 20
	maxReserve = 1 << 30
)

// Reserve returns how many bytes slices must leave free on a disk of the given size. Temporary files must leave
// more, so a slice that fills the disk with them gets an error before it would be killed.
func Reserve(disk int64) int64 { return min(max(disk/20, minReserve), maxReserve, disk/2) }

// Space is the size and free space of a file system, in bytes.
type Space struct {
	Size, Free int64
	InRAM      bool // the file system is in RAM, so writes count against the writer's memory
}

// Available returns how many bytes can be written before the reserve is reached.
func (s Space) Available() int64 { return s.Free - Reserve(s.Size) }

// Full reports whether nearly all of the reserve is used too. Slices are stopped long before that.
func (s Space) Full() bool { return s.Free < Reserve(s.Size)/32 }

// Capacity returns the most that slices can ever store on the file system.
func (s Space) Capacity() int64 {
	if s.InRAM {
		return s.Size
	}
	return s.Size - Reserve(s.Size)
}

// Stat measures the file system that holds dir.
func Stat(dir string) (Space, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return Space{}, &os.PathError{Op: "statfs", Path: dir, Err: err}
	}
	return Space{
		Size: int64(st.Blocks) * st.Bsize, Free: int64(diskspace.Free(&st)),
		InRAM: st.Type == unix.TMPFS_MAGIC || st.Type == unix.RAMFS_MAGIC,
	}, nil
}

// InRAM reports whether dir is on a tmpfs and, if so, how many bytes of the tmpfs are in use.
func InRAM(dir string) (used int64, ok bool) {
	var fs unix.Statfs_t
	if unix.Statfs(dir, &fs) != nil || fs.Type != unix.TMPFS_MAGIC {
		return 0, false
	}
	return int64(fs.Blocks-fs.Bfree) * fs.Bsize, true
}
