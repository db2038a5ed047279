package forgetting

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// A finished run needs its plan to mask and search its outputs. A bundle with the subject is therefore replaced by one that
// has only the redacted plan, and that cannot be run.

const planFile = "plan.json"

// bundle is the result of searching a bundle.
type bundle struct {
	redacted   []byte // its replacement, if it has the subject anywhere but in names
	hasName    bool   // a column or a dataset is named after the subject
	mustReport bool   // it has a value of minLengthToReport, so that it is worth a user's time if it cannot be replaced
}

func (b *bundle) hasSubject() bool { return b.redacted != nil || b.hasName }

// searchBundle searches the plan and the other text files of a bundle.
//
// Errors: Invalid if the blob is not a bundle.
func (w *sweep) searchBundle(ctx context.Context, digest string) (*bundle, error) {
	if b := w.bundles[digest]; b != nil {
		return b, nil
	}
	f, size, err := w.h.Blobs.File(ctx, digest)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if _, _, err := artifacts.ReadPlan(io.NewSectionReader(f, 0, size)); err != nil { // checks the limits
		return nil, err
	}
	b := &bundle{}
	var planText []byte
	isInFiles := false
	for archive := tar.NewReader(io.NewSectionReader(f, 0, size)); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, errs.Classify(errs.Invalid, "read bundle", err)
		}
		found := absent
		if h.Name == planFile && planText == nil {
			planText, err = io.ReadAll(archive)
		} else {
			found, err = searchText(archive, w.inNames)
		}
		if err != nil {
			return nil, errs.Classify(errs.Invalid, "read bundle", err)
		}
		isInFiles = isInFiles || found == present
	}
	b.mustReport = isInFiles
	redacted, err := w.redactPlan(planText, b)
	if err == nil && (isInFiles || !bytes.Equal(redacted, planText)) {
		b.redacted, err = erasedBundle(redacted)
	}
	if err != nil {
		return nil, errs.Wrap("redact plan", err)
	}
	w.bundles[digest] = b
	return b, nil
}

// redactPlan leaves all names as they are, because stored files and the catalog's marks depend on them.
func (s *subject) redactPlan(text []byte, b *bundle) ([]byte, error) {
	names := map[string]bool{}
	_, err := editStrings(text, func(path []string, value string) string {
		member := path[len(path)-1]
		isUsersName := slices.Contains([]string{"name", "uri", "stored", "file"}, member)
		if isUsersName || slices.Contains([]string{"herd", "owner", "kind", "type", "format", "pii", "mask"}, member) {
			names[value] = true
		}
		b.hasName = b.hasName || isUsersName && s.isNamedIn(value)
		return value
	})
	if err != nil {
		return nil, err
	}
	redacted, err := editStrings(text, func(_ []string, value string) string {
		if names[value] {
			return value
		}
		b.mustReport = b.mustReport || mentions(s.inNames, value)
		return s.redact(value)
	})
	if redacted == nil {
		return text, err
	}
	return redacted, err
}

func erasedBundle(planText []byte) ([]byte, error) {
	var members map[string]json.RawMessage
	if err := json.Unmarshal(planText, &members); err != nil {
		return nil, err
	}
	members["code_digest"] = json.RawMessage(`"` + model.ErasedCode + `"`)
	planText, err := json.Marshal(members)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	archive := tar.NewWriter(&out)
	if err := archive.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: planFile, Size: int64(len(planText)), Mode: 0o444}); err != nil {
		return nil, err
	}
	_, err = archive.Write(planText)
	if err := errors.Join(err, archive.Close()); err != nil {
		return nil, err
	}
	_, _, err = artifacts.ReadPlan(bytes.NewReader(out.Bytes()))
	return out.Bytes(), err
}

// paramsWithSubject returns the redacted values of the parameters that have the subject.
func (s *subject) paramsWithSubject(params map[string]string) map[string]string {
	redacted := map[string]string{}
	for name, value := range params {
		if s.values.Has(value) {
			redacted[name] = erasedText
		} else if text := s.redact(value); text != value {
			redacted[name] = text
		}
	}
	return redacted
}

// fileNamesWithSubject returns the redacted names of uploaded files, by source. They serve only for display.
func (s *subject) fileNamesWithSubject(inputs []model.Input) map[string]string {
	redacted := map[string]string{}
	for _, in := range inputs {
		if s.isNamedIn(in.File) {
			redacted[in.Block] = erasedText
		}
	}
	return redacted
}

func (w *sweep) eraseCode(ctx context.Context, r *storedRun) error {
	b, err := w.searchBundle(ctx, r.BundleDigest)
	if err != nil {
		return err
	}
	p, err := w.runs.Plan(ctx, r.BundleDigest)
	if err != nil {
		return err
	}
	if b.hasName || w.isNamedIn(r.datasets()...) {
		if err := w.reportRemaining(r.ID, "", "a column or a dataset of the run is named after the value; remove the run with `runink delete "+r.ID+"`"); err != nil {
			return err
		}
	}
	change := stripping{Run: r.ID, Params: w.paramsWithSubject(r.Params), Files: w.fileNamesWithSubject(r.Inputs)}
	maps.DeleteFunc(change.Params, func(name, _ string) bool { // Such a parameter is part of the name of a dataset.
		return slices.ContainsFunc(p.Blocks, func(b plan.Block) bool { return strings.Contains(b.URI, "${"+name+"}") })
	})
	if b.redacted == nil && len(change.Params)+len(change.Files) == 0 {
		return nil
	}
	if isInUse, err := r.definesStream(); err != nil || isInUse {
		if err == nil && (b.mustReport || w.isNamedIn(slices.Collect(maps.Values(r.Params))...)) {
			err = w.reportRemaining(r.ID, "", "the code or a parameter has the value; stop the pipeline and remove its checkpoints with `runink stream delete "+r.Name+"`")
		}
		return err
	}
	if b.redacted != nil && !w.dryRun {
		change.Bundle, _, err = w.h.WriteBlob(ctx, r.Herd, func(out io.Writer) error {
			_, err := out.Write(b.redacted)
			return err
		})
		if err != nil {
			return err
		}
	}
	return w.change(ctx, cmdStripRun, change, r.ID, "code and parameters", "redacted")
}

func (r *storedRun) datasets() (names []string) {
	for _, in := range r.Inputs {
		names = append(names, in.URI)
	}
	for _, port := range slices.Concat(r.Sinks, r.ConnectorSources) {
		names = append(names, port.URI)
	}
	return names
}

// definesStream reports whether the run is running, or is the one with which its stream would continue.
func (r *storedRun) definesStream() (bool, error) {
	stream, _, err := barn.Get[model.Stream](r.view, model.StreamKey(model.StreamPrefix, r.Herd, r.Name))
	return !r.state.Final() || stream.Run == r.ID, err
}
