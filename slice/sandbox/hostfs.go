package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/node/system"
	"github.com/runink/runink/netpol"
)

// RDMADir is the directory of RDMA device files.
const RDMADir = "/dev/infiniband"

// sysDirs returns the parts of /sys that a slice sees: the CPU topology, and the directories in which GPU and RDMA
// libraries look for devices.
func sysDirs(devices []string) []string {
	dirs := []string{"/sys/devices/system"}
	if len(devices) > 0 {
		buses, _ := filepath.Glob("/sys/devices/pci*") // Glob fails only on a malformed pattern
		dirs = append(append(dirs, buses...),
			"/sys/bus/pci", "/sys/class/drm", "/sys/class/kfd", "/sys/dev/char", "/sys/devices/virtual/kfd", "/sys/module")
	}
	if slices.ContainsFunc(devices, func(d string) bool { return path.Dir(d) == RDMADir }) {
		for _, class := range []string{"infiniband", "infiniband_verbs", "misc"} {
			dirs = append(dirs, "/sys/class/"+class, "/sys/devices/virtual/"+class)
		}
	}
	return dirs
}

// compatibleSysDirs returns the parts of /sys for Host.Compatible. It omits the network interfaces and cgroups, of which
// the slice sees only its own, and the interfaces of the firmware and of the kernel's debugging.
func compatibleSysDirs() []string {
	dirs := []string{"/sys/bus", "/sys/dev", "/sys/kernel/mm", "/sys/module"}
	for _, parent := range []string{"/sys/class", "/sys/devices", "/sys/devices/virtual", "/sys/fs"} {
		children, _ := filepath.Glob(parent + "/*") // Glob fails only on a malformed pattern
		for _, dir := range children {
			if !slices.Contains([]string{"net", "virtual", "cgroup", "bpf", "pstore", "selinux", "resctrl", "fuse"}, path.Base(dir)) {
				dirs = append(dirs, dir)
			}
		}
	}
	return dirs
}

// pendingMount is a detached mount and the path at which to attach it in the new root.
type pendingMount struct {
	tree   value
	path   string
	isFile bool
}

// hostFilesystems builds the root of a slice that has a Host, and pivots into it.
//
// A user's root file system can contain arbitrary symbolic links, which could redirect a mount to a path on the
// host. All host paths are therefore first opened as detached mounts, and are attached only after the host's root
// has become unreachable. /proc is attached last, because it gives access to the keeper's memory until the program
// is executed.
func (b *builder) hostFilesystems() {
	h := b.spec.Host
	visibleSys := sysDirs(h.Devices)
	if h.Compatible {
		visibleSys = compatibleSysDirs()
	}
	systemDirs, links := b.systemMounts(visibleSys, h.System, h.Root == 0)
	if h.Compatible && h.Root == 0 { // Many clients look for their daemon's socket in /var/run.
		links = append(links, link{"/var/run", "../run"})
	}
	sliceMounts := b.sliceMounts()
	proc := b.newFS("proc")
	b.setAttr("set mount flags of /proc", proc, noSuidNoDev|unix.MOUNT_ATTR_NOEXEC)
	root := num(h.Root)
	if h.Root == 0 {
		root = b.newSkeletonFS()
	}
	b.attach("the root", root, num(unix.AT_FDCWD), "/proc")
	b.pivotRoot(root)

	dev, sys := b.newSkeletonFS(), b.newSkeletonFS()
	b.attachAll(pendingMount{tree: dev, path: "/dev"}, pendingMount{tree: sys, path: "/sys"})
	b.attachAll(systemDirs...)
	if b.spec.CgroupFD >= 0 { // Runtimes and MPI libraries read their CPU and memory limits here. The slice sees only its own cgroup.
		group := b.newFS("cgroup2")
		b.setAttr("set mount flags of the cgroup", group, noSuidNoDev|unix.MOUNT_ATTR_NOEXEC|unix.MOUNT_ATTR_RDONLY)
		b.attachAll(pendingMount{tree: group, path: "/sys/fs/cgroup"})
	}
	b.createLinks(append(links, b.sliceLinks()...))
	b.extendFiles()
	b.attachAll(sliceMounts...)
	b.attachAll(pendingMount{tree: proc, path: "/proc"})

	const fixed = noSuidNoDev | unix.MOUNT_ATTR_NOEXEC | unix.MOUNT_ATTR_RDONLY
	b.setAttr("make /dev read-only", dev, fixed)
	b.setAttr("make /sys read-only", sys, fixed)
	if h.Root == 0 {
		b.setAttr("make / read-only", root, fixed)
	}
	b.add("close", unix.SYS_CLOSE, root)
}

