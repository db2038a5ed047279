// Package sandbox executes a bundle in its own set of namespaces.
//
// # Guarantees
//
//   - The process sees its bundle (read-only), a private /tmp, five harmless devices, its own processes and its own
//     network namespace, and nothing else on the node. With Spec.Host it also sees the directories that Host lists,
//     and with Spec.GPUs it sees the GPU files and part of /sys. With Spec.System it sees that system's
//     directories, Spec.SystemDirs, and the same /proc and /sys as a job.
//   - It has no capabilities and cannot gain any, and it cannot make system calls that are useful only for escaping.
//   - It is in its cgroup from its first instruction.
//
// # Startup
//
// If a process ran before its guards were in place, it could escape them. If it were moved into its cgroup after it
// started, it could miss a kill. A launch therefore has two phases.
//
// First, Launcher.Start clones the child directly into its namespaces and cgroup. The child closes its copies of the
// keeper's descriptors and then blocks on a control socket. This gives the caller time to record the child and to
// check that it is still allowed to run.
//
// Second, Process.Release lets the child build its file systems, install the seccomp filter, drop its privileges
// and, as the last step, execute the bundle. If any step fails, the child reports that step and exits without
// running the bundle. The child has no Go runtime between clone and exec; the comment on the program type explains
// why.
//
// # PID 1
//
// The bundle is PID 1 of its pid namespace. When the bundle exits, the kernel kills all other processes in the
// namespace. If the bundle does not wait for its children, they remain zombies, up to the pids limit. The bundle
// ignores signals for which it has no handler, including a SIGKILL sent from inside the slice. A small init process
// would fix the signal handling, but would cost every slice an extra process and its memory.
//
// The package never waits for a started process or cleans up after it. The keeper does that.
package sandbox

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// BundleDir is the path of the bundle inside a sandbox.
const BundleDir = "/bundle"

// IDs is the number of uids and gids per slice. The first is the namespace's root, which runs only the setup and
// owns the slice's file systems. The second is the slice's own user. Both are unprivileged users on the node.
const IDs = 2

// Spec describes a process to start.
type Spec struct {
	Kind     Kind
	Hostname string
	// ID is the first of the slice's consecutive uids and gids on the node (see IDs). A keeper that is not root
	// passes 0, which maps only the caller's own user into the namespace.
	ID int

	// Host is nil for a slice that sees nothing of the node. If Host is set, ID must be non-zero, unless Host.Own is
	// true.
	Host *Host
	// GPUs applies only to a slice without a Host.
	GPUs *GPUs
	// System is the mount point of a root file system, for a slice without a Host. The slice keeps its own user.
	System string
	// SystemDirs lists further directories that a slice with a System sees read-only, at their paths on the node.
	SystemDirs []string

	Bundle string   // directory on the node
	Args   []string // Args[0] is a path inside the sandbox
	Env    []string

	TmpBytes  int64
	FileBytes int64 // 0 means no limit
	Pids      int64 // per-user limit, for nodes without a pids cgroup; 0 means no limit

	Secrets map[string][]byte

	Stdout, Stderr *os.File
	Files          []*os.File // become descriptors 3, 4, …

	Netns    *os.File // nil means a new namespace with only loopback
	CgroupFD int      // -1 means the caller's cgroup

	// Parked builds the sandbox in advance (see Process.Park). Leave Args, Env, Stdout, Stderr and Files unset in
	// that case.
	Parked bool

	// DisabledGuards lists guards to disable ("proc", "root", "identity", "seccomp"). Tests use it to show that a
	// blocked operation would succeed without the guard. Only tests may set it.
	DisabledGuards []string
}

// Launcher starts sandboxes concurrently. Each sandbox is cloned on one of the launcher's threads. The sandbox
// inherits that thread's network namespace and dies when that thread exits, because PR_SET_PDEATHSIG tracks threads,
// not processes. The launcher therefore never stops a thread, so its thread count equals the peak number of
// concurrent setups. Once there are maxThreads, further callers wait for a free thread.
type Launcher struct {
	filters map[Kind][]unix.SockFilter
	jobs    chan func(stack []byte)
	busy    chan struct{}
	threads sync.WaitGroup
}

