package sandbox

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"
)

// compile builds a sandbox's setup program. The child first arranges its descriptors, because its copies of the
// keeper's descriptors must be closed immediately. It then waits for Release, applies all guards, and finally
// executes the bundle.
//
// fds become descriptors 0, 1, 2, …: first the slice's own descriptors, then the control socket, then the bundle's
// detached mount if there is one. bundle is the descriptor number of that mount, or -1. The mounts of Spec.SystemDirs
// follow it.
func compile(s *Spec, fds []uintptr, bundle int, filter []unix.SockFilter) *program {
	b := newBuilder(s, &program{
		childFD:  fds[3+len(s.Files)],
		reportFD: fds[3+len(s.Files)],
		calls:    make([]call, 0, 256+2*len(fds)), // roughly the final size
	})
	b.bundle = num(bundle)
	for i, dir := range s.SystemDirs {
		b.systemDirs = append(b.systemDirs, pendingMount{tree: num(bundle + 1 + i), path: dir})
	}
	host := []byte(s.Hostname)
	if s.Host != nil {
		host = []byte(s.Host.Name)
	}
	b.add("signals", unix.SYS_RT_SIGPROCMASK, num(unix.SIG_SETMASK), b.pointer(unsafe.Pointer(new(uint64))), num(0), num(signalBytes))
	b.add("report the start", unix.SYS_WRITE, num(b.reportFD), b.bytes([]byte{msgStarted}), num(1))
	b.requireResult(1)
	b.arrangeDescriptors(fds)

	b.section = "wait for the keeper"
	release := make([]byte, 1)
	b.add("read", unix.SYS_READ, num(b.controlFD()), b.bytes(release), num(1))
	b.requireResult(1)

	b.section = "become root of the user namespace"
	if h := s.Host; h == nil || !h.Own { // With Host.Own no switch is needed: the only mapped user is the slice's, which still has all capabilities.
		if h != nil {
			b.setHostGroups() // before mounting, because some paths may be accessible only to one of these groups
		} else if s.ID != 0 {
			b.add("groups", unix.SYS_SETGROUPS, num(0), num(0))
		}
		b.add("gid", unix.SYS_SETRESGID, num(0), num(0), num(0))
		b.add("uid", unix.SYS_SETRESUID, num(0), num(0), num(0))
	}
	b.section = ""
	b.add("session", unix.SYS_SETSID)
	// Create the cgroup namespace with unshare instead of a clone flag. With clone, the namespace's root would be
	// the *parent's* cgroup. The slice could then read its own cgroup path, which includes the herd and the run.
	b.add("create the cgroup namespace", unix.SYS_UNSHARE, num(unix.CLONE_NEWCGROUP))
	if s.ownsNetwork() {
		b.loopback()
	}
	b.buildRootFS()
	b.section = ""
	b.add("set the host name", unix.SYS_SETHOSTNAME, b.bytes(host), num(len(host)))
	b.rlimits()
	b.lockCapabilities()
	b.section = ""
	b.add("descriptors", unix.SYS_CLOSE_RANGE, num(3+len(s.Files)), num(^uint32(0)), num(unix.CLOSE_RANGE_CLOEXEC))
	if !b.guardDisabled("seccomp") {
		prog := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
		b.add("install the system call filter", unix.SYS_PRCTL, num(unix.PR_SET_SECCOMP), num(unix.SECCOMP_MODE_FILTER), b.pointer(unsafe.Pointer(prog)))
	}
	if s.Parked {
		b.park()
	} else {
		b.execute()
	}
	b.results = make([]uintptr, len(b.calls))
	return b.program
}

// execute switches to the slice's user and executes the bundle.
func (b *builder) execute() {
	b.dropPrivileges()
	b.section = ""
	b.lastStep = b.add("mark the end of the setup", unix.SYS_GETPID)
	b.add("execute "+b.spec.Args[0], unix.SYS_EXECVE, b.cString(b.spec.Args[0]), b.cStringArray(b.spec.Args), b.cStringArray(b.spec.Env))
}

func newBuilder(s *Spec, p *program) *builder {
	b := &builder{program: p, spec: s}
	if h := s.Host; h != nil {
		b.user, b.group = int(h.UID), int(h.GID)
	} else if s.ID != 0 {
		b.user, b.group = 1, 1
	}
	return b
}

