package admission

import (
	"slices"

	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// ChooseArch lets the slices run on each architecture that their bundle has programs for.
func ChooseArch(s *model.Spec, p *plan.Plan) error {
	amd64, arm64 := p.RunsOn("amd64"), p.RunsOn("arm64")
	for i := range s.Slices {
		sl := &s.Slices[i]
		if !arm64 && slices.Contains(sl.Labels, model.LabelARM64) {
			return errs.E(errs.Invalid, "submit run", "slice %s asks for arm64, and the bundle's programs are for amd64", sl.Name).
				WithField("bundle_digest").WithHint("build or run the pipeline with --arch amd64,arm64")
		}
		if sl.Portable = amd64 && arm64; !amd64 {
			sl.Labels = append(sl.Labels, model.LabelARM64)
		}
	}
	return nil
}
