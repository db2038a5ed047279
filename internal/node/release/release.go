// Package release packs a node's software into the single archive that is sent to the node for an upgrade. The
// archive holds either the binaries of a host or the image of an appliance.
//
// Unpack writes only to the paths that the caller specifies, and succeeds only if all required files were written
// completely. It does not replace the running release: the new files are written alongside it.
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
	"github.com/runink/runink/internal/node/nodedisk"
	"github.com/runink/runink/internal/trust/uki"
)

// Owner is used in place of a herd name as the owner of release blobs, which belong to the cluster. It is not a
// valid herd name.
const Owner = "_release"

// maxFileSize limits the size of each unpacked file.
const maxFileSize = 512 << 20

// ImageNames returns the file names of an image, both in an archive and in the build directory.
func ImageNames() []string {
	return []string{nodedisk.SumsFile, nodedisk.ManifestFile, nodedisk.VmlinuzFile, nodedisk.InitramfsFile}
}

// SignedNames returns the file names of a signed image.
func SignedNames() []string { return []string{uki.SignatureFile, uki.File} }

// Pack writes an archive to w that contains files under the corresponding names. The output is deterministic.
func Pack(w io.Writer, names, files []string) error {
	const op = "pack release"
	// Use a single goroutine so that block boundaries do not depend on the machine.
	z, err := zstd.NewWriter(w, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest))
	if err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	t := tar.NewWriter(z)
	for i, file := range files {
		if err := addFile(t, names[i], file); err != nil {
			return errs.E(errs.Invalid, op, "%w", err)
		}
	}
	return errs.Classify(errs.Exhausted, op, errors.Join(t.Close(), z.Close()))
}

func addFile(t *tar.Writer, name, file string) error {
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

// Unpack reads an archive written by Pack, which must start with names, and extracts those entries to the
// corresponding files. It also extracts each later entry whose name is a key of optional, and returns the names of
// those entries. Existing files are replaced. On success all files have been synced to disk.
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
		if h.Name != name || h.Typeflag != tar.TypeReg || h.Size > maxFileSize {
			return nil, errs.E(errs.Corrupt, op, "found %q (%d bytes) where %s was expected", h.Name, h.Size, name)
		}
		if err := extractFile(file, t, h.Size); err != nil {
			return nil, errs.E(errs.Exhausted, op, "%w", err)
		}
	}
}

func extractFile(file string, r io.Reader, size int64) error {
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
