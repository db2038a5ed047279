package local

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/blobdir"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/files"
)

// stateDir is the Store of a local run, and also holds its manifest. A checkpoint is committed by atomically
// replacing the manifest.
type stateDir struct {
	path      string
	temporary bool // the directory is removed after the run, so nothing is synced
	lock      *os.File
	run       string       // run ID, included in the digest of every blob that this run stores
	blobCount atomic.Int64 // number of blobs that this run has created
}

// manifest is the file that references all other files in the state directory.
type manifest struct {
	Version  int            `json:"version"`
	Pipeline string         `json:"pipeline"`
	Identity *plan.Identity `json:"identity,omitempty"`
	checkpoint.Stream
	Recent checkpoint.RecentCounts        `json:"recent,omitzero"`
	Found  map[string]plan.InferredSource `json:"found,omitempty"`
	// Replaced is as in checkpoint.Start. It applies only until the first checkpoint.
	Replaced []string `json:"replaced,omitempty"`
	// Releasing is the result of checkpoint.ReleasableSources for the last run's plan.
	Releasing []string `json:"releasing,omitempty"`
}

// successor returns the manifest of a new stream that replaces the stream of m. m may be nil.
func (m *manifest) successor(pipeline string) *manifest {
	next := &manifest{Version: manifestVersion, Pipeline: pipeline, Stream: checkpoint.Stream{ID: checkpoint.NewID()}}
	if m != nil {
		next.Replaced = []string{m.ID}
		if m.N == 0 {
			next.Replaced = append(next.Replaced, m.Replaced...)
		}
	}
	return next
}

const (
	manifestFile    = "checkpoint.json"
	manifestVersion = 1
	blobDir         = "blobs"
)

// ReadState returns the committed state in a --state directory, or nil if there is none.
func ReadState(dir, pipeline string) (*checkpoint.Stream, error) {
	m, err := readManifest(dir, pipeline)
	if m == nil {
		return nil, err
	}
	return &m.Stream, nil
}

// ReadInferredSources returns the inferred formats and columns that are saved in a --state directory, by source. Sources that
// have produced no rows get no columns, unless there are incremental results, which cannot resume with other columns.
func ReadInferredSources(dir string) (map[string]plan.InferredSource, error) {
	m, err := readManifest(dir, "")
	if m == nil {
		return nil, err
	}
	for _, state := range m.States {
		if state.IsIncremental() && len(m.Slices) > 0 {
			return m.Found, nil
		}
	}
	for block, found := range m.Found {
		switch {
		case m.Counts[block].Out > 0:
		case found.Precisions != nil && len(m.Slices) > 0:
			m.Found[block] = plan.InferredSource{Precisions: found.Precisions}
		default:
			delete(m.Found, block)
		}
	}
	return m.Found, nil
}

// readManifest reads the manifest in dir. If pipeline is empty, it accepts the manifest of any pipeline.
func readManifest(dir, pipeline string) (*manifest, error) {
	const op = "read state"
	file := filepath.Join(dir, manifestFile)
	text, err := os.ReadFile(file)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, files.WrapError(op, err)
	}
	m := &manifest{}
	switch err := json.Unmarshal(text, m); {
	case err != nil || m.ID == "":
		return nil, errs.E(errs.Corrupt, op, "%s is corrupt", file).WithHint("restore it from a backup, or specify a different directory to start from scratch")
	case m.Version != manifestVersion:
		return nil, errs.E(errs.Unimplemented, op, "%s has format version %d, but this binary reads version %d", file, m.Version, manifestVersion).WithHint("use the release that wrote it")
	case m.Pipeline != pipeline && pipeline != "":
		return nil, errs.E(errs.Invalid, op, "%s contains the state of pipeline %s", dir, m.Pipeline).WithField("--state").
			WithHint("use a separate directory for each pipeline; if the file was renamed, add @name(%q)", m.Pipeline)
	}
	return m, nil
}