// builder appends the setup steps for a Spec to a program.
type builder struct {
	*program
	spec   *Spec
	user   int   // the slice's uid inside the namespace
	group  int   // the slice's gid inside the namespace
	bundle value // detached mount of the bundle; -1 if the parent could not create the mount, in which case the child binds spec.Bundle

	systemDirs []pendingMount
}

func (b *builder) guardDisabled(guard string) bool {
	return slices.Contains(b.spec.DisabledGuards, guard)
}

// controlFD returns the control socket's number after the descriptors have been arranged.
func (b *builder) controlFD() int { return 3 + len(b.spec.Files) }

// arrangeDescriptors moves fds to their final numbers and closes all other descriptors.
func (b *builder) arrangeDescriptors(fds []uintptr) {
	b.section = "descriptors"
	// This signal kills the child if the keeper dies, and stays set until the uid changes. If the keeper is already
	// dead, no signal is sent, but the child's read from the control socket fails.
	b.add("set the parent death signal", unix.SYS_PRCTL, num(unix.PR_SET_PDEATHSIG), num(uint32(unix.SIGKILL)))
	n := uintptr(len(fds))
	sources := make([]value, n)
	for i, fd := range fds {
		sources[i] = num(fd)
		if fd < n { // this number is another descriptor's target, so move it out of the way
			sources[i] = b.add("move descriptor "+strconv.Itoa(i), unix.SYS_FCNTL, num(fd), num(unix.F_DUPFD_CLOEXEC), num(n))
		}
	}
	b.add("install the control socket", unix.SYS_DUP3, sources[b.controlFD()], num(b.controlFD()), num(0))
	b.calls[len(b.calls)-1].mode = modeMovesReportFD
	for i := range fds {
		if i != b.controlFD() {
			b.add("install descriptor "+strconv.Itoa(i), unix.SYS_DUP3, sources[i], num(i), num(0))
		}
	}
	b.add("close", unix.SYS_CLOSE_RANGE, num(n), num(^uint32(0)), num(0))
}

// loopback brings up the loopback interface (netdevice(7), struct ifreq).
func (b *builder) loopback() {
	b.section = "loopback"
	ifr := &struct {
		name  [unix.IFNAMSIZ]byte
		flags uint16
		_     [22]byte
	}{flags: unix.IFF_UP | unix.IFF_RUNNING}
	copy(ifr.name[:], "lo")
	fd := b.add("socket", unix.SYS_SOCKET, num(unix.AF_INET), num(unix.SOCK_DGRAM|unix.SOCK_CLOEXEC), num(0))
	b.add("bring up", unix.SYS_IOCTL, fd, num(unix.SIOCSIFFLAGS), b.pointer(unsafe.Pointer(ifr)))
	b.add("close", unix.SYS_CLOSE, fd)
}

func (b *builder) rlimits() {
	b.section = "resource limits"
	for _, l := range rlimits(b.spec) {
		lim := &unix.Rlimit{Cur: l.value, Max: l.value}
		b.add("set limit "+strconv.Itoa(l.resource), unix.SYS_PRLIMIT64, num(0), num(l.resource), b.pointer(unsafe.Pointer(lim)), num(0))
	}
}

// secureBits are the flags for PR_SET_SECUREBITS (linux/securebits.h). uid 0 gets no special treatment, capabilities
// cannot be kept or made ambient, and these settings are locked.
const secureBits = 1<<0 | 1<<1 | // NOROOT
	1<<2 | 1<<3 | // NO_SETUID_FIXUP
	1<<5 | // KEEP_CAPS locked (off)
	1<<6 | 1<<7 // NO_CAP_AMBIENT_RAISE

// maxCapabilities is the highest possible number of capabilities, because the kernel stores them in 64 bits.
const maxCapabilities = 64

// lockCapabilities disables every mechanism through which capabilities could be regained.
func (b *builder) lockCapabilities() {
	if b.guardDisabled("identity") {
		return
	}
	b.section = "identity"
	b.add("clear ambient capabilities", unix.SYS_PRCTL, num(unix.PR_CAP_AMBIENT), num(unix.PR_CAP_AMBIENT_CLEAR_ALL), num(0), num(0), num(0))
	for c := range maxCapabilities {
		b.add("drop capability "+strconv.Itoa(c)+" from the bounding set", unix.SYS_PRCTL, num(unix.PR_CAPBSET_DROP), num(c), num(0), num(0), num(0))
		if c > unix.CAP_AUDIT_READ {
			b.allowErrno(unix.EINVAL) // the kernel may not have this capability
		}
	}
	b.add("lock securebits", unix.SYS_PRCTL, num(unix.PR_SET_SECUREBITS), num(secureBits), num(0), num(0), num(0))
}

