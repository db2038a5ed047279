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
	"github.com/runink/runink/internal/nodecfg"
)

// ProgramNames are the programs that every host has. An archive begins with them, in this order.
func ProgramNames() []string { return []string{"runink-engine", "runink-engine-net", "runink"} }

// OtherNames are the remaining programs of a release, which a host may have beside its engine. They are separate
// programs because they must start quickly, be small, or keep credentials away from a pipeline's code. In an archive they
// follow the ProgramNames, where an agent of release 70f593ee does not read them.
func OtherNames() []string {
	return []string{
		"runink-node", "runink-job", "runink-sbatch",
		"runink-connect-http", "runink-connect-kafka", "runink-connect-mysql", "runink-connect-nats",
		"runink-connect-postgres", "runink-connect-s3", "runink-connect-smb",
	}
}

// Programs are the files of one release on a host.
type Programs struct {
	Runink string   `json:"runink"`
	Engine string   `json:"engine"`           // nodecfg.NetEngine of it is beside it
	Others []string `json:"others,omitempty"` // some of OtherNames, beside the engine
}

// Names returns what the programs are called in an archive, in the order of Files.
func (p Programs) Names() []string { return append(ProgramNames(), p.Others...) }

// Files returns the paths of the programs.
func (p Programs) Files() []string {
	files := []string{p.Engine, nodecfg.NetEngine(p.Engine), p.Runink}
	for _, name := range p.Others {
		files = append(files, p.Other(name))
	}
	return files
}

// Other returns the path of one of OtherNames.
func (p Programs) Other(name string) string { return filepath.Join(filepath.Dir(p.Engine), name) }

// HashOthers returns "sha256:…" of each of OtherNames that is beside the engine.
func (p Programs) HashOthers() (map[string]string, error) {
	digests := map[string]string{}
	for _, name := range OtherNames() {
		f, err := os.Open(p.Other(name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		h := sha256.New()
		if err == nil {
			_, err = io.Copy(h, f)
			err = errors.Join(err, f.Close())
		}
		if err != nil {
			return nil, errs.E(errs.Unavailable, "hash the programs of the release", "%w", err)
		}
		digests[name] = fmt.Sprintf("sha256:%x", h.Sum(nil))
	}
	return digests, nil
}
