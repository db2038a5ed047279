package external

import (
	"archive/tar"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/blobdir"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
)

// addPackages records the directory of packages= with the digest of its archive.
func (p *parser) addPackages(v lang.Value) {
	dir := path.Clean(v.Text)
	if path.IsAbs(dir) || strings.Contains(dir, "${") {
		p.badValue(v, "packages= must be a relative path without parameters").WithHint(`write packages="build/site-packages"`)
		return
	}
	packages, err := ArchivePackages(io.Discard, p.dir, dir)
	if err != nil {
		p.badValue(v, "%v", err).WithHint("%s", errs.HintOf(err))
		return
	}
	p.step.Packages = packages
	p.digests[dir+"/"] = []byte(packages.Digest)
}

// ArchivePackages writes a directory of Python packages as a tar archive, and describes the archive. dir is relative to
// base, which is the directory of the .dsl file. The same files give the same archive, whatever their dates and modes.
//
// Errors: Invalid, with a hint.
func ArchivePackages(w io.Writer, base, dir string) (*plan.Packages, error) {
	root := os.DirFS(filepath.Join(base, dir))
	invalid := func(format string, args ...any) *errs.Error {
		return errs.E(errs.Invalid, "read the packages in "+dir, format, args...).WithHint("create the directory with: pip install --target %s -r requirements.txt", dir)
	}
	entries, err := fs.ReadDir(root, ".")
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, invalid("the directory does not exist")
	case err != nil:
		return nil, invalid("%w", err)
	case !slices.ContainsFunc(entries, isDistribution): // Any other directory might hold credentials.
		return nil, invalid("the directory has no installed package, because it has no *.dist-info")
	}
	digest := sha256.New()
	out := &limitedWriter{Writer: io.MultiWriter(w, digest)}
	archive := tar.NewWriter(out)
	if err = archiveDir(archive, root, "."); err == nil {
		err = archive.Close()
	}
	if errors.Is(err, errTooLarge) {
		return nil, invalid("%w", errTooLarge).WithHint("ask an operator to put the largest packages in the step's system")
	} else if err != nil {
		return nil, invalid("%w", err)
	}
	return &plan.Packages{Dir: dir, Digest: blobdir.Digest(digest), Size: out.size}, nil
}

func isDistribution(e fs.DirEntry) bool {
	return strings.HasSuffix(e.Name(), ".dist-info") || strings.HasSuffix(e.Name(), ".egg-info")
}

// archiveDir follows symbolic links, because an installer may link to its cache.
func archiveDir(archive *tar.Writer, root fs.FS, dir string) error {
	entries, err := fs.ReadDir(root, dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := path.Join(dir, e.Name())
		info, err := fs.Stat(root, name)
		switch {
		case err != nil:
		case info.IsDir():
			err = archiveDir(archive, root, name)
		case info.Mode().IsRegular():
			err = archiveFile(archive, root, name, info.Size())
		default:
			err = fmt.Errorf("%s is not a regular file", name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func archiveFile(archive *tar.Writer, root fs.FS, name string, size int64) error {
	if isUseless, err := isDatedBytecode(root, name); isUseless || err != nil {
		return err
	}
	if err := archive.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o555, Size: size, ModTime: time.Unix(0, 0)}); err != nil {
		return err
	}
	f, err := root.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.CopyN(archive, f, size)
	return err
}

// isDatedBytecode reports whether a file is cached bytecode that is valid only for the modification time of its source.
// The archive has no such times. Bytecode that has the hash of its source instead stays valid (PEP 552).
func isDatedBytecode(root fs.FS, name string) (bool, error) {
	if path.Base(path.Dir(name)) != "__pycache__" || path.Ext(name) != ".pyc" {
		return false, nil
	}
	const flagsAt, hashBased = 4, 1
	content, err := fs.ReadFile(root, name)
	return len(content) <= flagsAt || content[flagsAt]&hashBased == 0, err
}

var errTooLarge = fmt.Errorf("the directory exceeds %d MiB", plan.MaxPackages>>20)

// limitedWriter fails once it has been given more than plan.MaxPackages bytes.
type limitedWriter struct {
	io.Writer
	size int64
}

// Write implements io.Writer.
func (w *limitedWriter) Write(p []byte) (int, error) {
	if w.size += int64(len(p)); w.size > plan.MaxPackages {
		return 0, errTooLarge
	}
	return w.Writer.Write(p)
}
