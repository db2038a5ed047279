// Package volume makes the file systems that a batch job gets from its node: NFS exports, encrypted scratch disks and
// writable layers over root file systems.
//
// Each is a detached mount, held by a descriptor. It appears nowhere on the host, and the kernel removes it when the
// last descriptor and the last job that has it are gone. So nothing is left to clean up after a crash.
package volume

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
)

// workDir is where a thread with a mount namespace of its own attaches a mount. Any folder that always exists would do.
const workDir = "/proc"

// onThread calls f on a thread that has its own root and working folder and ends afterwards. It stops waiting when ctx
// ends, because f may be waiting for a file server.
func onThread(ctx context.Context, f func() error) error {
	done := make(chan error, 1)
	var run func(locked chan<- struct{})
	run = func(locked chan<- struct{}) {
		runtime.LockOSThread()
		close(locked)
		if unix.Gettid() == unix.Getpid() {
			// Go never ends the main thread. While this goroutine holds it, the next one gets another.
			next := make(chan struct{})
			go run(next)
			<-next
			runtime.UnlockOSThread()
			return
		}
		if err := unix.Unshare(unix.CLONE_FS); err != nil {
			done <- os.NewSyscallError("unshare", err)
			return
		}
		done <- f()
	}
	go run(make(chan struct{}))
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// inNamespace is onThread with a copy of the host's mounts. Changes of the host reach the copy, and none go back.
func inNamespace(ctx context.Context, f func() error) error {
	return onThread(ctx, func() error {
		if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
			return os.NewSyscallError("unshare", err)
		}
		if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
			return os.NewSyscallError("mount", err)
		}
		return f()
	})
}

// newMount makes a detached mount of a new file system. An option is KEY or KEY=VALUE.
func newMount(fstype string, options ...string) (*os.File, error) {
	fs, err := unix.Fsopen(fstype, unix.FSOPEN_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("the kernel has no file system %s: %w", fstype, err)
	}
	defer unix.Close(fs)
	for _, o := range options {
		if key, value, ok := strings.Cut(o, "="); ok {
			err = unix.FsconfigSetString(fs, key, value)
		} else {
			err = unix.FsconfigSetFlag(fs, key)
		}
		if err != nil {
			return nil, fmt.Errorf("option %s of %s: %w", o, fstype, err)
		}
	}
	if err := unix.FsconfigCreate(fs); err != nil {
		return nil, fmt.Errorf("mount %s: %w", fstype, err)
	}
	fd, err := unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV)
	if err != nil {
		return nil, os.NewSyscallError("fsmount", err)
	}
	return os.NewFile(uintptr(fd), fstype), nil
}

// clone makes a detached copy of the mounts at and below a path.
func clone(path string) (*os.File, error) {
	fd, err := unix.OpenTree(unix.AT_FDCWD, path, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_RECURSIVE)
	if err != nil {
		return nil, &os.PathError{Op: "bind", Path: path, Err: err}
	}
	return os.NewFile(uintptr(fd), path), nil
}

// attach puts a detached mount at a path.
func attach(mount *os.File, at string) error {
	if err := unix.MoveMount(int(mount.Fd()), "", unix.AT_FDCWD, at, unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_SYMLINKS); err != nil {
		return &os.PathError{Op: "mount", Path: at, Err: err}
	}
	return nil
}

// enterNew mounts a new file system in the calling thread's own namespace, and makes it the working folder.
func enterNew(fstype string, options ...string) error {
	mount, err := newMount(fstype, options...)
	if err != nil {
		return err
	}
	if err := errors.Join(attach(mount, workDir), mount.Close()); err != nil {
		return err
	}
	return os.Chdir(workDir)
}

// Overlay returns a folder with a writable layer over it. The layer is in memory, holds at most size bytes and belongs to u.
func Overlay(folder string, size int64, u User) (mount *os.File, err error) {
	err = inNamespace(context.Background(), func() error {
		if err := enterNew("tmpfs", fmt.Sprint("size=", size)); err != nil {
			return err
		}
		// The link spares us overlayfs's rules for commas and colons in paths.
		err := errors.Join(os.Symlink(folder, "lower"), os.Mkdir("work", 0o700), os.Mkdir("upper", 0o755), os.Chown("upper", int(u.UID), int(u.GID)))
		if err == nil {
			mount, err = newMount("overlay", "lowerdir=lower", "upperdir=upper", "workdir=work")
		}
		return err
	})
	return mount, err
}
