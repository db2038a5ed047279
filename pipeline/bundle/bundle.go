// Package bundle reads and writes the archive that `runink build` creates and a cluster runs. A bundle contains
// plan.json, one program per architecture if the plan needs its own program, an SBOM, and the files of external steps.
//
// It guarantees the following:
//   - The same contents produce the same bytes, regardless of where and when they are written, so the digest
//     identifies exactly what runs.
//   - Read accepts only archives that Write could have produced (names, order, modes, dates and sizes), so two
//     different archives never hold the same bundle.
//   - Nothing outside the archive is read or written.
//
// It never executes a bundle's contents or unpacks them to disk.
//
// A bundle is a POSIX tar archive (ustar, IEEE 1003.1) without directory entries. Entries are sorted by name, owned
// by 0:0, dated 1970-01-01 and have mode 0444. Programs are compressed with zstd (RFC 8878), because hashing,
// encrypting, transferring and storing them uncompressed costs more than decompressing them once on each node. The
// digest is "sha256:" followed by the hex SHA-256 of the archive.
package bundle

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"sort"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/internal/plan"
)

// Names of the entries.
const (
	PlanFile = "plan.json"
	SBOMFile = "sbom.json"
)

// Size limits that Read enforces, in bytes.
const (
	MaxPlan    = 4 << 20
	MaxSBOM    = 16 << 20
	MaxProgram = 512 << 20
	MaxFiles   = 512 << 20 // for all of plan.Plan.StepFiles
)

// ProgramFile returns the entry name of the program for an operating system and architecture, given as runtime.GOOS
// and runtime.GOARCH values.
func ProgramFile(goos, goarch string) string { return "bin/" + goos + "-" + goarch + "/main.zst" }

// ConnectorFile is like ProgramFile, but for the connector that handles a URI scheme.
func ConnectorFile(goos, goarch, scheme string) string {
	return "connect/" + goos + "-" + goarch + "/" + scheme + ".zst"
}

var (
	programName   = lazyregexp.New(`^bin/([a-z0-9]+)-([a-z0-9]+)/main\.zst$`)
	connectorName = lazyregexp.New(`^connect/([a-z0-9]+)-([a-z0-9]+)/([a-z][a-z0-9+-]*)\.zst$`)
)

// Program is an executable in a bundle, in the form that Compress writes.
type Program struct {
	OS, Arch string
	Scheme   string // for a connector, the URI scheme that it handles
	Size     int64  // compressed size in bytes
	// Open returns a reader for the compressed bytes. Write reads them once.
	Open func() (io.ReadCloser, error)
}

// Compress compresses an executable for inclusion in a bundle. The output is deterministic for a given input and
// version of this binary.
func Compress(w io.Writer, executable io.Reader) error {
	enc, err := zstd.NewWriter(w, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedBetterCompression))
	if err != nil {
		return err
	}
	_, err = io.Copy(enc, executable)
	return errors.Join(err, enc.Close())
}

// Contents is the input to Write.
type Contents struct {
	Plan     *plan.Plan
	SBOM     []byte    // JSON; nil if there is no program
	Programs []Program // non-empty if and only if Plan.Native is set
	// Connectors holds the programs that handle the plan's non-file URIs.
	Connectors []Program
	// Files holds plan.Plan.StepFiles. It may be nil if there are none.
	Files fs.FS
}

// Digester hashes an archive while it is copied.
type Digester struct{ h hash.Hash }

// NewDigester returns an empty Digester.
func NewDigester() *Digester { return &Digester{sha256.New()} }

// Write implements io.Writer; it never fails.
func (d *Digester) Write(p []byte) (int, error) { return d.h.Write(p) }

// Digest returns the digest of all data written so far, in the form "sha256:…".
func (d *Digester) Digest() string { return "sha256:" + hex.EncodeToString(d.h.Sum(nil)) }

// Write writes the archive and returns its digest. It returns errs.Invalid for contents that Read would reject.
func Write(w io.Writer, c *Contents) (digest string, err error) {
	const op = "write bundle"
	if err := c.Plan.Validate(); err != nil {
		return "", errs.E(errs.Invalid, op, "plan: %w", err)
	}
	if c.Plan.Native != (len(c.Programs) > 0) {
		return "", errs.E(errs.Invalid, op, "the plan has native=%t, but the bundle has %d programs", c.Plan.Native, len(c.Programs))
	}
	planJSON, err := EncodePlan(c.Plan)
	if err != nil {
		return "", errs.Wrap(op, err)
	}
	entries, err := fileEntries(c)
	if err != nil {
		return "", errs.Wrap(op, err)
	}
	data := func(b []byte) func() (io.ReadCloser, error) {
		return func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(b)), nil }
	}
	entries = append(entries, entry{PlanFile, int64(len(planJSON)), data(planJSON)})
	if c.SBOM != nil {
		entries = append(entries, entry{SBOMFile, int64(len(c.SBOM)), data(c.SBOM)})
	}
	for _, p := range c.Programs {
		entries = append(entries, entry{ProgramFile(p.OS, p.Arch), p.Size, p.Open})
	}
	for _, p := range c.Connectors {
		entries = append(entries, entry{ConnectorFile(p.OS, p.Arch, p.Scheme), p.Size, p.Open})
	}
	sort.Slice(entries, func(i, j int) bool { return entries[i].name < entries[j].name })
	d := NewDigester()
	tw := tar.NewWriter(io.MultiWriter(w, d))
	for i, e := range entries {
		if err := checkEntry(e.name, e.size); err != nil {
			return "", errs.E(errs.Invalid, op, "%w", err)
		}
		if i > 0 && entries[i-1].name == e.name {
			return "", errs.E(errs.Invalid, op, "duplicate entry %s", e.name)
		}
		if err := writeEntry(tw, e.name, e.size, e.open); err != nil {
			return "", errs.E(errs.KindOf(err), op, "%s: %w", e.name, err)
		}
	}
	if err := tw.Close(); err != nil {
		return "", errs.Wrap(op, err)
	}
	return d.Digest(), nil
}

