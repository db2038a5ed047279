package rules

import (
	"slices"

	"github.com/runink/runink/pipeline/logical"
)

// Steps is what the rules have found out about the steps of a pipeline.
type Steps struct {
	// Needed holds, for each input, conditions without which a row affects no result and no dead letter. The steps that
	// they come from still apply them, so any of them may be ignored.
	Needed map[*logical.Input][]*logical.Expr
	// Optimized holds the relation that each step may compute in place of its own.
	Optimized map[*logical.Step]logical.Relation
}

// ForSteps returns the optimizer for the steps of a pipeline. It has the rules that keep the order of rows.
func ForSteps(disabled []Rule) *Optimizer {
	return &Optimizer{
		estimator: newEstimator(), disabled: disabled, shared: map[logical.Relation]*logical.SharedResult{},
		expand: func(logical.Relation) logical.Relation { return nil },
		steps:  Steps{map[*logical.Input][]*logical.Expr{}, map[*logical.Step]logical.Relation{}},
	}
}

// OptimizeSteps applies the rules to the outputs of a pipeline, and to all steps above them.
func (o *Optimizer) OptimizeSteps(outputs []*logical.SharedResult) Steps {
	for _, s := range outputs {
		o.pushDown(&logical.Reuse{Of: s, Columns: s.Columns}, nil)
	}
	return o.steps
}

func (o *Optimizer) pushIntoStep(r *logical.Step, conditions []*logical.Expr) logical.Relation {
	below, above := partition(conditions, func(*logical.Expr) bool { return !r.RejectsRows && !r.Measured })
	out := *r
	out.In = o.pushDown(r.In, below)
	o.steps.Optimized[r] = out.In
	return logical.Where(&out, above...)
}

// maxPassed limits the conditions that pass from a step to its input; those of the nearest steps come first. Without a
// limit, a chain of filters would take quadratic time and memory.
const maxPassed = 64

func (o *Optimizer) pushIntoInput(r *logical.Input, conditions []*logical.Expr) logical.Relation {
	below, above := partition(conditions, func(*logical.Expr) bool { return !r.Counted })
	if len(below) > maxPassed {
		below, above = below[:maxPassed], append(above, below[maxPassed:]...)
	}
	if o.applies(PushFilters) {
		below = slices.Concat(r.Tests, below)
	}
	o.steps.Needed[r] = below
	out := *r
	out.In = o.pushDown(r.In, below)
	return logical.Where(&out, above...)
}
