package runs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// A run may hold the only copy of rows: its file outputs, and the dead letters of rows that are still in a table. Retention
// skips such a run until a later one has replaced those rows.

// outputKeeper decides which runs retention skips. It remembers the finished runs that it has seen, which do not change.
type outputKeeper struct {
	runs map[string]keptOutput
}

// keptOutput describes the rows that only a run has.
type keptOutput struct {
	// target is equal for the runs that replace each other's rows. It is "" if the run has committed nothing.
	target string
	// hasRows is true if the run stores rows. isPermanent is true if no later run replaces them.
	hasRows, isPermanent bool
}

// keptRuns returns those of the finished runs, which are listed oldest first, that must stay.
func (m *Manager) keptRuns(ctx context.Context, v barn.View, k *outputKeeper, ids []string) (map[string]bool, error) {
	if k.runs == nil || len(k.runs) > 2*len(ids) { // Most entries are of deleted runs.
		k.runs = map[string]keptOutput{}
	}
	kept, isReplaced := map[string]bool{}, map[string]bool{}
	for _, id := range slices.Backward(ids) {
		output, isKnown := k.runs[id]
		if !isKnown {
			var err error
			if output, err = m.outputOf(ctx, v, id); err != nil {
				return nil, err
			}
			k.runs[id] = output
		}
		if output.hasRows && (output.isPermanent || !isReplaced[output.target]) {
			kept[id] = true
		}
		isReplaced[output.target] = true
	}
	return kept, nil
}

func (m *Manager) outputOf(ctx context.Context, v barn.View, id string) (out keptOutput, _ error) {
	spec, st, err := model.ReadRun(v, "apply retention", id)
	if err != nil || !st.HasCommitted() {
		return out, err
	}
	p, err := m.plan(ctx, "apply retention", spec.BundleDigest)
	if errors.Is(err, errs.NotFound) { // Without its bundle, nothing says that the rows are replaced.
		p = &plan.Plan{}
	} else if err != nil {
		return out, err
	}
	return keptOutputOf(&spec, &st, p), nil
}

func keptOutputOf(spec *model.Spec, st *model.State, p *plan.Plan) (out keptOutput) {
	var hasFiles, hasDeadLetters, accumulates bool
	params := []string{plan.ParamPartition}
	for _, o := range st.Outputs {
		hasRows := slices.ContainsFunc(o.Parts, func(p model.Part) bool { return p.Rows > 0 })
		switch b := p.Find(o.Block); {
		case b == nil:
			hasFiles = hasFiles || hasRows
		case b.Kind == plan.KindDLQ:
			hasDeadLetters = hasDeadLetters || hasRows
		case b.Kind == plan.KindSink:
			hasFiles = hasFiles || hasRows && b.Connector == nil && strings.HasPrefix(b.URI, "file://")
			accumulates = accumulates || b.URI != "-" && !b.Replaces()
			params = append(params, b.TargetParams()...)
		}
	}
	out.target = spec.Herd + "/" + spec.Name
	for _, name := range params {
		out.target += fmt.Sprintf(" %s=%q", name, spec.Params[name])
	}
	isIncremental := spec.Stream != nil || slices.ContainsFunc(spec.Slices, func(sl model.SliceSpec) bool { return sl.Resume })
	out.hasRows, out.isPermanent = hasFiles || hasDeadLetters, hasFiles && isIncremental || hasDeadLetters && accumulates
	return out
}