// newSkeletonFS creates a small tmpfs that holds only mount points and links.
func (b *builder) newSkeletonFS() value {
	return b.newFS("tmpfs", "mode=0755", "size=64k", "nr_inodes=1024")
}

type link struct{ name, target string }

func (b *builder) createLinks(links []link) {
	for _, l := range links {
		b.mkdirAll(path.Dir(l.name))
		b.add("create "+l.name, unix.SYS_SYMLINKAT, b.cString(l.target), num(unix.AT_FDCWD), b.cString(l.name))
	}
}

// systemMounts returns the given parts of /sys and, if withDirs is set, the directories of the distribution
// in systemRoot.
func (b *builder) systemMounts(sys []string, systemRoot string, withDirs bool) (mounts []pendingMount, links []link) {
	collect := func(root string, dirs []string) {
		for _, dir := range dirs {
			if target, err := os.Readlink(root + dir); err == nil {
				links = append(links, link{dir, target})
			} else if !errors.Is(err, fs.ErrNotExist) {
				m := b.dirMount(Mount{Path: root + dir, ReadOnly: true})
				mounts = append(mounts, pendingMount{tree: m.tree, path: dir})
			}
		}
	}
	collect("", sys)
	if withDirs {
		collect(systemRoot, system.Directories())
	}
	return mounts, links
}

func (b *builder) sliceMounts() []pendingMount {
	var mounts []pendingMount
	for _, dir := range []string{"/tmp", "/var/tmp", "/dev/shm"} {
		tmp := b.newTmp()
		b.setAttr("set mount flags of "+dir, tmp, noSuidNoDev)
		mounts = append(mounts, pendingMount{tree: tmp, path: dir})
	}
	// The slice gets its own pseudo-terminals, and cannot open the host's.
	mounts = append(mounts, pendingMount{tree: b.newFS("devpts", "ptmxmode=0666", "mode=0600", "max=128"), path: "/dev/pts"})
	for _, m := range b.spec.Host.Mounts {
		mounts = append(mounts, b.dirMount(m))
	}
	files := []string{"/dev/tty"}
	for _, d := range basicDevices {
		files = append(files, "/dev/"+d)
	}
	mounts = append(mounts, b.hostFiles(slices.Concat(files, b.spec.Host.Devices, b.spec.Host.Sockets), b.spec.Host.Libraries)...)
	return append(mounts, pendingMount{tree: b.bundle, path: BundleDir})
}

// hostFiles returns bind mounts for device files and sockets, which keep their paths, and for libraries, which go into
// LibraryDir.
func (b *builder) hostFiles(devices, libraries []string) (mounts []pendingMount) {
	for _, d := range devices {
		mounts = append(mounts, pendingMount{b.bind(d, 0), d, true})
	}
	for _, file := range libraries {
		tree := b.bind(file, 0)
		b.setAttr("set mount flags of "+file, tree, noSuidNoDev|unix.MOUNT_ATTR_RDONLY)
		mounts = append(mounts, pendingMount{tree, path.Join(LibraryDir, path.Base(file)), true})
	}
	return mounts
}

// sliceLinks returns the symlinks to create in /dev and /sys/class/net, where there is one for each network
// interface. MPI libraries read the interface names from /sys/class/net and query the kernel for the details. A real
// sysfs would expose all of the host's devices.
func (b *builder) sliceLinks() []link {
	links := []link{
		{"/dev/fd", "/proc/self/fd"},
		{"/dev/stdin", "/proc/self/fd/0"},
		{"/dev/stdout", "/proc/self/fd/1"},
		{"/dev/stderr", "/proc/self/fd/2"},
		{"/dev/ptmx", "pts/ptmx"},
	}
	names := []string{"lo"}
	if b.spec.Netns != nil {
		names = append(names, netpol.SliceDevice)
	} else if b.spec.Host.NodeNetwork {
		nics, _ := filepath.Glob("/sys/class/net/*/device") // Glob fails only on a malformed pattern
		for _, nic := range nics {
			names = append(names, path.Base(path.Dir(nic)))
		}
	}
	for _, name := range names {
		b.mkdirAll("/sys/devices/virtual/net/" + name)
		links = append(links, link{"/sys/class/net/" + name, "../../devices/virtual/net/" + name})
	}
	return links
}

