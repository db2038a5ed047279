package volume

import (
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// User is the owner of a job.
type User struct {
	UID, GID uint32
	Groups   []uint32
}

// Folder is a shared folder as a job sees it.
type Folder struct {
	Path     string
	ReadOnly bool
	Mount    *os.File // detached; nil: the host's folder at Path
}

// AsUser calls f on a thread that sees nothing but the folders and has only the user's rights to files. Goroutines that f
// starts have neither restriction, so they must not open files. AsUser closes the folders' mounts.
//
// It returns when ctx ends, even if f still waits for a file server.
func AsUser(ctx context.Context, u User, folders []Folder, f func() error) error {
	return inNamespace(ctx, func() error {
		if err := enterFolders(folders); err != nil {
			return err
		}
		if err := u.assume(); err != nil {
			return err
		}
		return f()
	})
}

func enterFolders(folders []Folder) (err error) {
	defer func() {
		for _, f := range folders {
			if f.Mount != nil {
				err = errors.Join(err, f.Mount.Close())
			}
		}
	}()
	for i, f := range folders {
		if f.Mount == nil {
			if folders[i].Mount, err = clone(f.Path); err != nil {
				return err
			}
		}
	}
	if err := enterNew("tmpfs", "mode=0755"); err != nil {
		return err
	}
	if err := unix.Chroot("."); err != nil {
		return os.NewSyscallError("chroot", err)
	}
	unix.Umask(0o022)
	for _, f := range folders {
		attr := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_NODEV}
		if f.ReadOnly {
			attr.Attr_set |= unix.MOUNT_ATTR_RDONLY
		}
		if err := unix.MountSetattr(int(f.Mount.Fd()), "", unix.AT_EMPTY_PATH|unix.AT_RECURSIVE, &attr); err != nil {
			return &os.PathError{Op: "mount_setattr", Path: f.Path, Err: err}
		}
		if err := os.MkdirAll(f.Path, 0o755); err != nil {
			return err
		}
		if err := attach(f.Mount, f.Path); err != nil {
			return err
		}
	}
	return nil
}

// assume changes the identity of the calling thread only, and drops its capabilities. The user cannot signal the thread,
// because its real uid stays root's.
func (u User) assume() error {
	groups := []int{int(u.GID)}
	for _, g := range u.Groups {
		groups = append(groups, int(g))
	}
	if err := errors.Join(unix.Setgroups(groups), unix.Setfsgid(int(u.GID)), unix.Setfsuid(int(u.UID))); err != nil {
		return fmt.Errorf("act as uid %d: %w", u.UID, err)
	}
	// setfsuid(2) reports no failure.
	if now, err := unix.SetfsuidRetUid(-1); err != nil || now != int(u.UID) {
		return errors.Join(fmt.Errorf("act as uid %d: the kernel left uid %d", u.UID, now), err)
	}
	var none [2]unix.CapUserData
	return os.NewSyscallError("capset", unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0]))
}
