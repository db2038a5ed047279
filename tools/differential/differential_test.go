package differential

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/scripttest"
	"github.com/runink/runink/tools/testenv"
)

const root = "../.."

func startRunner(t *testing.T) *runner {
	t.Helper()
	j, err := newRunner(context.WithoutCancel(t.Context()), root, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := j.db.Close(); err != nil {
			t.Error(err)
		}
	})
	return j
}

// TestAgainstDuckDB runs RUNINK_TRIALS trials with consecutive seeds starting at RUNINK_SEED. It stops after
// RUNINK_DIFFERENCES mismatches.
func TestAgainstDuckDB(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	first, trials, maxDifferences := testenv.Uint(t, "RUNINK_SEED", 1), testenv.Uint(t, "RUNINK_TRIALS", 200), testenv.Uint(t, "RUNINK_DIFFERENCES", 3)
	if len(modes()) == 0 {
		t.Fatal("RUNINK_MODE matches none of scripttest.Modes")
	}
	j := startRunner(t)
	var done, unspecified, empty, differing uint64
	for ; done < trials && differing < maxDifferences; done++ {
		seed := first + done
		original := newTrial(seed, &shrinkState{})
		v, err := j.run(t.Context(), original)
		switch {
		case err != nil:
			differing++
			t.Errorf("cannot run seed %d: %v\n%s\n%s", seed, err, original.pipeline(), original.query())
		case v.difference != "":
			differing++
			t.Error(j.report(t, seed, v))
		case v.unspecified:
			unspecified++
		case v.rows == 0:
			empty++
		}
		if (done+1)%5000 == 0 {
			t.Logf("%d trials done", done+1)
		}
	}
	t.Logf("%d trials from seed %d: %d differ, %d have an unspecified result, and %d produce no rows", done, first, differing, unspecified, empty)
	t.Logf("%d failures were injected into the trials that ran as tasks", scripttest.InjectedFailures.Load())
	if done >= 200 && (unspecified > done/5 || empty > done/2) {
		t.Error("too few trials have rows to compare")
	}
}

// report shrinks a mismatching trial, saves its files in build/differential/SEED and returns a description.
func (j *runner) report(t *testing.T, seed uint64, v verdict) string {
	small := shrink(seed, func(smaller *trial) bool {
		w, err := j.run(t.Context(), smaller)
		return err == nil && w.difference != "" && w.failed == v.failed
	})
	if w, err := j.run(t.Context(), small); err == nil && w.difference != "" {
		v = w
	} else {
		v.difference += "\n(the difference is intermittent)"
	}
	savedDir := filepath.Join("build", "differential", fmt.Sprint(seed))
	if err := errors.Join(
		os.WriteFile(filepath.Join(j.dir, "pipeline.dsl"), []byte(small.pipeline()), 0o644),
		os.WriteFile(filepath.Join(j.dir, "query.sql"), []byte(small.query()+"\n"), 0o644),
		os.RemoveAll(filepath.Join(root, savedDir)),
		os.CopyFS(filepath.Join(root, savedDir), os.DirFS(j.dir)),
	); err != nil {
		t.Error(err)
	}
	return fmt.Sprintf("RUNINK_SEED=%d RUNINK_TRIALS=1, in the mode %q, shrunk into %s:\n%s\n%s\n%s", seed, small.mode.Name, savedDir,
		strings.Join(small.inputs, "\n"), strings.Join(small.blocks, "\n"), v.difference)
}

func TestDifferencesAreDocumented(t *testing.T) {
	for _, d := range differences {
		page, err := os.ReadFile(filepath.Join(root, "docs", d.page))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(strings.Join(strings.Fields(string(page)), " "), d.sentence) {
			t.Errorf("docs/%s does not contain %q: update the quotation in differences.go, or implement the new rule in the SQL", d.page, d.sentence)
		}
	}
}

func TestTrialsCoverAllStepsAndFunctions(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	var pipelines strings.Builder
	for seed := range uint64(3000) {
		pipelines.WriteString(newTrial(seed, &shrinkState{}).pipeline())
	}
	tried := map[string]bool{}
	for _, word := range regexp.MustCompile(`@step\("\w+|="\w+\(|\w+\(`).FindAllString(pipelines.String(), -1) {
		tried[word], tried[strings.TrimPrefix(word, `="`)] = true, true
	}
	for _, step := range compile.Builtins() {
		if !tried[`@step("`+step.Name] {
			t.Errorf("no trial uses the step %s: add it to steps.go", step.Name)
		}
	}
	for _, name := range expr.Aggregates {
		if !tried[`="`+name+"("] {
			t.Errorf("no trial uses the aggregate %s: add it to aggregate.go", name)
		}
	}
	for _, f := range expr.Functions() {
		if !tried[f.Name()+"("] {
			t.Errorf("no trial uses the function %s: add it to functions.go", f.Name())
		}
	}
}

// If a pipeline is modified but its SQL is not, the trial must report a difference and shrink to the modified step.
func TestWrongResultIsFoundAndShrunk(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	j := startRunner(t)
	differs := func(x *trial) bool {
		i := slices.IndexFunc(x.blocks, func(b string) bool { return strings.HasPrefix(b, `@step("sort"`) && strings.Contains(b, `"-`) })
		if i < 0 {
			return false
		}
		x.blocks[i] = strings.ReplaceAll(x.blocks[i], `"-`, `"`)
		v, err := j.run(t.Context(), x)
		if err != nil {
			t.Fatal(err)
		}
		return strings.HasPrefix(v.difference, "row 0 differs")
	}
	steps := func(x *trial) int { return strings.Count(x.pipeline(), "@step(") }
	for seed := range uint64(1000) {
		if original := newTrial(seed, &shrinkState{}); steps(original) > 1 && differs(original) {
			if small := shrink(seed, differs); steps(small) >= steps(original) || !differs(small) {
				t.Errorf("original pipeline:\n%s\nshrunk pipeline (want a smaller trial that still differs):\n%s", original.pipeline(), small.pipeline())
			}
			return
		}
	}
	t.Error("no trial detected a sort in the wrong direction")
}