// NewLauncher returns a launcher. Closing the launcher kills all of its sandboxes.
func NewLauncher() (*Launcher, error) {
	filters := map[Kind][]unix.SockFilter{}
	for kind := range allowedCalls {
		f, err := Filter(kind)
		if err != nil {
			return nil, err
		}
		filters[kind] = f
	}
	return &Launcher{filters: filters, jobs: make(chan func([]byte)), busy: make(chan struct{}, maxThreads)}, nil
}

// runOnThread runs work on an idle thread, or on a new thread if all are busy.
func (l *Launcher) runOnThread(work func(stack []byte)) error {
	l.busy <- struct{}{}
	job := func(stack []byte) {
		work(stack)
		<-l.busy
	}
	select {
	case l.jobs <- job:
		return nil
	default:
	}
	// Allocate the child's stack outside the Go heap, so that it is not garbage collected and can have a guard page
	// below it.
	stack, err := unix.Mmap(-1, 0, guardBytes+stackBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		<-l.busy
		return os.NewSyscallError("mmap", err)
	}
	if err := unix.Mprotect(stack[:guardBytes], unix.PROT_NONE); err != nil {
		<-l.busy
		return errors.Join(os.NewSyscallError("mprotect", err), unix.Munmap(stack))
	}
	l.threads.Go(func() {
		runtime.LockOSThread() // never unlocked, so the thread exits with the goroutine
		job(stack[guardBytes:])
		for job := range l.jobs {
			job(stack[guardBytes:])
		}
		if err := unix.Munmap(stack); err != nil {
			panic(fmt.Sprintf("munmap: %v", err)) // cannot fail for a mapping that mmap returned
		}
	})
	return nil
}

// maxThreads is far above the number of concurrent setups that a machine can benefit from. A limit is needed because
// a Go program aborts if it cannot create a thread, and all slices would die with the keeper.
const maxThreads = 64

const (
	guardBytes = 4 << 10
	stackBytes = 16 << 10 // the linker ensures that nosplit functions use less than 1 KiB
)

// Close stops the launcher's threads and waits for them. It must not be called concurrently with Start.
func (l *Launcher) Close() {
	close(l.jobs)
	l.threads.Wait()
}

// Process is a cloned sandbox process that waits for Release before it runs its setup.
type Process struct {
	PID   int
	PidFD int // owned by the caller of Start

	control *os.File
	program *program // needed to interpret the child's report
}

var errNoCommand = errors.New("the command must be an absolute path inside the sandbox")

func (s *Spec) hasCommand() bool { return len(s.Args) > 0 && filepath.IsAbs(s.Args[0]) }

