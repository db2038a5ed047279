package admission

import (
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Mask has the sinks of a run mask their pii columns, because its herd says so. It refuses a plan that would write one in
// clear.
func Mask(s *model.Spec, p *plan.Plan) error {
	const op = "submit run"
	for i := range p.Blocks {
		b := &p.Blocks[i]
		if !p.WritesPII(b) {
			continue
		}
		if p.Version < 2 {
			return errs.E(errs.Invalid, op, "herd %s masks personal data, and the bundle was built by a release that cannot", s.Herd).
				WithField("bundle_digest").WithHint("build it again")
		}
		schema, _ := p.SchemaOf(b)
		if err := plan.CheckMask(schema.Fields); err != nil {
			return errs.E(errs.Invalid, op, "herd %s masks personal data, and in sink %s %w", s.Herd, b.Name, err).
				At(place(b.Pos)).WithHint("%s", plan.MaskHint)
		}
		s.Mask = true
	}
	return nil
}
