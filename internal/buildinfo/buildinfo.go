// Package buildinfo reports the version and build of the running binary.
//
// Different builds can have the same version. The binary's digest always identifies a build, because builds are
// reproducible. The package reads no file other than the running binary.
package buildinfo

import (
	"crypto/sha256"
	"encoding/hex"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/runink/runink/internal/errs"
)

// Devel is the version of the source between two releases. It is a pre-release of the latest release's first patch,
// so it sorts before any later release. A pre-release of the next minor version would not: dpkg sorts 0.6.0~dev
// after 0.6.
//
// Tests in tools/packages compare it with the changelog and with the clients' manifests.
const Devel = "v0.5.1-dev"

// Info describes a binary.
type Info struct {
	Version string // semantic version of Runink, with a leading v
	Go      string // version of the Go toolchain
	OS      string
	Arch    string
}

// Read returns the build information embedded in the running binary.
func Read() Info {
	i := Info{Version: Devel, Go: runtime.Version(), OS: runtime.GOOS, Arch: runtime.GOARCH}
	if b, ok := debug.ReadBuildInfo(); ok {
		i.Version = versionOf(b.Main.Version)
	}
	return i
}

// versionOf returns Runink's version for the module version that the go command recorded.
func versionOf(module string) string {
	if module == "" || module == "(devel)" {
		return Devel
	}
	// If no tag precedes a commit, the go command records v0.0.0-TIME-COMMIT, which sorts before every release.
	if timeAndCommit, ok := strings.CutPrefix(module, "v0.0.0-"); ok {
		return Devel + "." + timeAndCommit
	}
	return module
}

// Digest returns the "sha256:…" digest of the running binary. It reads the entire file.
func Digest() (string, error) {
	const op = "hash the running binary"
	f, err := os.Open("/proc/self/exe")
	if err != nil {
		return "", errs.E(errs.Internal, op, "%w", err)
	}
	defer f.Close()
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return "", errs.E(errs.Internal, op, "%w", err)
	}
	return "sha256:" + hex.EncodeToString(h.Sum(nil)), nil
}
