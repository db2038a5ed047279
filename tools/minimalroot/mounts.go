package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// kernelMounts lists the file systems that every Linux machine has.
var kernelMounts = []struct{ target, kind, options string }{
	{"/proc", "proc", ""},
	{"/dev/pts", "devpts", "newinstance,ptmxmode=0666"},
	{"/dev/shm", "tmpfs", "mode=1777"},
}

var devices = []string{"/dev/null", "/dev/zero", "/dev/full", "/dev/random", "/dev/urandom", "/dev/tty"}

var deviceLinks = map[string]string{
	"/dev/ptmx":   "pts/ptmx",
	"/dev/fd":     "/proc/self/fd",
	"/dev/stdin":  "/proc/self/fd/0",
	"/dev/stdout": "/proc/self/fd/1",
	"/dev/stderr": "/proc/self/fd/2",
}

// enter completes root with mounts, and makes it the root of this mount namespace.
func enter(root string, host goEnv) error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make the mounts private: %w", err)
	}
	// openMapping looks up its child in /proc, which must therefore show this PID namespace.
	if err := unix.Mount("proc", "/proc", "proc", 0, ""); err != nil {
		return fmt.Errorf("mount /proc: %w", err)
	}
	if err := bind(root, root, unix.MountAttr{}); err != nil { // pivot_root needs a mount point
		return err
	}
	if err := errors.Join(mountKernel(root), mountGo(root, host)); err != nil {
		return err
	}
	// After chroot, unlike pivot_root, the kernel would refuse to create user namespaces.
	if err := os.Chdir(root); err != nil {
		return err
	}
	if err := unix.PivotRoot(".", "."); err != nil {
		return fmt.Errorf("change the root: %w", err)
	}
	if err := unix.Unmount(".", unix.MNT_DETACH); err != nil {
		return fmt.Errorf("unmount the old root: %w", err)
	}
	return os.Chdir(checkout)
}

func mountKernel(root string) error {
	for _, m := range kernelMounts {
		if err := os.MkdirAll(root+m.target, 0o755); err != nil {
			return err
		}
		if err := unix.Mount(m.kind, root+m.target, m.kind, 0, m.options); err != nil {
			return fmt.Errorf("mount %s: %w", m.target, err)
		}
	}
	for _, device := range devices {
		if err := os.WriteFile(root+device, nil, 0o600); err != nil {
			return err
		}
		if err := bind(device, root+device, unix.MountAttr{}); err != nil {
			return err
		}
	}
	for link, target := range deviceLinks {
		if err := os.Symlink(target, root+link); err != nil {
			return err
		}
	}
	return bindDir("/sys", root+"/sys", unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY})
}

func mountGo(root string, host goEnv) error {
	return errors.Join(
		bindDir(host.GOROOT, root+goRoot, unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY}),
		lend(host.GOCACHE, root+buildCache),
		lend(host.GOMODCACHE, root+moduleCache),
	)
}

// lend mounts dir at target, where root's files appear to be the user's. The user's new files are stored as root's,
// so no file of a cache changes its owner.
func lend(dir, target string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	mapping, err := openMapping()
	if err != nil {
		return fmt.Errorf("map root's files to the user: %w", err)
	}
	defer mapping.Close()
	return bind(dir, target, unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(mapping.Fd())})
}

// openMapping returns a user namespace that maps root to the user. Only a process can create a namespace, so it
// starts one, which ptrace stops before its first instruction.
func openMapping() (*os.File, error) {
	ids := []syscall.SysProcIDMap{{ContainerID: 0, HostID: userID, Size: 1}}
	cmd := exec.Command("/proc/self/exe")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER, UidMappings: ids, GidMappings: ids, Ptrace: true}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	mapping, err := os.Open(fmt.Sprintf("/proc/%d/ns/user", cmd.Process.Pid))
	return mapping, errors.Join(err, cmd.Process.Kill()) // runInit reaps the process
}

func bindDir(dir, target string, attr unix.MountAttr) error {
	if err := os.MkdirAll(target, 0o755); err != nil {
		return err
	}
	return bind(dir, target, attr)
}

func bind(source, target string, attr unix.MountAttr) error {
	tree, err := unix.OpenTree(unix.AT_FDCWD, source, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_RECURSIVE)
	if err != nil {
		return fmt.Errorf("mount %s: %w", source, err)
	}
	defer unix.Close(tree)
	if err := unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH|unix.AT_RECURSIVE, &attr); err != nil {
		return fmt.Errorf("set the options of the mount of %s: %w", source, err)
	}
	if err := unix.MoveMount(tree, "", unix.AT_FDCWD, target, unix.MOVE_MOUNT_F_EMPTY_PATH); err != nil {
		return fmt.Errorf("mount %s at %s: %w", source, target, err)
	}
	return nil
}
