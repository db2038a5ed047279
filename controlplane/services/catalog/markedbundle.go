package catalog

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// ProgramReadsMarks implements runs.Catalog.
func (s *Server) ProgramReadsMarks(ctx context.Context, bundle string) (bool, error) {
	const op, maxSBOM = "read the bundle's SBOM", 16 << 20
	blob, err := s.host.Blobs.Open(ctx, bundle)
	if err != nil {
		return false, errs.Wrap(op, err)
	}
	defer blob.Close()
	for archive := tar.NewReader(blob); ; {
		switch h, err := archive.Next(); {
		case errors.Is(err, io.EOF):
			return false, nil
		case err != nil:
			return false, errs.E(errs.Invalid, op, "%w", err)
		case h.Name == "sbom.json":
			var sbom struct{ Comment string }
			if err := json.NewDecoder(io.LimitReader(archive, maxSBOM)).Decode(&sbom); err != nil {
				return false, errs.E(errs.Invalid, op, "%w", err)
			}
			return sbom.Comment == plan.ProgramReadsMarks, nil
		}
	}
}

// StoreMarked implements runs.Catalog. The same bundle and marks give the same digest, so runs share one copy.
func (s *Server) StoreMarked(ctx context.Context, herd, bundle string, marked *plan.Plan) (string, error) {
	const op = "add the catalog's PII marks to the bundle"
	original, err := s.host.Blobs.Open(ctx, bundle)
	if err != nil {
		return "", errs.Wrap(op, err)
	}
	defer original.Close()
	digest, _, err := s.host.WriteBlobAs(ctx, principal, herd, func(w io.Writer) error {
		return copyBundle(tar.NewWriter(w), tar.NewReader(original), marked)
	})
	return digest, errs.Wrap(op, err)
}

func copyBundle(to *tar.Writer, from *tar.Reader, marked *plan.Plan) error {
	for planCopied := false; ; {
		h, err := from.Next()
		if errors.Is(err, io.EOF) {
			return to.Close()
		} else if err != nil {
			return errs.E(errs.Invalid, "", "%w", err)
		}
		if h.Typeflag != tar.TypeReg || len(h.PAXRecords) > 0 { // A sparse file could expand without limit.
			return errs.E(errs.Invalid, "", "entry %.80q is not a plain file", h.Name).WithHint("rebuild the bundle with `runink build`")
		}
		var content io.Reader = from
		if h.Name == "plan.json" && !planCopied {
			text, err := replaceSchemas(from, marked)
			if err != nil {
				return err
			}
			content, h.Size = bytes.NewReader(text), int64(len(text))
			planCopied = true
		}
		if err := to.WriteHeader(h); err != nil {
			return err
		}
		if _, err := io.Copy(to, content); err != nil {
			return err
		}
	}
}

// replaceSchemas leaves the rest of the plan as its release wrote it, so that the same nodes can run it.
func replaceSchemas(original io.Reader, marked *plan.Plan) ([]byte, error) {
	var members map[string]json.RawMessage
	if err := json.NewDecoder(original).Decode(&members); err != nil {
		return nil, err
	}
	var schemasErr, versionErr error
	members["schemas"], schemasErr = json.Marshal(marked.Schemas)
	members["version"], versionErr = json.Marshal(marked.Version)
	text, err := json.Marshal(members)
	return text, errors.Join(schemasErr, versionErr, err)
}
