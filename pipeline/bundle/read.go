package bundle

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Bundle describes an archive that Read has validated.
type Bundle struct {
	Digest   string
	Plan     *plan.Plan
	SBOM     []byte
	Programs []Program // Open is nil, because Read discards program contents; see ReadTo
	// Connectors also have a nil Open.
	Connectors []Program
	// Files holds the names of the files of external steps.
	Files []string
}

// Read validates an entire archive and returns its contents, except for the bytes of its programs.
//
// Errors: errs.Corrupt if the archive is truncated or is not a bundle; errs.Invalid if its plan is invalid; the
// reader's error, wrapped, if reading fails.
func Read(r io.Reader) (*Bundle, error) {
	return ReadTo(r, func(Program, io.Reader) error { return nil })
}

// ReadTo is like Read, but passes the compressed bytes of each program to visit, in order. Any bytes that visit
// leaves unread are skipped. The bytes are unverified until ReadTo returns a nil error.
func ReadTo(r io.Reader, visit func(p Program, content io.Reader) error) (*Bundle, error) {
	const op = "read bundle"
	corrupt := func(format string, args ...any) error {
		return errs.E(errs.Corrupt, op, format, args...).WithHint("rebuild the bundle with runink build, or fetch it again")
	}
	d := NewDigester()
	in := &errorTrackingReader{r: io.TeeReader(r, d)}
	tr := tar.NewReader(in)
	b := &Bundle{}
	// shadow hashes the archive as Write would encode it. A matching digest proves that nothing is hidden in
	// padding, in headers or after the end of the archive.
	shadow := NewDigester()
	tw := tar.NewWriter(shadow)
	last := ""
	for {
		h, err := tr.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, corrupt("%w", in.rootCause(err))
		}
		if h.Typeflag != tar.TypeReg || h.Name <= last {
			return nil, corrupt("entry %q is out of order or is not a regular file", truncate(h.Name))
		}
		if err := checkEntry(h.Name, h.Size); err != nil {
			return nil, corrupt("%w", err)
		}
		last = h.Name
		if err := b.readEntry(h, tr, tw, visit); err != nil {
			if _, ok := errors.AsType[*callbackError](err); ok {
				return nil, errs.Wrap(op, err)
			}
			return nil, corrupt("%s: %w", h.Name, in.rootCause(err))
		}
	}
	// The tar reader stops at the end marker. Hash any trailing bytes, so that they fail the digest check.
	if _, err := io.Copy(io.Discard, in); err != nil {
		return nil, corrupt("%w", in.rootCause(err))
	}
	if err := tw.Close(); err != nil {
		return nil, errs.Wrap(op, err)
	}
	b.Digest = d.Digest()
	if b.Digest != shadow.Digest() {
		return nil, corrupt("the archive is truncated or has unexpected dates, modes, owners or padding")
	}
	if b.Plan == nil {
		return nil, corrupt("%s is missing", PlanFile)
	}
	if err := b.Plan.Validate(); err != nil {
		return nil, errs.E(errs.Invalid, op, "%s: %w", PlanFile, err).WithHint("rebuild the bundle with runink build")
	}
	if b.Plan.Native != (len(b.Programs) > 0) {
		return nil, corrupt("the plan has native=%t, but the bundle has %d programs", b.Plan.Native, len(b.Programs))
	}
	if !slices.Equal(b.Files, b.Plan.StepFiles()) {
		return nil, corrupt("its files are not those that the plan lists")
	}
	return b, nil
}

// callbackError marks an error returned by the caller's function.
type callbackError struct{ error }

func (e *callbackError) Unwrap() error { return e.error }

func (b *Bundle) readEntry(h *tar.Header, tr io.Reader, tw *tar.Writer, visit func(Program, io.Reader) error) error {
	m := programName().FindStringSubmatch(h.Name)
	if err := tw.WriteHeader(header(h.Name, h.Size)); err != nil {
		return err
	}
	content := io.TeeReader(tr, tw)
	if name, ok := strings.CutPrefix(h.Name, filePrefix); ok {
		b.Files = append(b.Files, name)
		_, err := io.Copy(io.Discard, content)
		return err
	}
	if c := connectorName().FindStringSubmatch(h.Name); c != nil {
		b.Connectors = append(b.Connectors, Program{OS: c[1], Arch: c[2], Scheme: c[3], Size: h.Size})
		_, err := io.Copy(io.Discard, content)
		return err
	}
	if m != nil {
		p := Program{OS: m[1], Arch: m[2], Size: h.Size}
		b.Programs = append(b.Programs, p)
		if err := visit(p, content); err != nil {
			return &callbackError{err}
		}
		_, err := io.Copy(io.Discard, content)
		return err
	}
	data, err := io.ReadAll(content)
	if err != nil {
		return err
	}
	if h.Name == SBOMFile {
		b.SBOM = data
		return nil
	}
	b.Plan = &plan.Plan{}
	dec := json.NewDecoder(bytes.NewReader(data))
	if err := dec.Decode(b.Plan); err != nil {
		return fmt.Errorf("not a valid plan: %w", err)
	}
	return nil
}

// errorTrackingReader records the underlying read error, which package tar would hide behind its own errors.
type errorTrackingReader struct {
	r   io.Reader
	err error
}

// Read implements io.Reader.
func (e *errorTrackingReader) Read(p []byte) (int, error) {
	n, err := e.r.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		e.err = err
	}
	return n, err
}

func (e *errorTrackingReader) rootCause(err error) error {
	if e.err != nil {
		return e.err
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("the archive is truncated")
	}
	return err
}
