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

	"github.com/runink/runink/internal/system"
	"github.com/runink/runink/netpol"
)

// RDMADir has the device files of RDMA.
const RDMADir = "/dev/infiniband"

// sysFolders returns the parts of /sys that a slice sees: the topology of the processors, and where the libraries of GPUs and RDMA look for cards.
func sysFolders(devices []string) []string {
	folders := []string{"/sys/devices/system"}
	if len(devices) > 0 {
		buses, _ := filepath.Glob("/sys/devices/pci*") // it fails only for a bad pattern
		folders = append(append(folders, buses...),
			"/sys/bus/pci", "/sys/class/drm", "/sys/class/kfd", "/sys/dev/char", "/sys/devices/virtual/kfd", "/sys/module")
	}
	if slices.ContainsFunc(devices, func(d string) bool { return path.Dir(d) == RDMADir }) {
		for _, class := range []string{"infiniband", "infiniband_verbs", "misc"} {
			folders = append(folders, "/sys/class/"+class, "/sys/devices/virtual/"+class)
		}
	}
	return folders
}

// placed is a detached mount and its path in the new root.
type placed struct {
	tree value
	at   string
	file bool
}

// hostFilesystems makes the root of a slice with a Host and moves into it.
//
// A user's root file system may have any links. So everything is taken from the host first, and put in place only when
// the host is out of sight. /proc comes last, because it leads to the keeper's memory until the program is executed.
func (b *builder) hostFilesystems() {
	h := b.s.Host
	folders, links := b.systemMounts()
	own := b.ownMounts()
	proc := b.newFS("proc")
	b.setAttr("flags of /proc", proc, safe|unix.MOUNT_ATTR_NOEXEC)
	root := num(h.Root)
	if h.Root == 0 {
		root = b.newFolders()
	}
	b.attach("the root", root, num(unix.AT_FDCWD), "/proc")
	b.enter(root)

	dev, sys := b.newFolders(), b.newFolders()
	b.place(placed{tree: dev, at: "/dev"}, placed{tree: sys, at: "/sys"})
	b.place(folders...)
	if b.s.CgroupFD >= 0 { // Runtimes and MPI libraries read their processors and memory there. The slice sees only its own group.
		group := b.newFS("cgroup2")
		b.setAttr("flags of the cgroup", group, safe|unix.MOUNT_ATTR_NOEXEC|unix.MOUNT_ATTR_RDONLY)
		b.place(placed{tree: group, at: "/sys/fs/cgroup"})
	}
	for _, l := range append(links, b.ownLinks()...) {
		b.makeFolders(path.Dir(l.name))
		b.do("make "+l.name, unix.SYS_SYMLINKAT, b.text(l.target), num(unix.AT_FDCWD), b.text(l.name))
	}
	b.extendFiles()
	b.place(own...)
	b.place(placed{tree: proc, at: "/proc"})

	const fixed = safe | unix.MOUNT_ATTR_NOEXEC | unix.MOUNT_ATTR_RDONLY
	b.setAttr("make /dev read-only", dev, fixed)
	b.setAttr("make /sys read-only", sys, fixed)
	if h.Root == 0 {
		b.setAttr("make / read-only", root, fixed)
	}
	b.do("close", unix.SYS_CLOSE, root)
}

// newFolders makes a file system for mount points and links.
func (b *builder) newFolders() value {
	return b.newFS("tmpfs", "mode=0755", "size=64k", "nr_inodes=1024")
}

type link struct{ name, target string }

func (b *builder) systemMounts() (mounts []placed, links []link) {
	take := func(root string, folders []string) {
		for _, dir := range folders {
			if target, err := os.Readlink(root + dir); err == nil {
				links = append(links, link{dir, target})
			} else if !errors.Is(err, fs.ErrNotExist) {
				m := b.folder(Mount{Path: root + dir, ReadOnly: true})
				mounts = append(mounts, placed{tree: m.tree, at: dir})
			}
		}
	}
	if take("", sysFolders(b.s.Host.Devices)); b.s.Host.Root == 0 {
		take(b.s.Host.System, system.Folders())
	}
	return mounts, links
}

func (b *builder) ownMounts() []placed {
	var all []placed
	for _, dir := range []string{"/tmp", "/var/tmp", "/dev/shm"} {
		tmp := b.newTmp()
		b.setAttr("flags of "+dir, tmp, safe)
		all = append(all, placed{tree: tmp, at: dir})
	}
	// The pseudo-terminals are the slice's own. It cannot open those of the host.
	all = append(all, placed{tree: b.newFS("devpts", "ptmxmode=0666", "mode=0600", "max=128"), at: "/dev/pts"})
	for _, m := range b.s.Host.Mounts {
		all = append(all, b.folder(m))
	}
	files := []string{"/dev/tty"}
	for _, d := range devices {
		files = append(files, "/dev/"+d)
	}
	all = append(all, b.hostFiles(append(files, b.s.Host.Devices...), b.s.Host.Libraries)...)
	return append(all, placed{tree: b.bundle, at: BundleDir})
}

// hostFiles takes device files, which keep their paths, and libraries for LibraryDir.
func (b *builder) hostFiles(devices, libraries []string) (all []placed) {
	for _, d := range devices {
		all = append(all, placed{b.bind(d, 0), d, true})
	}
	for _, file := range libraries {
		tree := b.bind(file, 0)
		b.setAttr("flags of "+file, tree, safe|unix.MOUNT_ATTR_RDONLY)
		all = append(all, placed{tree, path.Join(LibraryDir, path.Base(file)), true})
	}
	return all
}