// dropPrivileges switches to the slice's user and drops all capabilities.
func (b *builder) dropPrivileges() {
	if b.guardDisabled("identity") {
		return
	}
	b.section = "identity"
	if b.user != 0 {
		b.add("set gid", unix.SYS_SETRESGID, num(b.group), num(b.group), num(b.group))
		b.add("set uid", unix.SYS_SETRESUID, num(b.user), num(b.user), num(b.user))
	}
	noCaps := &[2]unix.CapUserData{}
	head := &unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	b.add("drop capabilities", unix.SYS_CAPSET, b.pointer(unsafe.Pointer(head)), b.pointer(unsafe.Pointer(noCaps)))
	// Set the parent death signal again, because the uid change cleared it. PID 1 also kills the slices when the
	// keeper dies (cgroup.kill), but this signal is immediate and works without cgroups.
	b.add("set the parent death signal", unix.SYS_PRCTL, num(unix.PR_SET_PDEATHSIG), num(uint32(unix.SIGKILL)), num(0), num(0), num(0))
	b.add("no_new_privs", unix.SYS_PRCTL, num(unix.PR_SET_NO_NEW_PRIVS), num(1), num(0), num(0), num(0))
}

// rlimit is one resource limit, used as both the soft and the hard limit.
type rlimit struct {
	resource int
	value    uint64
}

// rlimits returns the limits for resources that cgroups do not control.
func rlimits(s *Spec) []rlimit {
	l := []rlimit{
		{unix.RLIMIT_MSGQUEUE, 0},
		{unix.RLIMIT_NICE, 0},
		{unix.RLIMIT_RTPRIO, 0},
	}
	if s.Host == nil { // a job's programs inherit these limits from the keeper instead
		l = append(l, rlimit{unix.RLIMIT_CORE, 0}, rlimit{unix.RLIMIT_NOFILE, 4096}, rlimit{unix.RLIMIT_MEMLOCK, 64 << 10})
	}
	if s.FileBytes > 0 {
		l = append(l, rlimit{unix.RLIMIT_FSIZE, uint64(s.FileBytes)})
	}
	if s.Pids > 0 && s.ID != 0 {
		l = append(l, rlimit{unix.RLIMIT_NPROC, uint64(s.Pids)})
	}
	return l
}

// idMap returns the contents of uid_map or gid_map (user_namespaces(7)).
func idMap(first, self int) string {
	if first == 0 {
		return "0 " + strconv.Itoa(self) + " 1\n"
	}
	return "0 " + strconv.Itoa(first) + " " + strconv.Itoa(IDs) + "\n"
}

// mapIDs writes the uid and gid maps of a new process.
func mapIDs(pid, id int, h *Host) error {
	uids, gids := idMap(id, os.Geteuid()), idMap(id, os.Getegid())
	if h != nil && h.Own {
		uids, gids = fmt.Sprintln(h.UID, os.Geteuid(), 1), fmt.Sprintln(h.GID, os.Getegid(), 1)
	} else if h != nil {
		uids, gids = hostMap(id, h.UID), hostMap(id, h.gids()...)
	}
	dir := "/proc/" + strconv.Itoa(pid)
	// An unprivileged user may map a group only if setgroups is denied in the namespace (CVE-2014-8989).
	setgroups := "allow"
	if id == 0 {
		setgroups = "deny"
	}
	for _, f := range []struct{ name, text string }{
		{"uid_map", uids},
		{"setgroups", setgroups},
		{"gid_map", gids},
	} {
		if err := WriteFile(dir+"/"+f.name, f.text); err != nil {
			return err
		}
	}
	return nil
}

// WriteFile writes to a file in /proc. It skips the poller setup that package os performs.
func WriteFile(path, text string) error {
	fd, err := unix.Open(path, unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return &os.PathError{Op: "open", Path: path, Err: err}
	}
	defer unix.Close(fd)
	if _, err := unix.Write(fd, []byte(text)); err != nil {
		return &os.PathError{Op: "write", Path: path, Err: err}
	}
	return nil
}