// openStateDir opens a state directory and locks it for one run. If path is empty, it creates a temporary directory.
func openStateDir(path, temp string) (d *stateDir, err error) {
	const op = "open state"
	d = &stateDir{path: path, temporary: path == "", run: checkpoint.NewID()}
	if d.temporary {
		d.path, err = os.MkdirTemp(temp, "runink-state-")
	}
	if err == nil {
		err = os.MkdirAll(filepath.Join(d.path, blobDir), 0o700)
	}
	if err == nil {
		d.lock, err = os.Open(d.path)
	}
	if err != nil {
		return nil, files.WrapError(op, err)
	}
	if err := unix.Flock(int(d.lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return nil, errors.Join(errs.E(errs.Conflict, op, "%s is in use by another run", path).WithField("--state").WithHint("stop that run first"), d.lock.Close())
	}
	return d, nil
}

func (d *stateDir) close() error {
	if d.temporary {
		return errors.Join(os.RemoveAll(d.path), d.lock.Close())
	}
	return d.lock.Close()
}

func (d *stateDir) blob(digest string) string {
	return filepath.Join(d.path, blobDir, filepath.Base(digest))
}

// Every blob file name starts with one of these prefixes.
const (
	tempBlobPrefix = "new-"
	crcBlobPrefix  = "crc32c-"
)

func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

// NewDigest implements digester. It uses CRC-32C, which is enough because local blobs are never looked up by their
// content. SHA-256 would take a tenth of the run time of query q0 in the Nexmark benchmark.
func (d *stateDir) NewDigest() (hash.Hash, string) {
	return crc32.New(castagnoli()), fmt.Sprintf("%s%s-%d-", crcBlobPrefix, d.run, d.blobCount.Add(1))
}

// Create implements Store.
func (d *stateDir) Create(context.Context) (*os.File, error) {
	f, err := os.OpenFile(d.blob(tempBlobPrefix+rand.Text()), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, files.WrapError("write checkpoint", err)
	}
	return f, nil
}

// Put implements Store.
func (d *stateDir) Put(_ context.Context, f *os.File, b checkpoint.Blob) error {
	to := blobdir.Target{Path: d.blob(b.Digest), Durability: blobdir.SyncFile} // commit syncs the directory
	if d.temporary {
		to.Durability = blobdir.NoSync
	}
	if err := blobdir.Publish(f, to); err != nil {
		return files.WrapError("write checkpoint", err)
	}
	return nil
}

// hasCreated reports whether this run has stored the blob.
func (d *stateDir) hasCreated(b checkpoint.Blob) bool {
	return strings.HasPrefix(b.Digest, crcBlobPrefix+d.run+"-")
}

// Open implements Store.
func (d *stateDir) Open(_ context.Context, b checkpoint.Blob) (*os.File, error) {
	f, err := os.Open(d.blob(b.Digest))
	if err != nil {
		return nil, files.WrapError("read checkpoint", err)
	}
	if d.hasCreated(b) { // Skip the check for this run's own blobs: it would only verify the page cache, not the disk.
		return f, nil
	}
	sum := crc32.New(castagnoli())
	if _, err = io.Copy(sum, f); err == nil && !strings.HasSuffix(b.Digest, hex.EncodeToString(sum.Sum(nil))) {
		err = errs.E(errs.Corrupt, "read checkpoint", "%s is corrupt", f.Name())
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// commit replaces the manifest, and then removes the blobs that only the previous manifest referenced.
func (d *stateDir) commit(m *manifest, previousBlobs map[string]int64) error {
	const op = "commit checkpoint"
	if !d.temporary {
		text, err := json.Marshal(m)
		if err == nil {
			err = fsx.SyncDir(filepath.Join(d.path, blobDir))
		}
		if err == nil {
			err = fsx.WriteFileAtomic(filepath.Join(d.path, manifestFile), text, 0o600)
		}
		if err != nil {
			return files.WrapError(op, err)
		}
	}
	currentBlobs := m.Blobs()
	for digest := range previousBlobs {
		if _, needed := currentBlobs[digest]; !needed {
			if err := os.Remove(d.blob(digest)); err != nil && !errors.Is(err, os.ErrNotExist) {
				return files.WrapError(op, err)
			}
		}
	}
	return nil
}

// sweep removes the blob files that the manifest does not reference. It must not be called while a slice is running.
func (d *stateDir) sweep(m *manifest) error {
	needed := m.Blobs()
	entries, err := os.ReadDir(filepath.Join(d.path, blobDir))
	for _, e := range entries {
		if _, ok := needed[e.Name()]; !ok && (strings.HasPrefix(e.Name(), tempBlobPrefix) || strings.HasPrefix(e.Name(), crcBlobPrefix)) {
			err = errors.Join(err, os.Remove(d.blob(e.Name())))
		}
	}
	if err != nil {
		return files.WrapError("remove old checkpoints", err)
	}
	return nil
}
