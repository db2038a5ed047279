// Package exec describes Python steps and exec steps to the compiler. Package execstep runs them; it is separate
// because it links Arrow, which the small engine leaves out.
package exec

import (
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
)

// Def defines the exec step.
var Def = operator.Def{Name: string(plan.StepExec), Properties: func(*plan.Step) operator.Properties {
	return operator.Properties{FixedTypes: true, Isolated: true}
}}
