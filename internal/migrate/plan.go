package migrate

import (
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Plan returns a valid plan in the form that the engine runs. Release 0.3 listed each pair of copies as an edge of its
// own. Such a plan becomes one of version 4, with one edge for all pairs. Any other plan is returned as it is.
//
// Blocks and slices keep their names, so the plan's counts, outputs and state keep theirs.
//
// Errors: Invalid if the plan connects only some pairs of copies, which no release has written.
func Plan(p *plan.Plan) (*plan.Plan, error) {
	converted := *p
	converted.Version, converted.Edges = 4, nil
	for _, e := range p.Edges {
		if !e.IsExtraCopy() {
			e.ID = len(converted.Edges)
			converted.Edges = append(converted.Edges, e)
		}
	}
	if len(converted.Edges) == len(p.Edges) {
		return p, nil
	}
	const op, hint = "convert the plan", "rebuild the bundle with `runink build`"
	if err := converted.Validate(); err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err).WithHint(hint)
	}
	channels := 0
	for i := range converted.Edges {
		for range converted.Channels(&converted.Edges[i]) {
			channels++
		}
	}
	if channels != len(p.Edges) {
		return nil, errs.E(errs.Invalid, op, "it has %d edges, but its copies need %d", len(p.Edges), channels).WithHint(hint)
	}
	return &converted, nil
}
