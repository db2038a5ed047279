package admission

import (
	"errors"
	"slices"
	"testing"

	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/plan"
)

func TestRequirePlanVersion(t *testing.T) {
	for name, c := range map[string]struct {
		plan   int
		state  uint16
		labels []string
		err    error
	}{
		"old plan, old control nodes": {4, 4, nil, nil},
		"old plan, any worker":        {4, 5, nil, nil},
		"new plan, old control nodes": {5, 4, nil, errs.Unimplemented},
		"new plan, upgraded workers":  {5, 5, []string{feature.NodePlanVersion5}, nil},
	} {
		s := &model.Spec{Slices: make([]model.SliceSpec, 2)}
		if err := RequirePlanVersion(s, &plan.Plan{Version: c.plan}, c.state); !errors.Is(err, c.err) || !slices.Equal(s.Slices[1].Labels, c.labels) {
			t.Errorf("%s: got labels %q and %v", name, s.Slices[1].Labels, err)
		}
	}
}

func TestPrecisionsNeedStateVersion5(t *testing.T) {
	inPlan := map[string]plan.InferredSource{"t": {Precisions: map[string]string{"v": "2"}}}
	for _, state := range []uint16{4, 5} {
		s := &model.Spec{Stream: &model.StreamSpec{InferredSources: inPlan}}
		err := RequirePlanVersion(s, &plan.Plan{Version: 4}, state)
		if got := s.Stream.InferredSources["t"].Precisions; err != nil || (got != nil) != (state == 5) {
			t.Errorf("state version %d: got %v and %v", state, got, err)
		}
	}
}
