package streamsql

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/bundle"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/e2e/processes"
	"github.com/runink/runink/tools/released"
	"github.com/runink/runink/tools/testenv"
)

func TestReleasedCheckpointsWithStoredPlans(t *testing.T) {
	if commit, binDir, ok := strings.Cut(os.Getenv(released.EnvCapture), "="); ok {
		capture(t, commit, binDir)
		return
	}
	forEachPipeline(t, released.SinceSQL(), fromCheckpoint(storedPlan, currentEngine))
}

func TestReleasedCheckpointsWithNewPlans(t *testing.T) {
	forEachPipeline(t, released.SinceSQL(), fromCheckpoint(newPlan, currentEngine))
}

//test:covers pipeline internal/plan internal/checkpoint
func TestReleasedResultsFromScratch(t *testing.T) {
	t.Run("stored", func(t *testing.T) { forEachPipeline(t, released.SinceSQL(), fromScratch(storedPlan, currentEngine)) })
	t.Run("new", func(t *testing.T) { forEachPipeline(t, released.SinceSQL(), fromScratch(newPlan, currentEngine)) })
}

// Sites upgrade the CLI before their cluster.
//
//test:covers pipeline/sql pipeline/compile pipeline/expr internal/plan
func TestNewPlansOnThePreviousRelease(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	testenv.Needs(t, "git")
	program, err := processes.Build(t.Context(), released.Newest(), false)
	must(t, err)
	previous := releasedEngine(filepath.Dir(string(program)))
	commits := []string{released.Newest()}
	t.Run("scratch", func(t *testing.T) { forEachPipeline(t, commits, fromScratch(newPlan, previous)) })
	t.Run("checkpoint", func(t *testing.T) { forEachPipeline(t, commits, fromCheckpoint(newPlan, previous)) })
}

// forEachPipeline runs the stored pipelines of some releases, and compares their results with the stored ones.
func forEachPipeline(t *testing.T, commits []string, run func(*workspace)) {
	testenv.Needs(t, testenv.Time)
	for _, commit := range commits {
		archive := released.UnpackSQL(t, commit)
		entries, err := os.ReadDir(filepath.Join(archive, released.SQLPipelines))
		must(t, err)
		for _, entry := range entries {
			t.Run(commit+"-"+entry.Name(), func(t *testing.T) {
				t.Parallel()
				w := newWorkspace(t, archive, entry.Name())
				run(w)
				w.checkResults()
			})
		}
	}
}

func fromCheckpoint(planOf func(*workspace) []byte, run engine) func(*workspace) {
	return func(w *workspace) {
		w.restoreCheckpoint()
		w.runSecondHalf(run, planOf(w))
	}
}

func fromScratch(planOf func(*workspace) []byte, run engine) func(*workspace) {
	return func(w *workspace) {
		p := planOf(w)
		w.runFirstHalf(run, p)
		w.runSecondHalf(run, p)
	}
}

func storedPlan(w *workspace) []byte { return readFile(w.t, w.stored, planFile) }

// newPlan compiles the pipeline as `runink run` does: sources keep the columns that a checkpoint records.
func newPlan(w *workspace) []byte {
	ctx := compile.WithInferredSources(w.t.Context(), func(_, _ string) (map[string]plan.InferredSource, error) {
		return local.ReadInferredSources(filepath.Join(w.dir, stateDir))
	})
	result, err := compile.CompileForCluster(ctx, w.copyPipeline())
	must(w.t, err)
	if result.Diags.HasErrors() {
		w.t.Fatal(result.Diags.Render())
	}
	encoded, err := bundle.EncodePlan(result.Plans[0])
	must(w.t, err)
	return encoded
}
