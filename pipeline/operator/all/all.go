// Package all lists the built-in steps.
package all

import (
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/operator/aggregate"
	"github.com/runink/runink/pipeline/operator/ask"
	"github.com/runink/runink/pipeline/operator/cast"
	"github.com/runink/runink/pipeline/operator/changelog"
	"github.com/runink/runink/pipeline/operator/convert"
	"github.com/runink/runink/pipeline/operator/countkeys"
	"github.com/runink/runink/pipeline/operator/derive"
	"github.com/runink/runink/pipeline/operator/distinct"
	"github.com/runink/runink/pipeline/operator/exec"
	"github.com/runink/runink/pipeline/operator/explode"
	"github.com/runink/runink/pipeline/operator/filter"
	"github.com/runink/runink/pipeline/operator/join"
	"github.com/runink/runink/pipeline/operator/joinfilter"
	"github.com/runink/runink/pipeline/operator/limit"
	"github.com/runink/runink/pipeline/operator/pivot"
	"github.com/runink/runink/pipeline/operator/recursive"
	"github.com/runink/runink/pipeline/operator/rename"
	"github.com/runink/runink/pipeline/operator/sample"
	selection "github.com/runink/runink/pipeline/operator/select"
	"github.com/runink/runink/pipeline/operator/series"
	"github.com/runink/runink/pipeline/operator/sort"
	"github.com/runink/runink/pipeline/operator/top"
	"github.com/runink/runink/pipeline/operator/union"
	"github.com/runink/runink/pipeline/operator/unpivot"
	"github.com/runink/runink/pipeline/operator/window"
)

// Steps lists the built-in steps in the order in which docs/reference/language.md shows them.
var Steps = []*operator.Def{
	&filter.Def,
	&selection.Def,
	&derive.Def,
	&aggregate.Def,
	&sort.Def,
	&limit.Def,
	&rename.Def,
	&distinct.Def,
	&union.Def, &union.Intersect, &union.Except,
	&join.Def,
	&sample.Def,
	&cast.Def,
	&explode.Def,
	&window.Def,
	&top.Def,
	&pivot.Def,
	&unpivot.Def,
	&ask.Def, &exec.Def,
	&countkeys.Def, &joinfilter.Def, &convert.Def, &series.Def,
	&recursive.Start, &recursive.Input, &recursive.End,
	&changelog.Table, &changelog.Snapshot, &changelog.Changes,
}

// Find returns the built-in step with the given name, or nil if there is none.
func Find(name string) *operator.Def {
	for _, d := range Steps {
		if d.Name == name {
			return d
		}
	}
	return nil
}

// Bind creates the operator for a built-in step.
func Bind(s *operator.Setup) (operator.Operator, error) {
	st := s.Block.Step
	if st.Func != "" || st.Kind == plan.StepMap || st.Kind == plan.StepPred || st.Kind == plan.StepFlatMap {
		return nil, errs.E(errs.Unimplemented, "bind step", "a Go %s step requires the bundle's own binary", st.Kind)
	}
	if d := Find(string(st.Kind)); d != nil && d.Bind != nil {
		return d.Bind(s)
	}
	return nil, errs.E(errs.Unimplemented, "bind step", "this engine version does not support %q steps", st.Kind).
		WithHint("the plan was built by a newer runink; install that version here too")
}
