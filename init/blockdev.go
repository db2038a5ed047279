package pid1

import (
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodedisk"
)

// exclusiveDisk is a whole disk that is open for exclusive access. It implements nodedisk.Disk.
type exclusiveDisk struct{ *os.File }

// openExclusive opens a disk for writing and returns it with its size. It fails if a file system on the disk is
// mounted or one of its partitions is in use.
func openExclusive(path string) (exclusiveDisk, int64, error) {
	const op = "open the disk"
	f, err := os.OpenFile(path, os.O_RDWR|unix.O_EXCL, 0)
	switch {
	case errors.Is(err, unix.EBUSY):
		return exclusiveDisk{}, 0, errs.E(errs.Conflict, op, "%s is in use: it is this machine's boot medium, or one of its partitions is mounted; nothing was written", path).
			WithHint("specify another disk")
	case errors.Is(err, unix.EACCES), errors.Is(err, unix.EROFS), errors.Is(err, unix.EPERM):
		return exclusiveDisk{}, 0, readOnlyError(path)
	case err != nil:
		return exclusiveDisk{}, 0, errs.E(errs.Internal, op, "%w", err)
	}
	size, err := f.Seek(0, io.SeekEnd)
	if err == nil {
		err = checkUsable(f)
	}
	if err != nil {
		return exclusiveDisk{}, 0, errs.Wrap(op, errors.Join(err, f.Close()))
	}
	return exclusiveDisk{f}, size, nil
}

// checkUsable rejects a disk that can be opened but cannot be written or booted from. Linux opens a write-protected
// disk without error and only fails the first write.
func checkUsable(f *os.File) error {
	protected, err := unix.IoctlGetInt(int(f.Fd()), unix.BLKROGET)
	if err != nil {
		return err
	}
	if protected != 0 {
		return readOnlyError(f.Name())
	}
	sector, err := unix.IoctlGetInt(int(f.Fd()), unix.BLKSSZGET)
	if err == nil && sector != nodedisk.Sector {
		err = errs.E(errs.Invalid, "", "%s has %d-byte sectors, but a boot disk requires %d-byte sectors", f.Name(), sector, nodedisk.Sector).
			WithHint("specify another disk, reformat this one with 512-byte sectors (nvme format --lbaf), or boot from the network and specify the disk in runink.state")
	}
	return err
}

func readOnlyError(path string) *errs.Error {
	return errs.E(errs.Denied, "", "%s is read-only", path).WithHint("disable its write protection, or specify another disk")
}

// Fresh drops the kernel's buffer cache for the disk.
func (d exclusiveDisk) Fresh() error {
	return errs.Classify(errs.Internal, "flush the disk's cache", unix.IoctlSetInt(int(d.Fd()), unix.BLKFLSBUF, 0))
}

// rereadPartitionTable makes the kernel reload the disk's partition table.
func (d exclusiveDisk) rereadPartitionTable() error {
	if err := unix.IoctlSetInt(int(d.Fd()), unix.BLKRRPART, 0); err != nil {
		return errs.E(errs.Internal, "read the partition table", "%s: %w", d.Name(), err)
	}
	return nil
}
