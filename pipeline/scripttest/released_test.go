package scripttest

import (
	"context"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/tools/released"
)

// The scripts come from git, so -update cannot hide a changed result. Scripts that expect an error are left out, because
// a later release may accept more.
func TestScriptsOfThePreviousRelease(t *testing.T) {
	patterns := []string{"pipeline/operator/*/testdata/*.txt", "pipeline/scripttest/testdata/*.txt"}
	root := released.Source(t, patterns...)
	for _, pattern := range patterns {
		paths, err := filepath.Glob(filepath.Join(root, pattern))
		if err != nil || len(paths) == 0 {
			t.Fatalf("no scripts match %s: %v", pattern, err)
		}
		for _, path := range paths {
			a, err := txtar.ParseFile(path)
			if err != nil {
				t.Fatal(err)
			}
			s, err := parse(a)
			if err != nil {
				t.Fatalf("%s: %v", path, err)
			}
			if _, fails := s.expected[wantError]; fails {
				continue
			}
			t.Run(strings.TrimPrefix(path, root+"/pipeline/"), func(t *testing.T) {
				t.Parallel()
				got, _ := s.run(t, Modes[0]) // An error is among the differences.
				for _, d := range s.differences(got, Modes[0]) {
					t.Error(d)
				}
				s.checkCompilesForRelease(t)
			})
		}
	}
}

// checkCompilesForRelease checks that the script can be submitted to a cluster of the previous release.
func (s *script) checkCompilesForRelease(t *testing.T) {
	t.Helper()
	ctx := compile.WithPlanLimit(t.Context(), func(context.Context) (int, error) { return compile.MinPlanLimit, nil })
	r, err := compile.Source(ctx, s.writeInputs(t), pipelineFile, []byte(s.dsl))
	if err != nil {
		t.Fatal(err)
	}
	if r.Diags.HasErrors() {
		t.Error(r.Diags.Render())
	}
}