func (b *builder) dirMount(m Mount) pendingMount {
	tree := num(m.FD)
	if m.FD == 0 {
		tree = b.bind(m.Path, unix.AT_RECURSIVE)
	}
	attr := &unix.MountAttr{Attr_set: noSuidNoDev}
	if m.ReadOnly {
		attr.Attr_set |= unix.MOUNT_ATTR_RDONLY
	}
	b.add("set mount flags of "+m.Path, unix.SYS_MOUNT_SETATTR, tree, b.cString(""), num(unix.AT_EMPTY_PATH|unix.AT_RECURSIVE), b.pointer(unsafe.Pointer(attr)), num(unsafe.Sizeof(*attr)))
	return pendingMount{tree: tree, path: m.Path}
}

// attachAll attaches mounts inside the new root and closes their descriptors. A file mount covers a symbolic link
// instead of following it.
func (b *builder) attachAll(mounts ...pendingMount) {
	for _, m := range mounts {
		flags := unix.MOVE_MOUNT_F_EMPTY_PATH
		if m.isFile {
			b.mkdirAll(path.Dir(m.path))
			b.add("create "+m.path, unix.SYS_MKNODAT, num(unix.AT_FDCWD), b.cString(m.path), num(unix.S_IFREG|0o444), num(0))
			b.allowErrno(unix.EEXIST)
		} else {
			b.mkdirAll(m.path)
			flags |= unix.MOVE_MOUNT_T_SYMLINKS
		}
		b.add("mount "+m.path, unix.SYS_MOVE_MOUNT, m.tree, b.cString(""), num(unix.AT_FDCWD), b.cString(m.path), num(flags))
		if m.tree.resultRef == 0 { // a descriptor passed by the caller; all others are close-on-exec
			b.add("close", unix.SYS_CLOSE, m.tree)
		}
	}
}

func (b *builder) mkdirAll(dir string) {
	if dir != "/" {
		b.mkdirAll(path.Dir(dir))
		b.add("create "+dir, unix.SYS_MKDIRAT, num(unix.AT_FDCWD), b.cString(dir), num(0o755))
		b.allowErrno(unix.EEXIST)
	}
}

// maxOriginalBytes is the maximum number of bytes that are copied from the original file when a File is extended.
const maxOriginalBytes = 64 << 20

// extendFiles covers each of Host.Files with a read-only copy that includes the added text.
func (b *builder) extendFiles() {
	const dir, hosts = "/dev/.files", "/etc/hosts"
	b.attachAll(pendingMount{tree: b.newFS("tmpfs", "mode=0755"), path: dir})
	defaults := []File{
		{Path: hosts, Before: b.spec.Host.Hosts},
		{Path: "/etc/profile", After: "\nPATH=" + BundleDir + "/bin:$PATH\n"}, // /etc/profile resets PATH in login shells
	}
	for i, f := range append(defaults, b.spec.Host.Files...) {
		if _, err := os.Lstat(b.spec.Host.System + f.Path); err != nil && b.spec.Host.Root == 0 {
			continue
		}
		what, name := "extend "+f.Path, fmt.Sprint(dir, "/", i)
		out := b.add(what, unix.SYS_OPENAT, num(unix.AT_FDCWD), b.cString(name), num(unix.O_CREAT|unix.O_WRONLY|unix.O_CLOEXEC), num(0o444))
		write := func(text string) {
			b.add(what, unix.SYS_WRITE, out, b.cString(text), num(len(text)))
			b.requireResult(len(text))
		}
		write(f.Before)
		// Leave out the host's own /etc/hosts entries. They would add addresses that a job cannot use, such as
		// Debian's 127.0.1.1 for the node's name.
		if f.Path != hosts || f.Before == "" {
			in := b.add(what, unix.SYS_OPENAT, num(unix.AT_FDCWD), b.cString(f.Path), num(unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC))
			b.allowErrno(unix.ENOENT)
			b.add(what, unix.SYS_SENDFILE, out, in, num(0), num(maxOriginalBytes))
			b.allowErrno(unix.EBADF) // the original does not exist
		}
		write(f.After)
		b.add(what, unix.SYS_CLOSE, out)
		tree := b.bind(name, 0)
		b.setAttr(what, tree, noSuidNoDev|unix.MOUNT_ATTR_RDONLY)
		b.attachAll(pendingMount{tree, f.Path, true})
	}
	b.add("unmount "+dir, unix.SYS_UMOUNT2, b.cString(dir), num(unix.MNT_DETACH))
	b.add("remove "+dir, unix.SYS_UNLINKAT, num(unix.AT_FDCWD), b.cString(dir), num(unix.AT_REMOVEDIR))
}
