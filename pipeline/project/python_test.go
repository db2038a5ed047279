package project

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/compile"
)

func TestSharedPythonStep(t *testing.T) {
	p := files{
		"lib/scores/score.py": "", "lib/scores/helper.py": "", "lib/scores/model/weights": "", "id.yaml": idContract,
		"lib/scores/out.yaml": strings.Replace(idContract, "name: id", "name: score", 1),
		"x/a.dsl": pipeline(`@use("lib/scores", as=money)`, `@source("file://in.csv") @contract("../id.yaml")`,
			`@step("money/score.py:Score", input=[id], output="money/out.yaml", files=["money/model"])`, sink("a")),
	}.mustCompile(t, "")
	step := p.Pipelines[0].Plan().Find("Score").Step.External
	if want := []string{"money/helper.py", "money/model/weights", "money/score.py"}; step.Script != "money/score.py" || !slices.Equal(step.Files, want) {
		t.Errorf("the bundle has %s and %v", step.Script, step.Files)
	}
	local, err := compile.Compile(t.Context(), filepath.Join(p.Root, "x", "a.dsl"))
	if err != nil {
		t.Fatal(err)
	}
	if got := local.Plans[0].Find("Score").Step.External.Script; got != filepath.Join(p.Root, "lib", "scores", "score.py") {
		t.Errorf("a local run starts %s", got)
	}
}
