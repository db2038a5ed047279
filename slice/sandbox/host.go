package sandbox

import (
	"errors"
	"fmt"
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
	// Own makes UID and GID stand for the keeper's own user and group, without other groups. It is for a developer's machine.
	Own bool `json:"own,omitempty"`
	// System is a folder whose system folders take the place of the host's; empty: none.
	System string `json:"system,omitempty"`
	// Root is the descriptor of a detached mount that replaces the host's system folders; 0: none.
	Root int `json:"root,omitempty"`
	// Mounts appear at their own paths. A folder must come before the folders inside it.
	Mounts []Mount `json:"mounts,omitempty"`
	// Devices are device files of the host, which appear at their own paths.
	Devices []string `json:"devices,omitempty"`
	// Libraries are files of the host, which appear read-only in LibraryDir.
	Libraries []string `json:"libraries,omitempty"`
	Files     []File   `json:"files,omitempty"`
	// NodeNetwork gives the slice the network namespace of the node.
	NodeNetwork bool `json:"node_network,omitempty"`
	// Hosts replaces the content of /etc/hosts, unless it is empty.
	Hosts string `json:"hosts,omitempty"`
}

// LibraryDir holds Host.Libraries.
const LibraryDir = "/dev/host-libraries"

// Mount is a folder of the host, with everything that is mounted below it.
type Mount struct {
	Path     string `json:"path"`
	ReadOnly bool   `json:"read_only,omitempty"`
	// FD is the descriptor of a detached mount that takes the place of the host's folder; 0: none. Descriptors have
	// the numbers of Spec.Files, and are closed before the program starts.
	FD int `json:"fd,omitempty"`
}

// File is a file of the system that the slice sees with text added. A file that the host lacks stays absent, unless
// the slice has a Root.
type File struct {
	Path   string `json:"path"`
	Before string `json:"before,omitempty"`
	After  string `json:"after,omitempty"`
}

// Validate refuses root, paths that are not plain, and descriptors outside the range from first up to before end.
func (h *Host) Validate(first, end int) error {
	if h.UID == 0 || slices.Contains(h.gids(), 0) {
		return errors.New("a slice cannot have root's user or group")
	}
	paths, fds := slices.Concat(h.Devices, h.Libraries), []int{h.Root}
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
	return plainPaths(paths)
}

func plainPaths(paths []string) error {
	for _, p := range paths {
		if !path.IsAbs(p) || path.Clean(p) != p || p == "/" || strings.ContainsRune(p, 0) {
			return fmt.Errorf("%q is not an absolute path below /", p)
		}
	}
	return nil
}

func (s *Spec) ownsNetwork() bool { return s.Netns == nil && (s.Host == nil || !s.Host.NodeNetwork) }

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

func (b *builder) hostGroups() {
	gids := b.s.Host.gids()
	b.do("set groups", unix.SYS_SETGROUPS, num(len(gids)), b.pointer(unsafe.Pointer(&gids[0])))
}