// Start clones the process into its namespaces and cgroup. The setup does not begin, and the bundle does not run,
// until Release is called. Call Abandon instead to cancel. In both cases the caller is responsible for killing and
// reaping the process.
func (l *Launcher) Start(s *Spec) (*Process, error) {
	if !s.Parked && !s.hasCommand() {
		return nil, errNoCommand
	}
	filter := l.filters[s.Kind]
	if filter == nil {
		return nil, fmt.Errorf("unknown slice kind %q", s.Kind)
	}
	if s.Host != nil && s.ID == 0 && !s.Host.Own {
		return nil, errors.New("the keeper must be root to run programs as a user of the host")
	}
	for name := range s.Secrets {
		if name == "" || strings.ContainsAny(name, "/\x00") {
			return nil, fmt.Errorf("secret name %q is not a valid file name", name)
		}
	}
	null, err := os.Open(os.DevNull)
	if err != nil {
		return nil, err
	}
	defer null.Close()
	var fds []uintptr
	for _, f := range append([]*os.File{null, cmp.Or(s.Stdout, null), cmp.Or(s.Stderr, null)}, s.Files...) {
		fd, err := rawFD(f)
		if err != nil {
			return nil, err
		}
		fds = append(fds, fd)
	}
	var mounts []uintptr
	if os.Geteuid() == 0 {
		for _, dir := range append([]string{s.Bundle}, s.SystemDirs...) {
			mnt, err := readOnlyMount(dir)
			if err != nil {
				return nil, err
			}
			defer unix.Close(mnt)
			mounts = append(mounts, uintptr(mnt))
		}
	} else if len(s.SystemDirs) > 0 {
		return nil, errors.New("the keeper must be root to add directories to a system")
	}
	parentEnd, childEnd, err := socketpair()
	if err != nil {
		return nil, err
	}
	fds, bundle := append(fds, uintptr(childEnd)), -1
	if len(mounts) > 0 {
		bundle = len(fds)
		fds = append(fds, mounts...)
	}
	p := &Process{control: parentEnd, program: compile(s, fds, bundle, filter)}
	if err := l.clone(s, p); err != nil {
		return nil, fmt.Errorf("clone the sandbox: %w", errors.Join(err, parentEnd.Close()))
	}
	if err := mapIDs(p.PID, s.ID, s.Host); err != nil {
		return nil, fmt.Errorf("clone the sandbox: map user IDs: %w", errors.Join(err, p.Destroy(), parentEnd.Close()))
	}
	runtime.KeepAlive(s)
	return p, nil
}

// clone starts the process's program on one of the launcher's threads, which stays blocked until the bundle has been
// executed. It makes the pidfd non-blocking so that it can be polled.
func (l *Launcher) clone(s *Spec, process *Process) error {
	p := process.program
	p.clone = cloneArgs{
		flags: unix.CLONE_VM | unix.CLONE_VFORK | unix.CLONE_CLEAR_SIGHAND |
			unix.CLONE_NEWUSER | unix.CLONE_NEWPID | unix.CLONE_NEWNS | unix.CLONE_NEWUTS |
			unix.CLONE_NEWIPC | unix.CLONE_PIDFD | unix.CLONE_PARENT_SETTID,
		pidFD:      uint64(uintptr(unsafe.Pointer(&p.pidFD))),
		parentTID:  uint64(uintptr(unsafe.Pointer(&p.pid))),
		exitSignal: uint64(unix.SIGCHLD),
		stackSize:  stackBytes,
	}
	if s.CgroupFD >= 0 {
		p.clone.flags |= unix.CLONE_INTO_CGROUP
		p.clone.cgroup = uint64(s.CgroupFD)
	}
	if s.ownsNetwork() {
		p.clone.flags |= unix.CLONE_NEWNET
	}
	netns := -1 // copy the descriptor number, because the thread's work outlives Start and the file may be closed by then
	if s.Netns != nil {
		fd, err := rawFD(s.Netns)
		if err != nil {
			return errors.Join(err, unix.Close(int(p.childFD)))
		}
		netns = int(fd)
	}
	done := make(chan error, 1)
	if err := l.runOnThread(func(stack []byte) {
		p.clone.stack = uint64(uintptr(unsafe.Pointer(&stack[0])))
		forked := false
		err := inNetns(netns, func() error {
			forked = true
			if e := p.fork(); e != 0 {
				return os.NewSyscallError("clone3", e)
			}
			return nil
		})
		if !forked {
			err = errors.Join(err, unix.Close(int(p.childFD)))
		}
		done <- err
		runtime.KeepAlive(p)
	}); err != nil {
		return errors.Join(err, unix.Close(int(p.childFD)))
	}
	_, err := io.ReadFull(process.control, make([]byte, 1)) // the first byte is always msgStarted
	if err != nil {
		if err := <-done; err != nil {
			return err
		}
	}
	process.PID, process.PidFD = int(p.pid), int(p.pidFD)
	if err != nil {
		return errors.Join(errSetupKilled, process.Destroy())
	}
	// This is equivalent to PIDFD_NONBLOCK.
	if err := unix.SetNonblock(process.PidFD, true); err != nil {
		panic(fmt.Sprintf("pidfd: %v", err)) // setting O_NONBLOCK cannot fail
	}
	return nil
}

