package gomod

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"go/version"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/runink/runink/internal"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/pipeline"
	"github.com/runink/runink/sdk"
)

func mustRead(name string) []byte {
	b, err := pipeline.Source.ReadFile(name)
	if err != nil { // cannot happen, because the file is embedded at compile time
		panic(err)
	}
	return b
}

// Sources returns the embedded files, excluding tests, keyed by their path in the unpacked directory.
func Sources() (map[string][]byte, error) {
	engineMod, err := engineModFile()
	if err != nil {
		return nil, err
	}
	// Omit the patch level, because a user's "go 1.26" would count as older than any patch release.
	language := strings.TrimPrefix(version.Lang("go"+engineMod.Go.Version), "go")
	files := map[string][]byte{
		EngineDir + "/go.mod": mustRead("go.mod.txt"), EngineDir + "/go.sum": mustRead("go.sum.txt"),
		SDKDir + "/go.mod":         fmt.Appendf(nil, "module %s\n\ngo %s\n", SDK, language),
		emptyModuleDir + "/go.mod": fmt.Appendf(nil, "module %s\n\ngo %s\n", Engine, language),
	}
	for _, tree := range []struct {
		prefix string
		fsys   fs.FS
	}{
		{EngineDir + "/internal", internal.Source}, {EngineDir + "/pipeline", pipeline.Source}, {SDKDir, sdk.Source},
	} {
		err := fs.WalkDir(tree.fsys, ".", func(p string, d fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			if d.IsDir() {
				if d.Name() == "testdata" {
					return fs.SkipDir
				}
				return nil
			}
			if strings.HasSuffix(p, "_test.go") || path.Ext(p) == ".txt" || needsAssembler(p) {
				return nil
			}
			b, err := fs.ReadFile(tree.fsys, p)
			files[path.Join(tree.prefix, p)] = b
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return files, nil
}

// Digest returns the hex SHA-256 of the files' names and contents.
func Digest(files map[string][]byte) string {
	h := sha256.New()
	for n, content := range mapsx.Sorted(files) {
		fmt.Fprintf(h, "%s %d\n", n, len(content))
		h.Write(content)
	}
	return hex.EncodeToString(h.Sum(nil))
}

// Unpack writes the embedded sources to a content-addressed directory under cache, unless they are already there,
// and returns that directory. It is safe to call from several processes concurrently.
func Unpack(cache string) (string, error) {
	files, err := Sources()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "source-"+Digest(files)[:32])
	if isIntact(dir, files) {
		return dir, nil
	}
	if err := os.MkdirAll(cache, 0o755); err != nil {
		return "", err
	}
	tmp, err := os.MkdirTemp(cache, "unpack-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(tmp)
	for n, data := range files {
		filePath := filepath.Join(tmp, filepath.FromSlash(n))
		if err := os.MkdirAll(filepath.Dir(filePath), 0o755); err != nil {
			return "", err
		}
		if err := os.WriteFile(filePath, data, 0o444); err != nil {
			return "", err
		}
	}
	if err := os.Chmod(tmp, 0o755); err != nil {
		return "", err
	}
	// Another process may have unpacked the same sources first, and may already be using them.
	if err := os.Rename(tmp, dir); err == nil || isIntact(dir, files) {
		return dir, nil
	}
	// The existing directory is damaged, so replace it.
	if err := os.RemoveAll(dir); err != nil {
		return "", err
	}
	if err := os.Rename(tmp, dir); err != nil && !isIntact(dir, files) {
		return "", err
	}
	return dir, nil
}

// isIntact reports whether dir contains the files with their expected contents. It compares every file because
// anything may have modified the cache, and only the embedded sources may be compiled.
func isIntact(dir string, files map[string][]byte) bool {
	for n, want := range files {
		got, err := os.ReadFile(filepath.Join(dir, filepath.FromSlash(n)))
		if err != nil || string(got) != string(want) {
			return false
		}
	}
	return true
}

// DefaultCache returns the directory for Unpack inside the user's cache directory.
func DefaultCache() (string, error) {
	d, err := os.UserCacheDir()
	if err != nil {
		return "", errs.E(errs.Invalid, "", "cannot find the cache directory: %w", err).WithHint("set HOME or XDG_CACHE_HOME")
	}
	return filepath.Join(d, "runink"), nil
}

// needsAssembler reports whether a file belongs to the vector kernels of one architecture. The assembler runs in its
// package's directory, which an overlay does not create, so these binaries use the plain kernels.
func needsAssembler(file string) bool {
	return path.Dir(file) == "vector/kernel" && strings.Contains(file, "_amd64.")
}
