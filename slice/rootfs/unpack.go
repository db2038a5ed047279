package rootfs

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/klauspost/compress/zstd"
)

// In a layer of an image, these names remove what lower layers have (image-spec, layer.md).
const (
	whiteout = ".wh."
	opaque   = ".wh..wh..opq"
)

const (
	maxLinks      = 40 // in one path, as in Linux
	maxZstdWindow = 128 << 20
)

type unpacker struct {
	to    *os.Root
	room  func(bytes int64) error
	layer map[string]bool // what the current layer of an image has written; nil outside images

	named, resolved string // the last folder of resolve, which most entries share with the one before
}

// replaced reports whether a path is in a folder that each job gets from its node.
func replaced(name string) bool {
	top, _, _ := strings.Cut(name, "/")
	return slices.Contains([]string{"bundle", "dev", "proc", "sys", "tmp"}, top)
}

// archive unpacks a tar stream, which may be compressed with gzip or zstd.
func (u *unpacker) archive(r io.Reader) error {
	buffered := bufio.NewReaderSize(r, 1<<20)
	magic, err := buffered.Peek(4)
	if err != nil && err != io.EOF {
		return err
	}
	switch r = buffered; {
	case bytes.HasPrefix(magic, []byte{0x1f, 0x8b}):
		if r, err = gzip.NewReader(r); err != nil {
			return err
		}
	case bytes.Equal(magic, []byte{0x28, 0xb5, 0x2f, 0xfd}):
		z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxZstdWindow))
		if err != nil {
			return err
		}
		defer z.Close()
		r = z
	}
	for entries := tar.NewReader(r); ; {
		h, err := entries.Next()
		if err == io.EOF {
			_, err = io.Copy(io.Discard, r) // the checksum of the compression comes last
			return err
		}
		if err != nil {
			return fmt.Errorf("it is not a complete tar file, plain or compressed with gzip or zstd: %w", err)
		}
		if err := u.entry(h, entries); err != nil {
			return fmt.Errorf("%.200q: %w", h.Name, err)
		}
	}
}

func (u *unpacker) folder(folder fs.FS) error {
	return walk(folder, func(name string, info fs.FileInfo) (err error) {
		h := &tar.Header{Name: name, Mode: int64(info.Mode().Perm()), ModTime: info.ModTime()}
		var content fs.File
		switch info.Mode().Type() {
		case fs.ModeDir:
			h.Typeflag = tar.TypeDir
		case fs.ModeSymlink:
			h.Typeflag = tar.TypeSymlink
			if h.Linkname, err = fs.ReadLink(folder, name); err != nil {
				return err
			}
		case 0:
			h.Typeflag, h.Size = tar.TypeReg, info.Size()
			// A system's folder has files such as /etc/shadow, which the user could not read there either.
			if content, err = folder.Open(name); errors.Is(err, fs.ErrPermission) {
				return nil
			} else if err != nil {
				return err
			}
			defer content.Close()
		}
		return u.entry(h, content)
	})
}

func (u *unpacker) entry(h *tar.Header, content io.Reader) error {
	if err := u.room(h.Size); err != nil {
		return err
	}
	name, err := u.resolve(h.Name)
	if err != nil || name == "." || replaced(name) {
		return err
	}
	dir, base := path.Dir(name), path.Base(name)
	if hidden, ok := strings.CutPrefix(base, whiteout); ok && u.layer != nil {
		u.named = ""
		if base == opaque {
			return u.removeLower(dir)
		}
		return u.removeLower(path.Join(dir, hidden))
	}
	if !slices.Contains([]byte{tar.TypeDir, tar.TypeReg, tar.TypeGNUSparse, tar.TypeSymlink, tar.TypeLink}, h.Typeflag) {
		return nil
	}
	for p := name; u.layer != nil && !u.layer[p]; p = path.Dir(p) {
		u.layer[p] = true
	}
	switch old, err := u.to.Lstat(name); {
	case err != nil:
		if err := u.makeParents(dir); err != nil {
			return err
		}
	case old.IsDir() && h.Typeflag == tar.TypeDir: // The last entry's mode holds, as for files.
		return u.to.Chmod(name, modeOf(h))
	default:
		u.named = ""
		if err := u.to.RemoveAll(name); err != nil {
			return err
		}
	}
	return u.create(name, h, content)
}

// modeOf lets the caller read a file and fill a folder, and nobody else write. It is set by chmod, so the umask plays no part.
func modeOf(h *tar.Header) fs.FileMode {
	mode := fs.FileMode(h.Mode).Perm() &^ 0o022
	if h.Typeflag == tar.TypeDir {
		return mode | 0o700
	}
	return mode | 0o400
}

// makeParents makes a folder and those above it, as far as the archive has no entries for them.
func (u *unpacker) makeParents(dir string) error {
	if _, err := u.to.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := u.makeParents(path.Dir(dir)); err != nil {
		return err
	}
	return u.create(dir, &tar.Header{Typeflag: tar.TypeDir, Mode: 0o755}, nil)
}

func (u *unpacker) create(name string, h *tar.Header, content io.Reader) error {
	switch h.Typeflag {
	case tar.TypeDir:
		if err := u.to.Mkdir(name, 0o700); err != nil {
			return err
		}
		return u.to.Chmod(name, modeOf(h))
	case tar.TypeSymlink:
		return u.to.Symlink(h.Linkname, name)
	case tar.TypeLink:
		target, err := u.resolve(h.Linkname)
		if err != nil {
			return err
		}
		return u.to.Link(target, name)
	}
	f, err := u.to.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.CopyN(f, content, h.Size)
	// Python compares the times of sources with those in its compiled files.
	return errors.Join(err, f.Chmod(modeOf(h)), f.Close(), u.to.Chtimes(name, h.ModTime, h.ModTime))
}

// resolve returns the path of an entry with the links among its folders followed as the job would follow them: / and
// .. stay inside the root.
func (u *unpacker) resolve(name string) (string, error) {
	dir, base := path.Split(path.Clean("/" + name))
	if dir != u.named {
		at, todo := "/", strings.Split(dir, "/")
		for links := 0; len(todo) > 0; {
			next := path.Join(at, todo[0])
			todo = todo[1:]
			target, err := u.to.Readlink("." + next)
			if err != nil { // no link; creating the entry reports any other fault
				at = next
				continue
			}
			if links++; links > maxLinks {
				return "", errors.New("its path has a loop of symbolic links")
			}
			if path.IsAbs(target) {
				at = "/"
			}
			todo = append(strings.Split(target, "/"), todo...)
		}
		u.named, u.resolved = dir, at
	}
	return path.Join(".", u.resolved, base), nil
}

// removeLower removes what lower layers have at and below a path.
func (u *unpacker) removeLower(name string) error {
	if !u.layer[name] && name != "." {
		return u.to.RemoveAll(name)
	}
	if info, err := u.to.Lstat(name); err != nil || !info.IsDir() {
		return err
	}
	entries, err := fs.ReadDir(u.to.FS(), name)
	for _, e := range entries {
		err = errors.Join(err, u.removeLower(path.Join(name, e.Name())))
	}
	return err
}
