package rules

import (
	"testing"

	"github.com/runink/runink/pipeline/logical"
)

func TestInputNeedsOnlyTheNearestConditions(t *testing.T) {
	var rel logical.Relation = &logical.Opaque{}
	var inputs []*logical.Input
	for step := range 3 * maxPassed {
		in := &logical.Input{In: rel, Tests: []*logical.Expr{logical.BoundsTest(step, "")}}
		inputs, rel = append(inputs, in), &logical.Step{In: in}
	}
	needed := ForSteps(nil).OptimizeSteps([]*logical.SharedResult{{Rel: rel}}).Needed[inputs[0]]
	if len(needed) != 1+maxPassed {
		t.Fatalf("the first input has %d conditions, want its own and %d others", len(needed), maxPassed)
	}
	for step, c := range needed {
		if c.At != step {
			t.Errorf("condition %d comes from step %d", step, c.At)
		}
	}
}
