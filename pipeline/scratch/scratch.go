// Package scratch provides temporary disk space for data that does not fit in a run's memory: sorted rows, groups,
// both sides of a join, and queued frames.
//
// Temporary files are unlinked, so nothing is left behind after a crash, and their space is reused once they are
// closed. A node without a disk can keep them in an object store instead.
// A write that runs out of space fails with errs.Exhausted and a hint.
package scratch

import (
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
)

// Space creates temporary files. It is safe for concurrent use.
type Space interface {
	New() (File, error)
}

// File is a temporary file that starts out empty. Writes must not leave gaps. Several goroutines may read
// concurrently, but not during a write.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// Discard frees the block with the given number, which must have been written completely. It counts as a write.
	// Afterwards, the block must not be written, and reading it either fails or returns zeros.
	Discard(block int) error
}

// BlockSize is the unit of File.Discard. It matches the size of the engine's reads and writes.
const BlockSize = 256 << 10

// punch returns a block of a file to the file system.
func punch(f *os.File, block int64) error {
	return os.NewSyscallError("fallocate", unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, block*BlockSize, BlockSize))
}

// dirSpace is a Space that creates a separate operating system file for each File.
type dirSpace struct{ dir, hint string }

// Dir returns a Space that creates its files in dir. If dir is "", it uses os.TempDir.
func Dir(dir string) Space {
	return dirSpace{dir, "free space in the temporary directory, or set TMPDIR to another directory"}
}

// Memory returns the small Space of a slice that has no disk. It uses the slice's /tmp, which counts against the
// slice's memory.
func Memory() Space {
	return dirSpace{"", "run the slice on a node with a state disk, or give the cluster an S3 store"}
}

// New implements Space.
func (d dirSpace) New() (File, error) {
	f, err := CreateUnlinked(d.dir)
	if err != nil {
		return nil, err
	}
	return dirFile{f, d.hint}, nil
}

// CreateUnlinked creates a file in dir and unlinks it, so that it is deleted when it is closed.
func CreateUnlinked(dir string) (*os.File, error) {
	const op = "create temporary file"
	f, err := os.CreateTemp(dir, "runink-*")
	if err != nil {
		return nil, errs.E(errs.Exhausted, op, "%w", err).WithHint("set TMPDIR to a writable directory")
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(errs.E(errs.Internal, op, "%w", err), f.Close())
	}
	return f, nil
}

type dirFile struct {
	*os.File
	hint string
}

func (f dirFile) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.File.WriteAt(p, off)
	if err != nil {
		err = errs.E(errs.Exhausted, "", "%w", err).WithHint("%s", f.hint)
	}
	return n, err
}

func (f dirFile) Discard(block int) error {
	if err := punch(f.File, int64(block)); !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return nil // The block is freed with the file.
}
