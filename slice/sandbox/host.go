package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Host lets a slice run as a user of the host, with the host's system folders read only and some folders of the user's.
// Only the user's ids are mapped into the namespace, so the files of everybody else appear as nobody's.
type Host struct {
	Name   string   `json:"name"` // the host name that the slice sees
	UID    uint32   `json:"uid"`
	GID    uint32   `json:"gid"`
	Groups []uint32 `json:"groups,omitempty"`
	// Mounts appear at their own paths. A folder must come before the folders inside it.
	Mounts []Mount `json:"mounts,omitempty"`
	// Hosts replaces the content of /etc/hosts, unless it is empty.
	Hosts string `json:"hosts,omitempty"`
}

// Mount is a folder of the host, with everything that is mounted below it.
type Mount struct {
	Path     string `json:"path"`
	ReadOnly bool   `json:"read_only,omitempty"`
}

// Validate refuses root, and paths that are not plain.
func (h *Host) Validate() error {
	if h.UID == 0 || slices.Contains(h.gids(), 0) {
		return errors.New("a slice cannot have root's user or group")
	}
	for _, m := range h.Mounts {
		if !path.IsAbs(m.Path) || path.Clean(m.Path) != m.Path || m.Path == "/" {
			return fmt.Errorf("%q is not the absolute path of a folder below /", m.Path)
		}
	}
	return nil
}

func (h *Host) gids() []uint32 {
	return slices.Compact(slices.Sorted(slices.Values(append([]uint32{h.GID}, h.Groups...))))
}

// hostMap is an id map with root, who only does the set-up, and ids that are the same inside and outside.
func hostMap(root int, ids ...uint32) string {
	text := fmt.Appendf(nil, "0 %d 1\n", root)
	for _, id := range ids {
		text = fmt.Appendf(text, "%d %d 1\n", id, id)
	}
	return string(text)
}

// systemFolders hold a distribution's programs and settings, and the topology of the processors.
func systemFolders() []string {
	return []string{"/bin", "/etc", "/lib", "/lib32", "/lib64", "/opt", "/sbin", "/usr", "/sys/devices/system"}
}

// hostFolders adds the host's folders to a root that is attached and not yet entered.
func (b *builder) hostFolders(root value) {
	link := func(name, target string) {
		b.do("make "+name, unix.SYS_SYMLINKAT, b.text(target), root, b.text(name[1:]))
	}
	for fd, name := range []string{"/dev/stdin", "/dev/stdout", "/dev/stderr"} {
		link(name, fmt.Sprint("/proc/self/fd/", fd))
	}
	for _, dir := range []string{"/dev/shm", "/var/tmp"} {
		b.attachAt(root, b.newTmp(), dir)
	}
	var mounts []Mount
	for _, dir := range systemFolders() {
		if target, err := os.Readlink(dir); err == nil {
			link(dir, target)
		} else if !errors.Is(err, fs.ErrNotExist) {
			mounts = append(mounts, Mount{dir, true})
		}
	}
	for _, m := range append(mounts, b.s.Host.Mounts...) {
		attr := &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV}
		if m.ReadOnly {
			attr.Attr_set |= unix.MOUNT_ATTR_RDONLY
		}
		tree := b.bind(m.Path, unix.AT_RECURSIVE)
		b.do("flags of "+m.Path, unix.SYS_MOUNT_SETATTR, tree, b.text(""), num(unix.AT_EMPTY_PATH|unix.AT_RECURSIVE), b.pointer(unsafe.Pointer(attr)), num(unsafe.Sizeof(*attr)))
		b.attachAt(root, tree, m.Path)
	}
	b.loginPath(root)
	b.terminals(root)
	b.hostNetwork(root)
}

// loginPath keeps the bundle's commands on the PATH of login shells, whose /etc/profile replaces the PATH.
func (b *builder) loginPath(root value) {
	const profile = "/etc/profile"
	if info, err := os.Lstat(profile); err != nil || !info.Mode().IsRegular() {
		return
	}
	b.do("make /.host-profile", unix.SYS_MKNODAT, root, b.text(".host-profile"), num(unix.S_IFREG|0o444), num(0))
	original := b.bind(profile, 0)
	b.setAttr("flags of "+profile, original, unix.MOUNT_ATTR_RDONLY)
	b.attach(profile, original, root, ".host-profile")

	b.replaceFile(root, profile, ". /.host-profile\nPATH="+BundleDir+"/bin:$PATH\n")
}

// replaceFile mounts a read-only file with a text over a regular file of the new root.
func (b *builder) replaceFile(root value, file, text string) {
	name := ".job-" + path.Base(file)
	fd := b.do("make /"+name, unix.SYS_OPENAT, root, b.text(name), num(unix.O_CREAT|unix.O_WRONLY|unix.O_CLOEXEC), num(0o444))
	b.do("write /"+name, unix.SYS_WRITE, fd, b.bytes([]byte(text)), num(len(text)))
	b.exactly(len(text))
	b.do("close", unix.SYS_CLOSE, fd)
	b.attach(file, b.do("bind /"+name, unix.SYS_OPEN_TREE, root, b.text(name), num(unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)), root, file[1:])
}

// attachAt puts a detached mount at an absolute path of the new root, and makes the folders that lead there.
func (b *builder) attachAt(root, tree value, at string) {
	dir := ""
	for part := range strings.SplitSeq(at[1:], "/") {
		dir = path.Join(dir, part)
		b.mkdir(root, dir)
		b.may(unix.EEXIST)
	}
	b.attach(at, tree, root, dir)
}

func (b *builder) hostGroups() {
	gids := b.s.Host.gids()
	b.do("set groups", unix.SYS_SETGROUPS, num(len(gids)), b.pointer(unsafe.Pointer(&gids[0])))
}
