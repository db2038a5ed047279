package volume

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/devmapper"
	"github.com/runink/runink/internal/kmod"
	"github.com/runink/runink/internal/system"
)

// Verifies reports whether the kernel has the device mapper or gets it with kmod.Volumes, without which the blocks of a system are not verified.
func Verifies() bool { return devmapper.Present() || kmod.OnImage() }

// System is a mounted system. Unlike other volumes it is attached, so that a parked sandbox can find it by its path.
type System struct {
	Dir    string
	device string // the name of the dm-verity device; empty without one
}

// MountSystem mounts the file of a system read-only at an empty folder.
func MountSystem(file, dir, rootHash string, blocks int64) (_ *System, err error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	loop, err := newLoop(f)
	if err != nil {
		return nil, fmt.Errorf("make a loop device: %w", err)
	}
	defer loop.Close()
	s, source := &System{Dir: dir}, loop.Name()
	if Verifies() {
		s.device = "runink-system-" + rand.Text()
		table := fmt.Sprintf("1 %s %[1]s %d %[2]d %d %[3]d sha256 %s -", loop.Name(), system.BlockSize, blocks, rootHash)
		if source, err = devmapper.New(s.device, "verity", table, blocks*system.BlockSize, unix.DM_READONLY_FLAG); err != nil {
			return nil, err
		}
	}
	if err := unix.Mount(source, dir, "squashfs", unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV, ""); err != nil {
		return nil, errors.Join(fmt.Errorf("mount squashfs: %w", err), s.release())
	}
	return s, s.release()
}

// release has the device removed as soon as nothing uses it.
func (s *System) release() error {
	if s.device == "" {
		return nil
	}
	return devmapper.Remove(s.device)
}

// Damaged reports whether a block has failed its verification.
func (s *System) Damaged() (bool, error) {
	if s.device == "" {
		return false, nil
	}
	status, err := devmapper.Status(s.device)
	if err != nil {
		return false, fmt.Errorf("ask dm-verity: %w", err)
	}
	return strings.HasPrefix(status, "C"), nil
}

// UnmountSystem detaches what is mounted at a folder, and removes the folder. Running jobs keep their view of it.
func UnmountSystem(dir string) error {
	if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil && err != unix.EINVAL { // EINVAL: nothing is mounted
		return &os.PathError{Op: "unmount", Path: dir, Err: err}
	}
	return os.Remove(dir)
}
