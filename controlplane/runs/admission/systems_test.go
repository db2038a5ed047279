package admission

import (
	"slices"
	"testing"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/plan"
)

func TestPinSystems(t *testing.T) {
	d := model.Directory{System: func(_ barn.Reader, _, name string) (*apiv1.SystemVersion, []string, error) {
		return &apiv1.SystemVersion{Digest: name}, []string{"pool=gpu"}, nil
	}}
	for name, c := range map[string]struct {
		step             plan.External
		pinned, rejected bool
	}{
		"Python with a system":    {step: plan.External{Script: "a.py", System: "ml"}, pinned: true},
		"Python without a system": {step: plan.External{Script: "a.py"}, rejected: true},
		"a program in the bundle": {step: plan.External{Command: []string{"./a"}}},
		"a program in $PATH":      {step: plan.External{Command: []string{"Rscript"}}, rejected: true},
	} {
		p := &plan.Plan{Blocks: []plan.Block{{Name: "a", Step: &plan.Step{External: &c.step}}}, Slices: []plan.Slice{{Blocks: []string{"a"}}}}
		s := &model.Spec{Linked: true, Slices: make([]model.SliceSpec, 1)}
		err := PinSystems(d, nil, s, p, false)
		if (err != nil) != c.rejected || slices.Contains(s.InputBlobs(), "ml") != c.pinned || slices.Contains(s.Slices[0].Labels, "pool=gpu") != c.pinned {
			t.Errorf("%s: got %+v, %v", name, s.Slices[0], err)
		}
	}
}

func TestPackagesMustBeAnInput(t *testing.T) {
	step := &plan.Block{Name: "a", Step: &plan.Step{External: &plan.External{Packages: &plan.Packages{Dir: "lib", Digest: "sha256:1", Size: 7}}}}
	for name, c := range map[string]struct {
		input    *apiv1.RunInput
		accepted bool
	}{
		"no input":        {},
		"another archive": {input: &apiv1.RunInput{Digest: "sha256:2"}},
		"the archive":     {input: &apiv1.RunInput{Digest: "sha256:1"}, accepted: true},
	} {
		s := &model.Spec{}
		if err := addPackages(s, step, c.input); (err == nil) != c.accepted || slices.Contains(s.InputBlobs(), "sha256:1") != c.accepted {
			t.Errorf("%s: the run keeps %v: %v", name, s.InputBlobs(), err)
		}
	}
}
