package admission

import (
	"fmt"
	"slices"

	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Mask makes a run's sinks mask their PII columns, for a herd that requires masking. It rejects a plan that would
// write such a column unmasked.
func Mask(s *model.Spec, p *plan.Plan) error {
	const op = "submit run"
	for i := range p.Blocks {
		b := &p.Blocks[i]
		if !p.WritesPII(b) {
			continue
		}
		if p.Version < 2 {
			return errs.E(errs.Invalid, op, "herd %s masks personal data, but the bundle was built by a release that does not support masking", s.Herd).
				WithField("bundle_digest").WithHint("rebuild the bundle")
		}
		schema, _ := p.SchemaOf(b)
		if err := plan.CheckMask(schema.Fields); err != nil {
			return errs.E(errs.Invalid, op, "herd %s masks personal data, but in sink %s %w", s.Herd, b.Name, err).
				At(b.Pos.Place()).WithHint("%s", plan.MaskHint)
		}
		s.Mask = true
	}
	return nil
}

// CheckMarks rejects a run that would expose a column that the catalog marks as PII. marked is built with those marks.
// applied is false if the slices will not see them; see plan.ProgramReadsMarks.
func CheckMarks(s *model.Spec, built, marked *plan.Plan, applied bool) (warnings []string, err error) {
	for i := range marked.Blocks {
		b := &marked.Blocks[i]
		if b.Mask && !marked.WritesPII(b) {
			return nil, errs.E(errs.Invalid, "submit run", "sink %s has no PII columns to mask", b.Name).At(b.Pos.Place()).
				WithHint("mark the columns as PII in their contract or in the catalog, or remove mask=")
		}
		for _, in := range b.In {
			for _, column := range marked.AddedMarks(built, in) {
				subject := fmt.Sprintf("column %q of %s %s is personal data according to the catalog", column, b.Kind, b.Name)
				refuse := func(reason string) *errs.Error {
					return errs.E(errs.Invalid, "submit run", "%s, %s", subject, reason).At(b.Pos.Place())
				}
				masks := b.Kind == plan.KindSink && (b.Mask || s.Mask)
				switch {
				case b.UsesLLM() && slices.Contains(b.Step.LLM.Input, column) && !slices.Contains(b.Step.LLM.AllowPII, column):
					return nil, refuse("and would be sent to a language model").WithHint("remove it from input=, or allow it with allow_pii=[%s]", column)
				case !applied:
					if b.Kind == plan.KindSink || b.Annotates != nil || b.IsStreaming() && marked.StateOf(b) != nil {
						warnings = append(warnings, subject+", but a bundle with Go steps from an earlier release stores it like any other column; rebuild the bundle")
					}
				case masks && plan.CheckMask(marked.Schemas[in].Fields) != nil:
					return nil, refuse("but only strings and nullable columns can be masked").WithHint("%s", plan.MaskHint)
				case masks:
					warnings = append(warnings, subject+", so the sink masks it")
				}
			}
		}
	}
	return warnings, nil
}
