package admission

import (
	"slices"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
)

// addStream validates the streaming options of a request and, for a streaming pipeline, fills in s.Stream.
func addStream(s *model.Spec, p *plan.Plan, req *apiv1.SubmitRunRequest) error {
	const op = "submit run"
	change := req.GetStream()
	switch requested := change.GetReplace() || change.GetRollback() || change.GetAccept() || len(change.GetDropState()) > 0; {
	case p.Stream == nil && requested:
		return errs.E(errs.Invalid, op, "the pipeline is not a streaming pipeline").WithField("stream").WithHint("remove the streaming options, or add follow=true to a source")
	case p.Stream == nil:
		return nil
	case change.GetRollback() && req.Reread:
		return errs.E(errs.Invalid, op, "cannot both roll back and start from scratch").WithField("reread").WithHint("remove --rollback or --reread")
	case change.GetReplace() && len(req.GetTerms().GetDependencies()) > 0:
		return errs.E(errs.Invalid, op, "a run with dependencies cannot replace another, because the stream would stop while it waits").
			WithField("terms.dependencies").WithHint("wait for the dependencies with `runink watch`, or stop the stream first and remove --replace")
	}
	layout, err := checkpoint.LayoutOf(p, s.Expand)
	if err != nil {
		return errs.E(errs.Invalid, op, "%w", err).WithField("params")
	}
	s.Stream = &model.StreamSpec{Layout: layout, Dropped: change.GetDropState(), Replace: change.GetReplace(), Rollback: change.GetRollback(), Accept: change.GetAccept()}
	s.Stream.InferredSources = p.Stream.InferredSources
	for i := range p.Blocks {
		if b := &p.Blocks[i]; b.Kind.Output() && b.Connector == nil {
			s.Stream.Stored = append(s.Stream.Stored, b.Name)
		}
	}
	for i := range s.Slices {
		if step := p.ScaledBy(&p.Slices[i]); step != "" {
			mapsx.Init(&s.Stream.Copies)
			s.Stream.Copies[step]++
		}
		if sl := &s.Slices[i]; sl.List == "" {
			sl.Sinks, sl.DeadLetter = nil, ""
		}
	}
	return nil
}

// RejectLocalFiles rejects a streaming pipeline that depends on one machine's local files. overridden lists the
// sources whose URI is overridden with a file.
func RejectLocalFiles(p *plan.Plan, overridden []string) error {
	const op = "submit run"
	for i := range p.Blocks {
		switch b := &p.Blocks[i]; {
		case !b.IsStreaming():
		case b.Kind == plan.KindSource && (b.Connector == nil || slices.Contains(overridden, b.Name)):
			return errs.E(errs.Invalid, op, "source %s follows local files, which a cluster cannot access", b.Name).At(b.Pos.Place()).
				WithHint("use an s3:// or smb:// source, or add --local")
		case b.Kind == plan.KindSink && b.Connector == nil && b.Flow.Numbered:
			return errs.E(errs.Invalid, op, "sink %s writes a series of files, but a cluster stores only one file per sink", b.Name).At(b.Pos.Place()).
				WithHint("write to s3:// or smb://, or to a single JSON lines or CSV file")
		}
	}
	return nil
}
