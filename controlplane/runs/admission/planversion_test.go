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
		"old plan, old control nodes": {5, 5, nil, nil},
		"old plan, any worker":        {5, 6, nil, nil},
		"new plan, old control nodes": {6, 5, nil, errs.Unimplemented},
		"new plan, upgraded workers":  {6, 6, []string{feature.NodePlanVersion6}, nil},
	} {
		s := &model.Spec{Slices: make([]model.SliceSpec, 2)}
		if err := RequirePlanVersion(s, &plan.Plan{Version: c.plan}, c.state); !errors.Is(err, c.err) || !slices.Equal(s.Slices[1].Labels, c.labels) {
			t.Errorf("%s: got labels %q and %v", name, s.Slices[1].Labels, err)
		}
	}
}
