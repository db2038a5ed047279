package volume

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/system"
)

const mapperControl = "/dev/mapper/control"

// Verifies reports whether the kernel has the device mapper, without which the blocks of a system are not verified.
func Verifies() bool {
	_, err := os.Stat(mapperControl)
	return err == nil
}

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
		made, err := mapper(unix.DM_DEV_CREATE, s.device, 0, nil)
		if err != nil {
			return nil, fmt.Errorf("make a device for dm-verity: %w", err)
		}
		source = fmt.Sprint("/dev/dm-", unix.Minor(made.Dev))
		table := fmt.Sprintf("1 %s %[1]s %d %[2]d %d %[3]d sha256 %s -", loop.Name(), system.BlockSize, blocks, rootHash)
		if _, err = mapper(unix.DM_TABLE_LOAD, s.device, unix.DM_READONLY_FLAG, verityTarget(blocks, table)); err == nil {
			_, err = mapper(unix.DM_DEV_SUSPEND, s.device, unix.DM_READONLY_FLAG, nil) // without the flag to suspend, it resumes
		}
		if err != nil {
			return nil, errors.Join(fmt.Errorf("set up dm-verity: %w", err), s.release())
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
	_, err := mapper(unix.DM_DEV_REMOVE, s.device, unix.DM_DEFERRED_REMOVE, nil)
	return err
}

// Damaged reports whether a block has failed its verification.
func (s *System) Damaged() (bool, error) {
	if s.device == "" {
		return false, nil
	}
	answer, err := mapper(unix.DM_TABLE_STATUS, s.device, 0, nil)
	if err != nil {
		return false, fmt.Errorf("ask dm-verity: %w", err)
	}
	status := answer.data[int(answer.Data_start)-unix.SizeofDmIoctl+unix.SizeofDmTargetSpec:]
	return bytes.HasPrefix(status, []byte("C")), nil
}

// UnmountSystem detaches what is mounted at a folder, and removes the folder. Running jobs keep their view of it.
func UnmountSystem(dir string) error {
	if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil && err != unix.EINVAL { // EINVAL: nothing is mounted
		return &os.PathError{Op: "unmount", Path: dir, Err: err}
	}
	return os.Remove(dir)
}

// mapperCall is a request to the device mapper and its answer (linux/dm-ioctl.h).
type mapperCall struct {
	unix.DmIoctl
	data [1024]byte
}

func mapper(request uintptr, name string, flags uint32, target []byte) (*mapperCall, error) {
	control, err := os.OpenFile(mapperControl, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer control.Close()
	c := &mapperCall{}
	c.DmIoctl = unix.DmIoctl{Version: [3]uint32{4}, Data_size: uint32(unsafe.Sizeof(*c)), Data_start: unix.SizeofDmIoctl, Flags: flags}
	if copy(c.Name[:], name); copy(c.data[:], target) > 0 {
		c.Target_count = 1
	}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, control.Fd(), request, uintptr(unsafe.Pointer(c))); errno != 0 {
		return nil, errno
	}
	return c, nil
}

func verityTarget(blocks int64, table string) []byte {
	const sector = 512
	spec := unix.DmTargetSpec{Length: uint64(blocks * system.BlockSize / sector)}
	copy(spec.Target_type[:], "verity")
	return append(bytes.Clone(unsafe.Slice((*byte)(unsafe.Pointer(&spec)), unix.SizeofDmTargetSpec)), table...)
}
