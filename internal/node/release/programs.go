package release

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
)

// ProgramNames returns the binaries that every host has. A release archive starts with them, in this order.
func ProgramNames() []string { return []string{"runink-engine", "runink-engine-net", "runink"} }

// OptionalNames returns the optional binaries of a release, which a host may have in the engine's directory. They are
// separate binaries because they must start quickly, be small, or keep credentials away from pipeline code. In an
// archive they come after ProgramNames.
func OptionalNames() []string {
	return []string{
		"runink-node", "runink-job", "runink-sbatch", "runink-sql",
		"runink-connect-delta", "runink-connect-http", "runink-connect-iceberg", "runink-connect-kafka", "runink-connect-mysql", "runink-connect-nats",
		"runink-connect-postgres", "runink-connect-push", "runink-connect-s3", "runink-connect-smb",
	}
}

// Programs holds the paths of one release's binaries on a host.
type Programs struct {
	Runink   string   `json:"runink"`
	Engine   string   `json:"engine"`           // nodecfg.NetEngine(Engine) is in the same directory
	Optional []string `json:"others,omitempty"` // a subset of OptionalNames, in the engine's directory
}

// Names returns the names of the binaries in an archive, in the same order as Files.
func (p Programs) Names() []string { return append(ProgramNames(), p.Optional...) }

// Files returns the paths of the binaries.
func (p Programs) Files() []string {
	files := []string{p.Engine, nodecfg.NetEngine(p.Engine), p.Runink}
	for _, name := range p.Optional {
		files = append(files, p.OptionalPath(name))
	}
	return files
}

// OptionalPath returns the path of an optional binary (see OptionalNames).
func (p Programs) OptionalPath(name string) string {
	return filepath.Join(filepath.Dir(p.Engine), name)
}

// HashOptional returns the "sha256:…" digest of each binary in OptionalNames that exists in the engine's directory.
func (p Programs) HashOptional() (map[string]string, error) {
	digests := map[string]string{}
	for _, name := range OptionalNames() {
		digest, err := HashFile(p.OptionalPath(name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, errs.E(errs.Unavailable, "hash the release binaries", "%w", err)
		}
		digests[name] = digest
	}
	return digests, nil
}

// HashFile returns the "sha256:…" digest of a file.
func HashFile(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	h := sha256.New()
	_, err = io.Copy(h, f)
	return fmt.Sprintf("sha256:%x", h.Sum(nil)), errors.Join(err, f.Close())
}
