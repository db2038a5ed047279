package sandbox

import (
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// basicDevices lists the device files that every slice gets.
var basicDevices = [...]string{"null", "zero", "full", "random", "urandom"}

const noSuidNoDev = unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV

// buildRootFS builds the slice's root and pivots into it. Everything is built from detached mounts (fsopen(2),
// open_tree(2)) and attached at the end, for two reasons. First, a new procfs can be mounted only while the old
// /proc is visible. Second, the new root then needs no dedicated directory on the node.
func (b *builder) buildRootFS() {
	b.section = "file systems"
	b.add("umask", unix.SYS_UMASK, num(0o022))
	// Keep these mounts from propagating to the host. A slave still receives the host's mounts, which is how an
	// automounter serves a process in another namespace.
	propagation := unix.MS_PRIVATE
	if b.spec.Host != nil && b.spec.Host.Compatible {
		propagation = unix.MS_SLAVE
	}
	b.add("make mounts private", unix.SYS_MOUNT, num(0), b.cString("/"), num(0), num(unix.MS_REC|propagation), num(0))
	if b.spec.Host != nil {
		b.hostFilesystems()
		return
	}
	root := b.newFS("tmpfs", "mode=0755", "size=64k", "nr_inodes=1024")
	tmp := b.newTmp()
	// subset=pid hides cmdline, kcore, keys, kmsg, sys, meminfo and all other non-process files. hidepid=invisible
	// hides other users' processes, although this pid namespace should have none.
	procOpts := []string{"hidepid=invisible", "subset=pid"}
	if b.guardDisabled("proc") {
		procOpts = nil
	}
	tmpAttrs := uint64(noSuidNoDev | unix.MOUNT_ATTR_NOEXEC)
	if b.spec.System != "" { // Libraries read /proc/cpuinfo and /proc/driver, and load the code that they compile from /tmp.
		procOpts, tmpAttrs = nil, noSuidNoDev
	}
	proc := b.newFS("proc", procOpts...)
	type mount struct {
		fd    value
		to    string
		attrs uint64
	}
	mounts := []mount{
		{tmp, "tmp", tmpAttrs},
		{proc, "proc", noSuidNoDev | unix.MOUNT_ATTR_NOEXEC},
	}
	bundle := b.bundle
	if bundle == num(-1) {
		bundle = b.bind(b.spec.Bundle, 0)
	}
	mounts = append(mounts, mount{bundle, "bundle", noSuidNoDev | unix.MOUNT_ATTR_RDONLY})
	for _, dir := range []string{"bundle", "dev", "proc", "tmp"} {
		b.mkdir(root, dir)
	}
	for _, d := range basicDevices {
		fd := b.bind("/dev/"+d, 0)
		b.add("create /dev/"+d, unix.SYS_MKNODAT, root, b.cString("dev/"+d), num(unix.S_IFREG|0o444), num(0))
		mounts = append(mounts, mount{fd, "dev/" + d, unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NOEXEC})
	}
	b.add("create /dev/fd", unix.SYS_SYMLINKAT, b.cString("/proc/self/fd"), root, b.cString("dev/fd"))
	if len(b.spec.Secrets) > 0 {
		b.mkdir(root, "secrets")
		mounts = append(mounts, mount{b.newSecretsFS(), "secrets", noSuidNoDev | unix.MOUNT_ATTR_NOEXEC | unix.MOUNT_ATTR_RDONLY})
	}
	if b.guardDisabled("root") {
		b.mkdir(root, "host")
		mounts = append(mounts, mount{b.bind("/", unix.AT_RECURSIVE), "host", 0})
	}
	systemDirs, links := b.pipelineSystem()
	gpus := b.gpuMounts()

	// Attach the new root at /proc temporarily. Any directory that exists on every node would work, because
	// pivot_root moves the mount to /.
	b.attach("the root", root, num(unix.AT_FDCWD), "/proc")
	for _, m := range mounts {
		if m.attrs != 0 {
			b.setAttr("set mount flags of /"+m.to, m.fd, m.attrs)
		}
		b.attach("/"+m.to, m.fd, root, m.to)
	}
	b.pivotRoot(root)
	b.attachAll(systemDirs...)
	b.attachAll(gpus...)
	b.createLinks(links) // last, so that no link can redirect a mount
	if !b.guardDisabled("root") {
		b.setAttr("make / read-only", root, noSuidNoDev|unix.MOUNT_ATTR_NOEXEC|unix.MOUNT_ATTR_RDONLY)
	}
}

// pipelineSystem returns the mounts and links for Spec.System.
func (b *builder) pipelineSystem() ([]pendingMount, []link) {
	if b.spec.System == "" {
		return nil, nil
	}
	mounts, links := b.systemMounts(sysDirs(nil), b.spec.System, true)
	mounts = append(mounts, b.systemDirs...)
	shm := b.newTmp()
	b.setAttr("set mount flags of /dev/shm", shm, noSuidNoDev)
	return append(mounts, pendingMount{tree: shm, path: "/dev/shm"}), links
}

// pivotRoot makes an attached mount the root, and detaches the old root.
func (b *builder) pivotRoot(root value) {
	// See pivot_root(".", ".") in pivot_root(2): the old root ends up stacked on top of the new one, and is then
	// unmounted.
	b.add("fchdir to the new root", unix.SYS_FCHDIR, root)
	b.add("pivot_root (is / still the initramfs?)", unix.SYS_PIVOT_ROOT, b.cString("."), b.cString("."))
	b.add("unmount the old root", unix.SYS_UMOUNT2, b.cString("."), num(unix.MNT_DETACH))
	b.add("chdir to / after pivot_root", unix.SYS_CHDIR, b.cString("/"))
}

// newTmp creates a tmpfs that is owned by the slice's user.
func (b *builder) newTmp() value {
	return b.newFS("tmpfs", "mode=0700", "uid="+strconv.Itoa(b.user), "gid="+strconv.Itoa(b.group),
		"size="+strconv.FormatInt(b.spec.TmpBytes, 10), "nr_inodes="+strconv.FormatInt(b.spec.TmpBytes/4096+64, 10))
}

// newSecretsFS creates a tmpfs that holds the slice's secret files.
func (b *builder) newSecretsFS() value {
	var size int
	for _, v := range b.spec.Secrets {
		size += (len(v) + 4095) &^ 4095
	}
	dir := b.newFS("tmpfs", "mode=0755", "size="+strconv.Itoa(size+4096), "nr_inodes="+strconv.Itoa(len(b.spec.Secrets)+8))
	for name, v := range b.spec.Secrets {
		what := "secret " + name
		fd := b.add(what, unix.SYS_OPENAT, dir, b.cString(name), num(unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY|unix.O_CLOEXEC), num(0o400))
		b.add(what, unix.SYS_WRITE, fd, b.bytes(v), num(len(v)))
		b.requireResult(len(v))
		b.add(what, unix.SYS_FCHOWN, fd, num(b.user), num(b.group))
		b.add(what, unix.SYS_CLOSE, fd)
	}
	return dir
}

// newFS creates a detached mount of a new file system. Each option is "key=value".
func (b *builder) newFS(fstype string, options ...string) value {
	fs := b.add("fsopen "+fstype, unix.SYS_FSOPEN, b.cString(fstype), num(unix.FSOPEN_CLOEXEC))
	for _, o := range options {
		key, v, _ := strings.Cut(o, "=")
		b.add(fstype+" option "+o, unix.SYS_FSCONFIG, fs, num(unix.FSCONFIG_SET_STRING), b.cString(key), b.cString(v), num(0))
	}
	b.add("create "+fstype, unix.SYS_FSCONFIG, fs, num(unix.FSCONFIG_CMD_CREATE), num(0), num(0), num(0))
	fd := b.add("fsmount "+fstype, unix.SYS_FSMOUNT, fs, num(unix.FSMOUNT_CLOEXEC), num(0))
	b.add("close", unix.SYS_CLOSE, fs)
	return fd
}

// bind creates a detached bind mount of a path.
func (b *builder) bind(path string, flags uintptr) value {
	return b.add("bind "+path, unix.SYS_OPEN_TREE, num(unix.AT_FDCWD), b.cString(path), num(flags|unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC))
}

// attach attaches a detached mount at a path relative to dir.
func (b *builder) attach(what string, fd, dir value, target string) {
	b.add("mount "+what, unix.SYS_MOVE_MOUNT, fd, b.cString(""), dir, b.cString(target), num(unix.MOVE_MOUNT_F_EMPTY_PATH))
}

// setAttr adds flags to a mount.
func (b *builder) setAttr(what string, fd value, set uint64) {
	attr := &unix.MountAttr{Attr_set: set}
	b.add(what, unix.SYS_MOUNT_SETATTR, fd, b.cString(""), num(unix.AT_EMPTY_PATH), b.pointer(unsafe.Pointer(attr)), num(unsafe.Sizeof(*attr)))
}

func (b *builder) mkdir(root value, dir string) {
	b.add("create /"+dir, unix.SYS_MKDIRAT, root, b.cString(dir), num(0o755))
}
