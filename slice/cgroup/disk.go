package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// diskWeight is the share of all slices of a busy disk; every other group has 100, the kernel's
// default (cgroup-v2.rst, io.weight).
const diskWeight = 10

// YieldDisk has all slices together give way to the node's own processes on the disk that holds dir:
// where both wait for it, slices get a tenth of what those get. An idle disk is theirs. Weights and no
// fixed rate, for two reasons: nobody has to know what the disk can do, and a commit of ext4's journal
// waits for data of all writers, so that to hold one back holds Raft's log back as well.
//
// The kernel's controller for weights (iocost) is switched on for a whole disk in the root group, so
// only the owner of the machine may call this.
//
// Errors: errors.ErrUnsupported where this kernel, this tree or this disk has no weights.
func (t *Tree) YieldDisk(dir string) error {
	disk, err := diskOf(dir)
	if err != nil {
		return fmt.Errorf("share the disk of %s: %w", dir, err)
	}
	if err := t.weighDisk(disk); err != nil {
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENODEV) {
			err = fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
		}
		return fmt.Errorf("share disk %s: %w", disk, err)
	}
	return nil
}

func (t *Tree) weighDisk(disk string) error {
	if err := write(t.mount, "io.cost.qos", disk+" enable=1"); err != nil {
		return err
	}
	return write(t.root, "io.weight", fmt.Sprintf("default %d", diskWeight))
}

// diskOf is the number "MAJOR:MINOR" of the whole disk below a folder's file system. Errors:
// errors.ErrUnsupported where there is none.
func diskOf(dir string) (string, error) {
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		return "", &os.PathError{Op: "stat", Path: dir, Err: err}
	}
	number := fmt.Sprintf("%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev))
	device, err := filepath.EvalSymlinks(filepath.Join("/sys/dev/block", number))
	if errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("%w: it is on no disk", errors.ErrUnsupported)
	}
	if err != nil {
		return "", err
	}
	// dm-crypt has no queue to weigh, and passes each request on with its group.
	if below, err := os.ReadDir(filepath.Join(device, "slaves")); err == nil && len(below) == 1 {
		if device, err = filepath.EvalSymlinks(filepath.Join(device, "slaves", below[0].Name())); err != nil {
			return "", err
		}
	}
	if _, err := os.Stat(filepath.Join(device, "partition")); err == nil {
		device = filepath.Dir(device)
	}
	b, err := os.ReadFile(filepath.Join(device, "dev"))
	return strings.TrimSpace(string(b)), err
}
