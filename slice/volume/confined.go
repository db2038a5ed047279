package volume

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/slice/sandbox"
)

// Confinement runs a driver's programs with a mounted extension as their read-only root. A program has its own PID,
// IPC and network namespaces, an empty /run and /tmp, a read-only /proc and /sys, and the system calls of a GPU job.
//
// A slice's sandbox does not fit, because drivers check for CAP_SYS_ADMIN in the initial user namespace.
type Confinement struct {
	Root    string            // has /bin/sh, and the directories dev, proc, run, sys and tmp
	Devices map[string]uint64 // numbers of character devices, by name in /dev
	Env     []string
	Admin   bool   // keep CAP_SYS_ADMIN
	Network bool   // use the node's network and name servers, and keep CAP_NET_BIND_SERVICE; Root must have /etc/resolv.conf
	Cgroup  string // directory of the cgroup; if empty, the caller's cgroup is used
}

// firstProcess is the script of PID 1. It waits until Start has moved it into its cgroup, because the system call
// filter forbids clone3(2). It then stays alive to reap orphans and to keep the output open.
const firstProcess = `read -r _ && /bin/sh -ec "$0"; exit`

// Start starts a shell script, which is killed when ctx is done, but not when the caller exits. The script's other
// processes end when the script ends. The caller must wait for the command.
func (c Confinement) Start(ctx context.Context, script string, output io.Writer) (*exec.Cmd, error) {
	// Package os forks once to test for pidfd support. Trigger that test here, or its child would become PID 1.
	if _, err := os.FindProcess(os.Getpid()); err != nil {
		return nil, err
	}
	gate, release, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer gate.Close()
	defer release.Close()
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", firstProcess, script)
	cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = append([]string{"HOME=/tmp"}, c.Env...), gate, output, output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	err = inNamespace(context.WithoutCancel(ctx), func() error {
		for _, step := range []func() error{c.isolate, c.mountAll, c.shareNameServers, c.makeDevices, c.enterRoot, c.dropPrivileges} {
			if err := step(); err != nil {
				return err
			}
		}
		return cmd.Start()
	})
	if err != nil {
		return nil, err
	}
	if c.Cgroup != "" {
		err = os.WriteFile(filepath.Join(c.Cgroup, "cgroup.procs"), fmt.Append(nil, cmd.Process.Pid), 0)
	}
	if err == nil {
		_, err = release.WriteString("\n")
	}
	if err != nil {
		return nil, errors.Join(err, cmd.Process.Kill(), cmd.Wait())
	}
	return cmd, nil
}

// isolate creates the namespaces, and brings up the loopback interface, on which NVIDIA's fabric manager listens.
func (c Confinement) isolate() error {
	if c.Network {
		return os.NewSyscallError("unshare", unix.Unshare(unix.CLONE_NEWPID|unix.CLONE_NEWIPC))
	}
	if err := unix.Unshare(unix.CLONE_NEWPID | unix.CLONE_NEWIPC | unix.CLONE_NEWNET); err != nil {
		return os.NewSyscallError("unshare", err)
	}
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("socket", err)
	}
	defer unix.Close(socket)
	request, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_UP)
	return errs.Wrap("bring up the loopback interface", unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, request))
}

func (c Confinement) mountAll() error {
	const (
		plain    = unix.MS_NOSUID | unix.MS_NODEV
		readOnly = unix.MS_REMOUNT | unix.MS_BIND | unix.MS_RDONLY | plain
	)
	for _, m := range []struct {
		source, path string
		flags        uintptr
		options      string
	}{
		{c.Root, "/", unix.MS_BIND, ""},
		{"", "/", readOnly, ""},
		{"/sys", "/sys", unix.MS_BIND, ""},
		{"", "/sys", readOnly, ""},
		// This thread is in the node's PID namespace, so the mount must hide the node's processes.
		{"proc", "/proc", plain | unix.MS_RDONLY, "hidepid=ptraceable"},
		{os.DevNull, "/proc/cmdline", unix.MS_BIND, ""}, // may contain a join token
		{"tmpfs", "/dev", unix.MS_NOSUID, "size=1m,mode=755"},
		{"tmpfs", "/run", plain, "size=16m"},
		{"tmpfs", "/tmp", plain, "size=16m"},
	} {
		if err := unix.Mount(m.source, c.Root+m.path, m.source, m.flags, m.options); err != nil {
			return &os.PathError{Op: "mount", Path: m.path, Err: err}
		}
	}
	return nil
}

func (c Confinement) shareNameServers() error {
	const file = "/etc/resolv.conf"
	if !c.Network {
		return nil
	}
	if err := unix.Mount(file, c.Root+file, "", unix.MS_BIND, ""); err != nil {
		return &os.PathError{Op: "mount", Path: file, Err: err}
	}
	return os.NewSyscallError("mount", unix.Mount("", c.Root+file, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, ""))
}

// makeDevices creates new device files instead of binding the node's, because NVIDIA's libraries change their modes.
func (c Confinement) makeDevices() error {
	all := map[string]uint64{"null": unix.Mkdev(1, 3), "zero": unix.Mkdev(1, 5), "random": unix.Mkdev(1, 8), "urandom": unix.Mkdev(1, 9)}
	maps.Copy(all, c.Devices)
	defer unix.Umask(unix.Umask(0)) // affects only this thread
	return MakeDevices(c.Root+"/dev", all, 0o666)
}

// MakeDevices creates the character device files that are missing below dir.
func MakeDevices(dir string, numbers map[string]uint64, mode uint32) error {
	for name, number := range numbers {
		file := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			return err
		}
		if err := unix.Mknod(file, unix.S_IFCHR|mode, int(number)); err != nil && err != unix.EEXIST {
			return &os.PathError{Op: "create", Path: file, Err: err}
		}
	}
	return nil
}

// enterRoot also releases the node's mounts, which a daemon would otherwise keep busy.
func (c Confinement) enterRoot() error {
	if err := unix.Chdir(c.Root); err != nil {
		return os.NewSyscallError("chdir", err)
	}
	if err := unix.PivotRoot(".", "."); err != nil {
		return os.NewSyscallError("pivot_root", err)
	}
	return os.NewSyscallError("umount", unix.Unmount(".", unix.MNT_DETACH))
}

// dropPrivileges limits the thread's children. Root gets the capabilities of its bounding set on execve(2).
func (c Confinement) dropPrivileges() error {
	for capability := range uintptr(64) {
		if c.Admin && capability == unix.CAP_SYS_ADMIN || c.Network && capability == unix.CAP_NET_BIND_SERVICE {
			continue
		}
		if err := unix.Prctl(unix.PR_CAPBSET_DROP, capability, 0, 0, 0); err != nil && err != unix.EINVAL { // EINVAL: no such capability
			return errs.Wrap("drop capabilities", err)
		}
	}
	filter, err := sandbox.Filter(sandbox.GPUProgram)
	if err != nil {
		return err
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if _, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&program))); errno != 0 {
		return os.NewSyscallError("seccomp", errno)
	}
	return os.NewSyscallError("prctl", unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
}
