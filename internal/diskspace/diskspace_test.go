package diskspace

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestFree(t *testing.T) {
	for name, test := range map[string]struct{ inodes, freeInodes, want uint64 }{
		"enough inodes":    {1000, 500, 8192},
		"few inodes":       {1000, 3, 0},
		"uncounted inodes": {0, 0, 8192},
	} {
		if got := Free(&unix.Statfs_t{Bavail: 2, Bsize: 4096, Files: test.inodes, Ffree: test.freeInodes}); got != test.want {
			t.Errorf("%s: got %d, want %d", name, got, test.want)
		}
	}
}
