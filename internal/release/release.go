// Package release packs what a node runs into one file, as it reaches a node that is upgraded: the programs
// of a host, or the image of an appliance.
//
// It promises that Unpack writes a file only under the names that its caller gives, and returns nil only when
// all of them are there, whole. It replaces nothing: what it writes is beside what runs.
package release

import (
	"archive/tar"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodedisk"
	"github.com/runink/runink/internal/uki"
)

// Owner stands for the cluster where a blob has the herd that it was uploaded for. No herd can have
// this name.
const Owner = "_release"

// maxFile bounds what unpacking writes of each file.
const maxFile = 512 << 20

// ImageNames are the files of an image, in an archive and in the folder where it was built.
func ImageNames() []string {
	return []string{nodedisk.SumsFile, nodedisk.ManifestFile, nodedisk.VmlinuzFile, nodedisk.InitramfsFile}
}

// SignedNames are those of a signed image.
func SignedNames() []string { return []string{uki.SignatureFile, uki.File} }

// Pack writes files to w, under these names. The same files give the same bytes.
func Pack(w io.Writer, names, files []string) error {
	const op = "pack release"
	// One goroutine: where blocks end must not depend on the machine.
	z, err := zstd.NewWriter(w, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest))
	if err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	t := tar.NewWriter(z)
	for i, file := range files {
		if err := add(t, names[i], file); err != nil {
			return errs.E(errs.Invalid, op, "%w", err)
		}
	}
	if err := errors.Join(t.Close(), z.Close()); err != nil {
		return errs.E(errs.Exhausted, op, "%w", err)
	}
	return nil
}

func add(t *tar.Writer, name, file string) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	fi, err := f.Stat()
	if err != nil {
		return err
	}
	if err := t.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: fi.Size(), Typeflag: tar.TypeReg}); err != nil {
		return err
	}
	_, err = io.Copy(t, f)
	return err
}

// Unpack reads an archive of Pack that begins with these names, and makes their files. It also makes a file for each
// further entry whose name is a key of optional, and returns the names of those. The files may exist, and are on the disk
// when it returns no error.
func Unpack(r io.Reader, names, files []string, optional map[string]string) (found []string, err error) {
	const op = "unpack release"
	z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, errs.E(errs.Corrupt, op, "%w", err)
	}
	defer z.Close()
	t := tar.NewReader(z)
	for i := 0; ; i++ {
		h, err := t.Next()
		var name, file string
		switch {
		case i < len(names):
			name, file = names[i], files[i]
		case err == io.EOF:
			return found, nil
		case err != nil:
			name = "the end of the archive"
		case optional[h.Name] == "" || slices.Contains(found, h.Name):
			continue
		default:
			name, file, found = h.Name, optional[h.Name], append(found, h.Name)
		}
		if err != nil {
			return nil, errs.E(errs.Corrupt, op, "%s: %w", name, err)
		}
		if h.Name != name || h.Typeflag != tar.TypeReg || h.Size > maxFile {
			return nil, errs.E(errs.Corrupt, op, "%q of %d bytes stands where %s belongs", h.Name, h.Size, name)
		}
		if err := write(file, t, h.Size); err != nil {
			return nil, errs.E(errs.Exhausted, op, "%w", err)
		}
	}
}

func write(file string, r io.Reader, size int64) error {
	if err := os.Remove(file); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	f, err := os.OpenFile(filepath.Clean(file), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o755)
	if err != nil {
		return err
	}
	_, err = io.CopyN(f, r, size)
	return errors.Join(err, f.Chmod(0o755), f.Sync(), f.Close())
}