// Destroy kills and reaps the process, and closes PidFD. Use it only if no other goroutine waits for the process.
func (p *Process) Destroy() error {
	defer unix.Close(p.PidFD)
	if err := unix.Kill(p.PID, unix.SIGKILL); err != nil {
		return os.NewSyscallError("kill", err)
	}
	for {
		_, err := unix.Wait4(p.PID, nil, 0, nil)
		if err != unix.EINTR {
			return os.NewSyscallError("wait4", err)
		}
	}
}

// errSetupKilled means that the child exited without sending a report.
var errSetupKilled = errors.New("the process was killed, or ran out of memory before it could report an error; the memory or pids limit may be too small")

// Release lets the setup proceed and waits until the bundle has been executed. If the setup fails, the error names
// the failed step. Release gives up after timeout.
func (p *Process) Release(timeout time.Duration) error {
	defer p.control.Close()
	if err := p.control.SetDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	if _, err := p.control.Write([]byte{0}); err != nil && !errors.Is(err, unix.EPIPE) {
		return fmt.Errorf("release the sandbox: %w", err)
	}
	return p.awaitExec()
}

// awaitExec waits until the bundle has been executed, or returns an error that names the failed step.
func (p *Process) awaitExec() error {
	report, err := io.ReadAll(p.control)
	if err != nil && !errors.Is(err, unix.ECONNRESET) {
		return fmt.Errorf("set up the sandbox: %w", err)
	}
	if err := p.program.parseReport(report); err != nil {
		return fmt.Errorf("set up the sandbox: %w", err)
	}
	return nil
}

// Abandon cancels the setup of a process that has not been released.
func (p *Process) Abandon() { p.control.Close() }

// inNetns runs f in the network namespace ns. The calling goroutine must be locked to its thread. inNetns panics if
// the thread cannot switch back, because that thread must never clone again.
func inNetns(ns int, f func() error) error {
	if ns < 0 {
		return f()
	}
	originalNS, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err
	}
	defer originalNS.Close()
	if err := unix.Setns(ns, unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("enter the slice's network namespace: %w", err)
	}
	ferr := f()
	if err := unix.Setns(int(originalNS.Fd()), unix.CLONE_NEWNET); err != nil {
		panic(fmt.Sprintf("leave the slice's network namespace: %v", err))
	}
	return ferr
}

// rawFD returns f's descriptor, which stays valid while f is open. It avoids f.Fd, which would switch it to blocking
// mode for every process that shares it.
func rawFD(f *os.File) (uintptr, error) {
	c, err := f.SyscallConn()
	if err != nil {
		return 0, err
	}
	var n uintptr
	err = c.Control(func(fd uintptr) { n = fd })
	return n, err
}

// readOnlyMount creates a detached, read-only mount of a directory. The parent creates the mount, because the child
// runs as an unprivileged user on the node and may not have access to the directory.
func readOnlyMount(dir string) (int, error) {
	fd, err := unix.OpenTree(unix.AT_FDCWD, dir, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return -1, fmt.Errorf("bind %s: %w", dir, err)
	}
	err = unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH, &unix.MountAttr{
		Attr_set:    unix.MOUNT_ATTR_RDONLY | unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV,
		Propagation: unix.MS_PRIVATE,
	})
	if err != nil {
		unix.Close(fd)
		return -1, fmt.Errorf("bind %s read-only: %w", dir, err)
	}
	return fd, nil
}

// socketpair creates the control socket. Only the parent's end is non-blocking, so that it supports deadlines. The
// flag applies to each end separately.
func socketpair() (parentEnd *os.File, childEnd int, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, -1, os.NewSyscallError("socketpair", err)
	}
	if err := unix.SetNonblock(fds[0], true); err != nil {
		unix.Close(fds[0])
		unix.Close(fds[1])
		return nil, -1, err
	}
	return os.NewFile(uintptr(fds[0]), "sandbox"), fds[1], nil
}
