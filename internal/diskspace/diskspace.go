// Package diskspace interprets the result of statfs(2).
package diskspace

import "golang.org/x/sys/unix"

// minFreeInodes is enough for a snapshot, a few uploads or a slice.
const minFreeInodes = 32

// Free returns the space that new files can use. A file system without free inodes has none.
func Free(st *unix.Statfs_t) uint64 {
	if st.Files > 0 && st.Ffree < minFreeInodes { // Some file systems do not count inodes.
		return 0
	}
	return st.Bavail * uint64(st.Bsize)
}

// IsLow reports whether a disk has so little free space that an operator should be warned.
func IsLow[T int64 | uint64](free, size T) bool { return free < size/100*15 }
