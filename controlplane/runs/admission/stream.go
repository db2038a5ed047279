package admission

import (
	"slices"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// addStream adds what a run needs whose sources never end.
func addStream(s *model.Spec, p *plan.Plan, req *apiv1.SubmitRunRequest) error {
	const op = "submit run"
	change := req.GetStream()
	switch asked := change.GetReplace() || change.GetRollback() || change.GetAccept() || len(change.GetDropState()) > 0; {
	case p.Stream == nil && asked:
		return errs.E(errs.Invalid, op, "the pipeline takes no checkpoints").WithField("stream").WithHint("leave it out, or add follow=true to a source")
	case p.Stream == nil:
		return nil
	case change.GetRollback() && req.Reread:
		return errs.E(errs.Invalid, op, "a run cannot both go back and begin afresh").WithField("reread").WithHint("leave out --rollback or --reread")
	case len(req.GetTerms().GetDependencies()) > 0:
		return errs.E(errs.Unimplemented, op, "a pipeline that never ends cannot wait for others").WithField("terms.dependencies").WithHint("leave out --dependency")
	}
	layout, err := checkpoint.LayoutOf(p, s.Expand)
	if err != nil {
		return errs.E(errs.Invalid, op, "%w", err).WithField("params")
	}
	s.Stream = &model.StreamSpec{Layout: layout, Dropped: change.GetDropState(), Replace: change.GetReplace(), Rollback: change.GetRollback(), Accept: change.GetAccept()}
	s.Stream.Found = p.Stream.Found
	for i := range p.Blocks {
		if b := &p.Blocks[i]; b.Kind.Output() && b.Outside == nil {
			s.Stream.Stored = append(s.Stream.Stored, b.Name)
		}
	}
	for i := range s.Slices {
		if step := p.ScaledBy(&p.Slices[i]); step != "" {
			if s.Stream.Copies == nil {
				s.Stream.Copies = map[string]int32{}
			}
			s.Stream.Copies[step]++
		}
		if sl := &s.Slices[i]; sl.List == "" {
			sl.Sinks, sl.Letters, sl.Labels = nil, "", append(sl.Labels, model.LabelStreams)
		}
	}
	return nil
}

// RefuseFiles refuses an endless pipeline that needs the files of one machine. given are the sources that get a file in
// place of their URI.
func RefuseFiles(p *plan.Plan, given []string) error {
	const op = "submit run"
	for i := range p.Blocks {
		switch b := &p.Blocks[i]; {
		case !b.Endless():
		case b.Kind == plan.KindSource && (b.Outside == nil || slices.Contains(given, b.Name)):
			return errs.E(errs.Invalid, op, "source %s follows files of this machine, which a cluster cannot see", b.Name).At(place(b.Pos)).
				WithHint("follow s3:// or smb://, or add --local")
		case b.Kind == plan.KindSink && b.Outside == nil && b.Flow.Numbered:
			return errs.E(errs.Invalid, op, "sink %s writes a new file again and again, and a cluster keeps one file for a sink", b.Name).At(place(b.Pos)).
				WithHint("write to s3:// or smb://, or to one file of JSON lines or CSV")
		}
	}
	return nil
}
