package engine

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/url"

	"github.com/runink/runink/internal/data/annotation"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// dataset returns the dataset name to store in the annotations of step b.
func (r *Run) dataset(b *block) (string, error) {
	name := b.Annotates.Dataset
	if uri := r.job.Datasets[name]; uri != "" {
		return uri, nil
	}
	if from := r.job.Plan.Find(name); from != nil && from.Kind == plan.KindSource {
		return r.job.Env.URI(from)
	}
	return "step:" + r.job.Plan.Name + "/" + name, nil
}

// recordID returns an ID for a record that has no key. The ID is built from the record's offset, as in dead letters.
// If the record has no offset, the ID is a hash of its content.
func (r *Run) recordID(m *vector.Origins, x *operator.PendingAnnotation) string {
	if x.Origin.Offset < 0 {
		return contentID(x.Values)
	}
	file, at := r.names.Find(m.Source, x.Origin.Offset)
	if file == "" {
		return fmt.Sprintf("@offset=%d", at)
	}
	return fmt.Sprintf("@file=%s,@offset=%d", url.PathEscape(file), at)
}

func contentID(values []byte) string {
	sum := sha256.Sum256(values)
	return fmt.Sprintf("@content=%x", sum[:12])
}

// Annotate implements operator.Output. It writes a step's annotations to the run's annotation output.
func (in *blockInstance) Annotate(m *vector.Origins, pending []operator.PendingAnnotation) error {
	const op = "write annotation"
	w, b := in.w, in.b
	output := w.r.g.annotations
	if output == nil {
		return errs.E(errs.Internal, op, "the slice has no output for annotations")
	}
	dataset, err := w.r.dataset(b)
	if err != nil {
		return err
	}
	s, d := w.slot(output.exit).(*byteSlot), w.delta(output)
	start := len(s.buf)
	for i := range pending {
		x := &pending[i]
		if x.Ref.Kind != annotation.OnRun {
			x.Ref.Dataset = dataset
		}
		if x.Ref.Kind == annotation.OnRecord && x.Ref.Record == "" {
			x.Ref.Record = w.r.recordID(m, x)
		}
		if x.MaskedValues != nil {
			x.Masked.Record = contentID(x.MaskedValues)
		}
		if err := x.Check(); err != nil {
			return errs.E(errs.Invalid, op, "%w", err)
		}
		line, err := json.Marshal(&x.Annotation)
		if err != nil {
			return errs.E(errs.Invalid, op, "%w", err)
		}
		if len(line) >= annotation.MaxLine {
			return errs.E(errs.Invalid, op, "the annotation is %d bytes long, and the limit is %d", len(line), annotation.MaxLine).WithHint("use a shorter value or key")
		}
		s.buf = append(append(s.buf, line...), '\n')
	}
	n := int64(len(pending))
	s.rows, d.in, d.out, d.bytes = s.rows+n, d.in+n, d.out+n, d.bytes+int64(len(s.buf)-start)
	return w.limiter.add(w.res, len(s.buf)-start)
}
