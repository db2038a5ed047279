package pid1

import (
	"context"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
)

type mount struct {
	source, target, fstype string
	flags                  uintptr
	data                   string
}

// mounts returns the node's file systems in mount order. The state disk is mounted in a later phase.
func mounts() []mount {
	const (
		noDevices = unix.MS_NOSUID | unix.MS_NODEV
		noExec    = noDevices | unix.MS_NOEXEC
	)
	return []mount{
		{"proc", "/proc", "proc", noExec, ""},
		{"sysfs", "/sys", "sysfs", noExec, ""},
		{"securityfs", "/sys/kernel/security", "securityfs", noExec, ""},
		{"devtmpfs", "/dev", "devtmpfs", unix.MS_NOSUID | unix.MS_NOEXEC, "mode=0755"},
		{"devpts", "/dev/pts", "devpts", unix.MS_NOSUID | unix.MS_NOEXEC, "mode=0620,ptmxmode=0666"},
		{"tmpfs", "/dev/shm", "tmpfs", noExec, "mode=1777,size=16m"},
		{"tmpfs", "/run", "tmpfs", noDevices, "mode=0755,size=25%"},
		{"tmpfs", "/tmp", "tmpfs", noDevices, "mode=1777,size=16m"},
		{"cgroup2", nodecfg.CgroupRoot, "cgroup2", noExec, "nsdelegate,memory_recursiveprot"},
	}
}

// standardSymlinks returns the symbolic links that programs expect to exist.
func standardSymlinks() []struct{ name, target string } {
	return []struct{ name, target string }{
		{"/dev/fd", "/proc/self/fd"},
		{"/dev/stdin", "/proc/self/fd/0"},
		{"/dev/stdout", "/proc/self/fd/1"},
		{"/dev/stderr", "/proc/self/fd/2"},
		{"/etc/resolv.conf", nodecfg.ResolvFile},
	}
}

func (m *machine) mountAll(context.Context) error {
	const op = "mount"
	for _, mt := range mounts() {
		if err := os.MkdirAll(mt.target, 0o755); err != nil {
			return errs.E(errs.Internal, op, "%w", err)
		}
		if err := unix.Mount(mt.source, mt.target, mt.fstype, mt.flags, mt.data); err != nil {
			return errs.E(errs.Internal, op, "%s on %s (%s): %w", mt.fstype, mt.target, mt.data, err)
		}
	}
	// Hide the kernel command line from other users, because it may contain a join token that is still valid. The
	// file mode applies to every mount of procfs, including those in jobs.
	if err := os.Chmod("/proc/cmdline", 0o400); err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	for _, l := range standardSymlinks() {
		if err := os.Symlink(l.target, l.name); err != nil && !os.IsExist(err) {
			return errs.E(errs.Internal, op, "%w", err)
		}
	}
	for _, d := range []string{nodecfg.RunDir, nodecfg.StatusDir, nodecfg.LogDir} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			return errs.E(errs.Internal, op, "%w", err)
		}
	}
	return nil
}

// configureKernel sets sysctls and the resource limits of PID 1, which its children inherit. It logs a warning if a
// sysctl does not exist, and returns an error if a sysctl cannot be set.
func (m *machine) configureKernel(context.Context) error {
	for _, s := range []struct{ name, value string }{
		{"kernel/dmesg_restrict", "1"},
		{"kernel/kptr_restrict", "2"},
		{"kernel/unprivileged_bpf_disabled", "1"},
		{"kernel/perf_event_paranoid", "2"}, // jobs may profile their own programs; the seccomp filter for pipelines blocks the call
		{"kernel/ctrl-alt-del", "0"},        // Ctrl-Alt-Del sends SIGINT to PID 1
		{"kernel/core_pattern", "core"},     // only a job can raise its core file limit above 0
		{"fs/protected_hardlinks", "1"},
		{"fs/protected_symlinks", "1"},
		{"fs/protected_regular", "2"},
		{"fs/protected_fifos", "2"},
		{"fs/suid_dumpable", "0"},
		{"fs/inotify/max_user_instances", "1024"},
		// By default the kernel remembers only 1,024 neighbours, but a control node talks to every node in its subnet.
		{"net/ipv4/neigh/default/gc_thresh2", "32768"},
		{"net/ipv4/neigh/default/gc_thresh3", "65536"},
		{"net/ipv6/neigh/default/gc_thresh2", "32768"},
		{"net/ipv6/neigh/default/gc_thresh3", "65536"},
	} {
		err := os.WriteFile(filepath.Join("/proc/sys", s.name), []byte(s.value), 0)
		if os.IsNotExist(err) {
			m.log.Warn("sysctl not found", "name", s.name)
			continue
		}
		if err != nil {
			return errs.E(errs.Internal, "set sysctl", "%w", err)
		}
	}
	const files = 1 << 16
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: files, Max: files}); err != nil {
		return errs.E(errs.Internal, "raise the open file limit", "%w", err)
	}
	// MPI libraries lock their buffers in memory. Locked memory is charged to the job's cgroup, and pipelines get a
	// small limit.
	return errs.Classify(errs.Internal, "raise the locked memory limit", unix.Setrlimit(unix.RLIMIT_MEMLOCK, &unix.Rlimit{Cur: unix.RLIM_INFINITY, Max: unix.RLIM_INFINITY}))
}
