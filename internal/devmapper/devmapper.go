// Package devmapper makes block devices with the kernel's device mapper.
package devmapper

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	mapperControl = "/dev/mapper/control"
	mapperSector  = 512
)

// CryptBlock is the unit in which Crypt encrypts. A file system on it needs blocks of at least this size.
const CryptBlock = 4096

// Crypt returns the path of a new dm-crypt device for the bytes from offset to end of a disk. The device stays until the machine ends.
func Crypt(name, disk string, key []byte, offset, end int64) (string, error) {
	table := fmt.Sprintf("aes-xts-plain64 %x 0 %s %d 2 sector_size:%d iv_large_sectors", key, disk, offset/mapperSector, CryptBlock)
	return New(name, "crypt", table, (end-offset)&^(CryptBlock-1), unix.DM_SECURE_DATA_FLAG)
}

// New makes a device of size bytes with one target, and returns its path.
func New(name, target, table string, size int64, flags uint32) (string, error) {
	made, err := mapper(unix.DM_DEV_CREATE, name, 0, nil)
	if err != nil {
		return "", fmt.Errorf("make a device for dm-%s: %w", target, err)
	}
	spec := unix.DmTargetSpec{Length: uint64(size / mapperSector)}
	copy(spec.Target_type[:], target)
	data := append(bytes.Clone(unsafe.Slice((*byte)(unsafe.Pointer(&spec)), unix.SizeofDmTargetSpec)), table...)
	if _, err = mapper(unix.DM_TABLE_LOAD, name, flags, data); err == nil {
		_, err = mapper(unix.DM_DEV_SUSPEND, name, flags, nil) // without the flag to suspend, it resumes
	}
	if err != nil {
		return "", errors.Join(fmt.Errorf("set up dm-%s: %w", target, err), Remove(name))
	}
	return fmt.Sprint("/dev/dm-", unix.Minor(made.Dev)), nil
}

// Remove has a device removed as soon as nothing uses it.
func Remove(name string) error {
	_, err := mapper(unix.DM_DEV_REMOVE, name, unix.DM_DEFERRED_REMOVE, nil)
	return err
}

// Status returns what the target of a device says of itself.
func Status(name string) (string, error) {
	answer, err := mapper(unix.DM_TABLE_STATUS, name, 0, nil)
	if err != nil {
		return "", err
	}
	return unix.ByteSliceToString(answer.data[int(answer.Data_start)-unix.SizeofDmIoctl+unix.SizeofDmTargetSpec:]), nil
}

// Present reports whether the kernel has the device mapper.
func Present() bool {
	_, err := os.Stat(mapperControl)
	return err == nil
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
