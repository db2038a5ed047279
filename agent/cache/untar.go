package cache

import (
	"archive/tar"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// untar extracts the archive's regular files into dir. It ignores the archive's file modes, because nothing in a
// bundle needs to be writable, and it rejects links and devices.
func untar(r io.Reader, dir string, write entryWriter) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	tr := tar.NewReader(r)
	remaining := int64(maxBundle)
	for {
		h, err := tr.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return errs.E(errs.Corrupt, "", "archive: %w", err)
		}
		name := strings.TrimSuffix(h.Name, "/")
		if !filepath.IsLocal(name) {
			return errs.E(errs.Invalid, "", "archive entry %q points outside the bundle", h.Name)
		}
		switch h.Typeflag {
		case tar.TypeDir:
			if err := root.MkdirAll(name, 0o755); err != nil {
				return err
			}
			continue
		case tar.TypeReg:
		default:
			return errs.E(errs.Invalid, "", "archive entry %q is not a regular file or directory", h.Name)
		}
		if remaining -= h.Size; remaining < 0 {
			return errs.E(errs.Invalid, "", "archive exceeds %d bytes when unpacked", maxBundle)
		}
		if err := root.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			return err
		}
		expanded, err := write(root, name, tr, remaining)
		if err != nil {
			return errs.E(errs.KindOf(err), "", "unpack %s: %w", name, err)
		}
		remaining -= expanded
	}
}

// entryWriter writes one file of an archive. If it decompresses the file, it returns the size, which is at most limit.
type entryWriter func(root *os.Root, name string, r io.Reader, limit int64) (expanded int64, _ error)

func writeBundleEntry(root *os.Root, name string, r io.Reader, limit int64) (int64, error) {
	if program, ok := strings.CutSuffix(name, ".zst"); ok && (strings.HasPrefix(name, "bin/") || strings.HasPrefix(name, "connect/")) {
		return decompress(root, program, r, limit)
	}
	mode := os.FileMode(0o444)
	if strings.HasPrefix(name, plan.FilesDir+"/") { // A bundle stores no modes, and any of these may be a step's program.
		mode = 0o555
	}
	_, err := writeFile(root, name, mode, r)
	return 0, err
}

// writePackageEntry makes every file executable, because some packages contain programs. Unlike writeFile, it
// allocates no large buffer for each of the thousands of small files.
func writePackageEntry(root *os.Root, name string, r io.Reader, _ int64) (int64, error) {
	if _, err := writeFile(root, name, 0o444, r); err != nil {
		return 0, err
	}
	return 0, root.Chmod(name, 0o555)
}

// decompress writes the zstd stream r to an executable file of at most limit bytes.
func decompress(root *os.Root, name string, r io.Reader, limit int64) (int64, error) {
	dec, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return 0, err
	}
	defer dec.Close()
	n, err := writeFile(root, name, 0o555, io.LimitReader(dec, limit+1))
	if err == nil && n > limit {
		err = errs.E(errs.Invalid, "", "archive exceeds %d bytes when unpacked", maxBundle)
	}
	return n, err
}

func writeFile(root *os.Root, name string, mode os.FileMode, r io.Reader) (int64, error) {
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return 0, err
	}
	write := io.Copy
	if mode&0o111 != 0 {
		write = copyLarge
	}
	n, err := write(f, r)
	// The umask may have cleared bits that the slice's uid needs.
	return n, errors.Join(err, f.Chmod(mode), f.Close())
}