// ownLinks also lists the network interfaces. MPI libraries take their names from the links in /sys/class/net, and
// ask the kernel for the rest. A real sysfs would show all devices of the host.
func (b *builder) ownLinks() []link {
	links := []link{
		{"/dev/fd", "/proc/self/fd"},
		{"/dev/stdin", "/proc/self/fd/0"},
		{"/dev/stdout", "/proc/self/fd/1"},
		{"/dev/stderr", "/proc/self/fd/2"},
		{"/dev/ptmx", "pts/ptmx"},
	}
	names := []string{"lo"}
	if b.s.Netns != nil {
		names = append(names, netpol.SliceDevice)
	} else if b.s.Host.NodeNetwork {
		cards, _ := filepath.Glob("/sys/class/net/*/device") // it fails only for a bad pattern
		for _, card := range cards {
			names = append(names, path.Base(path.Dir(card)))
		}
	}
	for _, name := range names {
		b.makeFolders("/sys/devices/virtual/net/" + name)
		links = append(links, link{"/sys/class/net/" + name, "../../devices/virtual/net/" + name})
	}
	return links
}

func (b *builder) folder(m Mount) placed {
	tree := num(m.FD)
	if m.FD == 0 {
		tree = b.bind(m.Path, unix.AT_RECURSIVE)
	}
	attr := &unix.MountAttr{Attr_set: safe}
	if m.ReadOnly {
		attr.Attr_set |= unix.MOUNT_ATTR_RDONLY
	}
	b.do("flags of "+m.Path, unix.SYS_MOUNT_SETATTR, tree, b.text(""), num(unix.AT_EMPTY_PATH|unix.AT_RECURSIVE), b.pointer(unsafe.Pointer(attr)), num(unsafe.Sizeof(*attr)))
	return placed{tree: tree, at: m.Path}
}

// place attaches mounts inside the new root, and closes them. A mount of a file covers a link instead of following it.
func (b *builder) place(mounts ...placed) {
	for _, m := range mounts {
		flags := unix.MOVE_MOUNT_F_EMPTY_PATH
		if m.file {
			b.makeFolders(path.Dir(m.at))
			b.do("make "+m.at, unix.SYS_MKNODAT, num(unix.AT_FDCWD), b.text(m.at), num(unix.S_IFREG|0o444), num(0))
			b.may(unix.EEXIST)
		} else {
			b.makeFolders(m.at)
			flags |= unix.MOVE_MOUNT_T_SYMLINKS
		}
		b.do("mount "+m.at, unix.SYS_MOVE_MOUNT, m.tree, b.text(""), num(unix.AT_FDCWD), b.text(m.at), num(flags))
		if m.tree.from == 0 { // a passed descriptor; the others close when the program is executed
			b.do("close", unix.SYS_CLOSE, m.tree)
		}
	}
}

func (b *builder) makeFolders(dir string) {
	if dir != "/" {
		b.makeFolders(path.Dir(dir))
		b.do("make "+dir, unix.SYS_MKDIRAT, num(unix.AT_FDCWD), b.text(dir), num(0o755))
		b.may(unix.EEXIST)
	}
}

// maxOriginal bounds the part of a File that is copied.
const maxOriginal = 64 << 20

// extendFiles covers each of Host.Files with a read-only copy that has the added text.
func (b *builder) extendFiles() {
	const dir, hosts = "/dev/.files", "/etc/hosts"
	b.place(placed{tree: b.newFS("tmpfs", "mode=0755"), at: dir})
	always := []File{
		{Path: hosts, Before: b.s.Host.Hosts},
		{Path: "/etc/profile", After: "\nPATH=" + BundleDir + "/bin:$PATH\n"}, // it replaces the PATH of login shells
	}
	for i, f := range append(always, b.s.Host.Files...) {
		if _, err := os.Lstat(b.s.Host.System + f.Path); err != nil && b.s.Host.Root == 0 {
			continue
		}
		what, name := "extend "+f.Path, fmt.Sprint(dir, "/", i)
		out := b.do(what, unix.SYS_OPENAT, num(unix.AT_FDCWD), b.text(name), num(unix.O_CREAT|unix.O_WRONLY|unix.O_CLOEXEC), num(0o444))
		write := func(text string) {
			b.do(what, unix.SYS_WRITE, out, b.text(text), num(len(text)))
			b.exactly(len(text))
		}
		write(f.Before)
		// The host's own lines would add addresses that a job cannot use, such as Debian's 127.0.1.1 for the node's name.
		if f.Path != hosts || f.Before == "" {
			in := b.do(what, unix.SYS_OPENAT, num(unix.AT_FDCWD), b.text(f.Path), num(unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC))
			b.may(unix.ENOENT)
			b.do(what, unix.SYS_SENDFILE, out, in, num(0), num(maxOriginal))
			b.may(unix.EBADF) // there was no original
		}
		write(f.After)
		b.do(what, unix.SYS_CLOSE, out)
		tree := b.bind(name, 0)
		b.setAttr(what, tree, safe|unix.MOUNT_ATTR_RDONLY)
		b.place(placed{tree, f.Path, true})
	}
	b.do("unmount "+dir, unix.SYS_UMOUNT2, b.text(dir), num(unix.MNT_DETACH))
	b.do("remove "+dir, unix.SYS_UNLINKAT, num(unix.AT_FDCWD), b.text(dir), num(unix.AT_REMOVEDIR))
}
