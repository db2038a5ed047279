package sandbox

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/slicesx"
)

// Host lets a slice run as a user of the host. The slice sees the host's system directories read-only, plus some of
// the user's directories. Only the user's IDs are mapped into the namespace, so all other files appear to be owned
// by the user "nobody".
type Host struct {
	Name   string   `json:"name"` // the host name that the slice sees
	UID    uint32   `json:"uid"`
	GID    uint32   `json:"gid"`
	Groups []uint32 `json:"groups,omitempty"`
	// Own runs the slice as the keeper's own user: UID and GID are mapped to the keeper's user and group, with no
	// supplementary groups. It is meant for development machines.
	Own bool `json:"own,omitempty"`
	// System is an optional path to a root file system. The slice sees its system directories instead of the host's.
	System string `json:"system,omitempty"`
	// Root is the descriptor of a detached mount that replaces the host's system directories, or 0 for none.
	Root int `json:"root,omitempty"`
	// Mounts appear in the slice at their host paths. A directory must be listed before its subdirectories.
	Mounts []Mount `json:"mounts,omitempty"`
	// Devices are host device files, which appear in the slice at their host paths.
	Devices []string `json:"devices,omitempty"`
	// Libraries are host files that appear read-only in LibraryDir.
	Libraries []string `json:"libraries,omitempty"`
	Files     []File   `json:"files,omitempty"`
	// NodeNetwork runs the slice in the node's network namespace.
	NodeNetwork bool `json:"node_network,omitempty"`
	// Compatible lets the host's later mounts below Mounts and the system directories appear in the slice, and shows
	// the parts of /sys that the libraries of storage and fabric drivers read. A later mount keeps its own flags.
	Compatible bool `json:"compatible,omitempty"`
	// Sockets are single Unix sockets of the host, which appear in the slice at their host paths.
	Sockets []string `json:"sockets,omitempty"`
	// Hosts, if not empty, replaces the contents of /etc/hosts.
	Hosts string `json:"hosts,omitempty"`
}

// LibraryDir holds Host.Libraries.
const LibraryDir = "/dev/host-libraries"

// Mount is a host directory, including everything that is mounted below it.
type Mount struct {
	Path     string `json:"path"`
	ReadOnly bool   `json:"read_only,omitempty"`
	// FD is the descriptor of a detached mount to use instead of the host's directory, or 0 for none. It must be one
	// of Spec.Files, numbered as inside the slice. The descriptor is closed before the program starts.
	FD int `json:"fd,omitempty"`
}

// File is a system file that the slice sees with text prepended or appended. If the host does not have the file, the
// slice does not get it either, unless Host.Root is set.
type File struct {
	Path   string `json:"path"`
	Before string `json:"before,omitempty"`
	After  string `json:"after,omitempty"`
}

// Validate rejects root's uid and gid, paths that are not clean and absolute, and descriptors outside the range
// [first, end).
func (h *Host) Validate(first, end int) error {
	if h.UID == 0 || slices.Contains(h.gids(), 0) {
		return errors.New("a slice cannot run with root's user or group")
	}
	paths, fds := slices.Concat(h.Devices, h.Libraries, h.Sockets), []int{h.Root}
	for _, m := range h.Mounts {
		paths, fds = append(paths, m.Path), append(fds, m.FD)
	}
	for _, f := range h.Files {
		paths = append(paths, f.Path)
	}
	if h.System != "" {
		paths = append(paths, h.System)
	}
	for _, fd := range fds {
		if fd != 0 && (fd < first || fd >= end) {
			return fmt.Errorf("descriptor %d was not passed", fd)
		}
	}
	return checkPaths(paths)
}

func checkPaths(paths []string) error {
	for _, p := range paths {
		if !path.IsAbs(p) || path.Clean(p) != p || p == "/" || strings.ContainsRune(p, 0) {
			return fmt.Errorf("%q is not a clean absolute path below /", p)
		}
	}
	return nil
}

func (s *Spec) ownsNetwork() bool { return s.Netns == nil && (s.Host == nil || !s.Host.NodeNetwork) }

func (h *Host) gids() []uint32 {
	return slicesx.Distinct(append([]uint32{h.GID}, h.Groups...))
}

// hostMap returns an ID map in which the given IDs are the same inside and outside. It also maps the namespace's
// root, which is used only for setup.
func hostMap(root int, ids ...uint32) string {
	text := fmt.Appendf(nil, "0 %d 1\n", root)
	for _, id := range ids {
		text = fmt.Appendf(text, "%d %d 1\n", id, id)
	}
	return string(text)
}

func (b *builder) setHostGroups() {
	gids := b.spec.Host.gids()
	b.add("set groups", unix.SYS_SETGROUPS, num(len(gids)), b.pointer(unsafe.Pointer(&gids[0])))
}
