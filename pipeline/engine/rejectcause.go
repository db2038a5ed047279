package engine

import (
	"errors"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/sdk"
)

// conversionFailure describes a conversion error of a built-in step without its value, or returns "" for any other error.
func (r *Run) conversionFailure(b *block, rej *sdk.Reject) string {
	if rej.Kind != sdk.KindStep || !errors.Is(rej.Err, ops.ErrConvert) || b.Step == nil || b.Step.Func != "" {
		return ""
	}
	var columns []string
	for _, e := range append(slices.Clip(b.Step.Exprs), plan.Named{Expr: b.Step.Where}) {
		n, err := expr.Parse(e.Expr, r.job.Plan.Schemas[b.In[0]].Fields, r.job.Plan.Params)
		if err == nil && (n.FailsOnValues() || b.Step.Kind == plan.StepCast) { // The calls of an aggregate are no expressions.
			columns = append(columns, n.Fields()...)
		}
	}
	if len(columns) == 0 {
		return "cannot convert a value"
	}
	slices.Sort(columns)
	return "cannot convert a value of column " + strings.Join(slices.Compact(columns), " or ")
}
