package image

import (
	"cmp"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/u-root/mkuimage/cpio"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
)

// Tree is the content of an initramfs: files, directories, links and devices, each with an explicit mode. The owner
// and group are always root, and timestamps are always the Unix epoch. Missing parent directories are added with
// mode 0755. The zero value is an empty tree that is ready to use. A Tree is not safe for concurrent use.
type Tree struct {
	records map[string]cpio.Record
}

func (t *Tree) add(name string, r cpio.Record) error {
	clean := cpio.Normalize(name)
	if clean == "." || clean == ".." || strings.HasPrefix(clean, "../") {
		return errs.E(errs.Invalid, "add to initramfs", "the path escapes the archive").WithField(name)
	}
	if _, ok := t.records[clean]; ok {
		return errs.E(errs.Exists, "add to initramfs", "the path already exists").WithField(name)
	}
	mapsx.Init(&t.records)
	r.Name = clean
	t.records[clean] = r
	return nil
}

// File adds a regular file. perm holds the low twelve bits of its mode.
func (t *Tree) File(name string, perm uint32, content []byte) error {
	return t.add(name, cpio.StaticRecord(content, cpio.Info{Mode: cpio.S_IFREG | uint64(perm&0o7777)}))
}

// Dir adds a directory.
func (t *Tree) Dir(name string, perm uint32) error {
	return t.add(name, cpio.Directory(name, uint64(perm&0o7777)))
}

// Symlink adds a symbolic link at name that points to target.
func (t *Tree) Symlink(name, target string) error {
	return t.add(name, cpio.Symlink(name, target))
}

// CharDevice adds a character device.
func (t *Tree) CharDevice(name string, perm, major, minor uint32) error {
	return t.add(name, cpio.CharDev(name, uint64(perm&0o7777), uint64(major), uint64(minor)))
}

// sorted returns all records, parents first. The first record is the root directory, because the kernel would
// otherwise keep its default mode for /.
func (t *Tree) sorted() ([]cpio.Record, error) {
	all := map[string]cpio.Record{".": cpio.Directory(".", 0o755)}
	for name, r := range t.records {
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			if parent, ok := t.records[dir]; ok {
				if parent.Mode&cpio.S_IFMT != cpio.S_IFDIR {
					return nil, errs.E(errs.Invalid, "write initramfs", "%s is inside %s, which is not a directory", name, dir)
				}
			} else {
				all[dir] = cpio.Directory(dir, 0o755)
			}
		}
		all[name] = r
	}
	list := make([]cpio.Record, 0, len(all))
	for _, r := range all {
		list = append(list, r)
	}
	// A parent is a strict prefix of its children, so it sorts first in byte order.
	slices.SortFunc(list, func(a, b cpio.Record) int { return cmp.Compare(a.Name, b.Name) })
	if list[0].Name != "." {
		i := slices.IndexFunc(list, func(r cpio.Record) bool { return r.Name == "." })
		root := list[i]
		list = slices.Insert(slices.Delete(list, i, i+1), 0, root)
	}
	return list, nil
}

// WriteTo writes the tree as a single newc archive, including the trailer. The output is padded to a multiple of
// four bytes, so that another archive may follow. The kernel unpacks concatenated archives in order, and later files
// replace earlier ones.
func (t *Tree) WriteTo(w io.Writer) (int64, error) {
	records, err := t.sorted()
	if err != nil {
		return 0, err
	}
	out := &countingWriter{w: w}
	archive := cpio.Newc.Writer(out)
	for _, r := range append(records, cpio.TrailerRecord) {
		// Use a link count of 1 and no inode numbers. The kernel only uses them to detect hard links, and the tree
		// has none.
		r.NLink = 1
		if err := archive.WriteRecord(r); err != nil {
			return out.n, fmt.Errorf("write initramfs: %s: %w", r.Name, err)
		}
	}
	return out.n, nil
}

// List returns one line per entry with its mode, owner, size and name, for comparison in tests.
func (t *Tree) List() ([]string, error) {
	records, err := t.sorted()
	if err != nil {
		return nil, err
	}
	var lines []string
	for _, r := range records {
		lines = append(lines, fmt.Sprintf("%06o %d:%d %d %s", r.Mode, r.UID, r.GID, r.FileSize, r.Name))
	}
	return lines, nil
}

type countingWriter struct {
	w io.Writer
	n int64
}

func (c *countingWriter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.n += int64(n)
	return n, err
}