type entry struct {
	name string
	size int64
	open func() (io.ReadCloser, error)
}

const filePrefix = plan.FilesDir + "/"

func fileEntries(c *Contents) (entries []entry, _ error) {
	var total int64
	for _, name := range c.Plan.StepFiles() {
		info, err := fs.Stat(c.Files, name)
		if err != nil {
			return nil, err
		}
		total += info.Size()
		if total > MaxFiles {
			return nil, errs.E(errs.Exhausted, "", "the files of the steps exceed %d MiB", MaxFiles>>20).WithHint("put large models in the step's system")
		}
		if err := tar.NewWriter(io.Discard).WriteHeader(header(filePrefix+name, 0)); err != nil {
			return nil, errs.E(errs.Invalid, "", "file %s: %w", name, err).WithHint("use a name of at most 100 ASCII characters")
		}
		entries = append(entries, entry{filePrefix + name, info.Size(), func() (io.ReadCloser, error) { return c.Files.Open(name) }})
	}
	return entries, nil
}

func header(name string, size int64) *tar.Header {
	return &tar.Header{
		Typeflag: tar.TypeReg, Name: name, Mode: 0o444, Size: size,
		ModTime: time.Unix(0, 0).UTC(), Format: tar.FormatUSTAR,
	}
}

func writeEntry(tw *tar.Writer, name string, size int64, open func() (io.ReadCloser, error)) error {
	if err := tw.WriteHeader(header(name, size)); err != nil {
		return err
	}
	r, err := open()
	if err != nil {
		return err
	}
	_, err = io.Copy(tw, r) // the tar writer fails on more than size bytes, and Flush fails on fewer
	return errors.Join(err, r.Close(), tw.Flush())
}

const columnsHint = "use fewer columns or steps, because the plan lists the columns of every step"

// CheckColumns returns an error if n columns, the total over all of a plan's steps, cannot fit in MaxPlan bytes.
// This check avoids encoding an oversized plan, which could take hundreds of megabytes.
//
// Errors: Exhausted.
func CheckColumns(n int) error {
	const minColumnBytes = 40 // minimum encoded size of a column, in bytes
	if n <= MaxPlan/minColumnBytes {
		return nil
	}
	return errs.E(errs.Exhausted, "encode plan", "the plan exceeds the bundle limit of %d bytes", MaxPlan).WithHint(columnsHint)
}

// EncodePlan returns the canonical form of plan.json: indented JSON followed by a newline.
//
// Errors: Exhausted if the result exceeds MaxPlan bytes.
func EncodePlan(p *plan.Plan) ([]byte, error) {
	const op = "encode plan"
	if err := CheckColumns(len(p.Columns)); err != nil {
		return nil, err
	}
	b, err := json.MarshalIndent(p, "", "  ")
	if err != nil {
		return nil, errs.E(errs.Internal, op, "%w", err)
	}
	if b = append(b, '\n'); len(b) > MaxPlan {
		return nil, errs.E(errs.Exhausted, op, "the plan is %d bytes, which exceeds the bundle limit of %d", len(b), MaxPlan).WithHint(columnsHint)
	}
	return b, nil
}

func checkEntry(name string, size int64) error {
	limit := int64(0)
	switch {
	case name == PlanFile:
		limit = MaxPlan
	case name == SBOMFile:
		limit = MaxSBOM
	case programName().MatchString(name), connectorName().MatchString(name):
		limit = MaxProgram
	case strings.HasPrefix(name, filePrefix):
		limit = MaxFiles
	default:
		return fmt.Errorf("entry %q does not belong in a bundle", truncate(name))
	}
	if size < 0 || size > limit {
		return fmt.Errorf("entry %s is %d bytes, but the limit is %d", name, size, limit)
	}
	return nil
}

func truncate(s string) string {
	if len(s) > 64 {
		return s[:64] + "…"
	}
	return s
}
