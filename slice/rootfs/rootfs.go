// Package rootfs reads the root file system of a job from a folder, a tar file or an OCI image, and unpacks it.
//
// It opens files only on the calling goroutine, so a caller can give its thread a user's rights. It writes nothing outside
// the target folder, and makes only folders, regular files and links, which all belong to the caller.
//
// It reads OCI layouts itself, because the libraries for images bring clients of registries, which no node uses.
package rootfs

import (
	"archive/tar"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"syscall"
)

// Source is a root file system that has not been unpacked.
type Source struct {
	// Digest changes when the content does. It is that of an image's manifest. Of a folder or a tar file it is a hash of
	// names, sizes and times, so that a start need not read them whole.
	Digest string
	Env    []string // an image's variables, as NAME=VALUE

	file   *os.File
	unpack func(*unpacker) error
}

// Open finds out what a path holds. The caller closes the source.
func Open(name string) (*Source, error) {
	f, err := os.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a named pipe must not block
	if err != nil {
		return nil, err
	}
	s := &Source{file: f}
	info, err := f.Stat()
	switch {
	case err != nil:
	case info.IsDir():
		err = s.readFolder(os.DirFS(name))
	case info.Mode().IsRegular():
		err = s.readArchive(info)
	default:
		err = errors.New("it is neither a folder nor a file")
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", name, err), f.Close())
	}
	return s, nil
}

// Close releases the source's file.
func (s *Source) Close() error { return s.file.Close() }

// Unpack fills an empty folder. It calls room with the size of each entry before it writes that, and stops at an error.
func (s *Source) Unpack(to *os.Root, room func(bytes int64) error) error {
	if err := s.unpack(&unpacker{to: to, room: room}); err != nil {
		return fmt.Errorf("%s: %w", s.file.Name(), err)
	}
	if _, err := to.Lstat("manifest.json"); err == nil {
		if _, err := to.Lstat("bin"); err != nil {
			return fmt.Errorf("%s is a compressed image archive or one in Docker's old format; convert it with `skopeo copy docker-archive:FILE oci-archive:NEW`", s.file.Name())
		}
	}
	return nil
}

const layoutFile = "oci-layout"

// IsLayout reports whether a folder is an OCI image layout.
func IsLayout(folder string) bool {
	_, err := os.Stat(path.Join(folder, layoutFile))
	return err == nil
}

func (s *Source) readFolder(folder fs.FS) error {
	if _, err := fs.Stat(folder, layoutFile); err == nil {
		return s.readImage(func(name string) (io.ReadCloser, error) { return openRegular(folder, name) })
	}
	sum := sha256.New()
	err := walk(folder, func(name string, info fs.FileInfo) error {
		describe(sum, name, info)
		return nil
	})
	s.Digest = fmt.Sprintf("folder-%x", sum.Sum(nil))
	s.unpack = func(u *unpacker) error { return u.folder(folder) }
	return err
}

func openRegular(folder fs.FS, name string) (fs.File, error) {
	if info, err := fs.Stat(folder, name); err != nil {
		return nil, err
	} else if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", name)
	}
	return folder.Open(name)
}

func walk(folder fs.FS, visit func(string, fs.FileInfo) error) error {
	return fs.WalkDir(folder, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if replaced(name) && d.IsDir() {
			return fs.SkipDir
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		return visit(name, info)
	})
}

// describe writes what differs after any change of a file. No user can set the time of the last change of status.
func describe(w io.Writer, name string, info fs.FileInfo) {
	st := info.Sys().(*syscall.Stat_t)
	fmt.Fprintf(w, "%q %d %d %d %v %v\n", name, st.Ino, st.Mode, st.Size, st.Mtim, st.Ctim)
}

func (s *Source) readArchive(info fs.FileInfo) error {
	if members, ok := imageMembers(io.NewSectionReader(s.file, 0, info.Size())); ok {
		return s.readImage(func(name string) (io.ReadCloser, error) {
			m, ok := members[name]
			if !ok {
				return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
			}
			return io.NopCloser(io.NewSectionReader(s.file, m.offset, m.size)), nil
		})
	}
	sum := sha256.New()
	describe(sum, s.file.Name(), info)
	s.Digest = fmt.Sprintf("tar-%x", sum.Sum(nil))
	s.unpack = func(u *unpacker) error { return u.archive(s.file) }
	return nil
}

type member struct{ offset, size int64 }

// imageMembers lists an uncompressed tar file if it holds an OCI layout. It gives up at the first sign of a system's folders.
func imageMembers(file *io.SectionReader) (members map[string]member, ok bool) {
	const most = 10_000
	members = map[string]member{}
	for r := tar.NewReader(file); len(members) < most; {
		h, err := r.Next()
		if err != nil {
			break // unpacking reports a damaged file
		}
		name := path.Clean(h.Name)
		offset, err := file.Seek(0, io.SeekCurrent)
		if err != nil || name == "bin" || name == "etc" || name == "usr" {
			return nil, false
		}
		members[name] = member{offset, h.Size}
	}
	_, ok = members[layoutFile]
	return members, ok
}
