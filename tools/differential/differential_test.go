package differential

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/expr"
)

const root = "../.."

func setting(t *testing.T, name string, otherwise uint64) uint64 {
	t.Helper()
	if os.Getenv(name) == "" {
		return otherwise
	}
	n, err := strconv.ParseUint(os.Getenv(name), 10, 64)
	if err != nil {
		t.Fatalf("%s must be a whole number: %v", name, err)
	}
	return n
}

func startJudge(t *testing.T) *judge {
	t.Helper()
	j, err := newJudge(context.WithoutCancel(t.Context()), root, t.TempDir())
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

// TestAgainstDuckDB runs RUNINK_TRIALS trials, whose seeds count up from RUNINK_SEED. It ends after RUNINK_DIFFERENCES
// trials that differ.
func TestAgainstDuckDB(t *testing.T) {
	first, trials, most := setting(t, "RUNINK_SEED", 1), setting(t, "RUNINK_TRIALS", 200), setting(t, "RUNINK_DIFFERENCES", 3)
	j := startJudge(t)
	var done, open, empty, differing uint64
	for ; done < trials && differing < most; done++ {
		seed := first + done
		whole := newTrial(seed, &cuts{})
		v, err := j.run(t.Context(), whole)
		switch {
		case err != nil:
			differing++
			t.Errorf("seed %d cannot be judged: %v\n%s\n%s", seed, err, whole.pipeline(), whole.query())
		case v.difference != "":
			differing++
			t.Error(j.report(t, seed, v))
		case v.open:
			open++
		case v.rows == 0:
			empty++
		}
		if (done+1)%5000 == 0 {
			t.Logf("%d trials are done", done+1)
		}
	}
	t.Logf("%d trials from seed %d: %d differ, %d have an open result, and %d give no rows", done, first, differing, open, empty)
	if done >= 200 && (open > done/5 || empty > done/2) {
		t.Error("too few trials have rows to compare")
	}
}

// report shrinks a trial that differs, and keeps its files in build/differential/SEED.
func (j *judge) report(t *testing.T, seed uint64, v verdict) string {
	small := shrink(seed, func(smaller *trial) bool {
		w, err := j.run(t.Context(), smaller)
		return err == nil && w.difference != "" && w.failed == v.failed
	})
	if w, err := j.run(t.Context(), small); err == nil && w.difference != "" {
		v = w
	} else {
		v.difference += "\n(it does not differ each time)"
	}
	kept := filepath.Join("build", "differential", fmt.Sprint(seed))
	if err := errors.Join(
		os.WriteFile(filepath.Join(j.dir, "pipeline.dsl"), []byte(small.pipeline()), 0o644),
		os.WriteFile(filepath.Join(j.dir, "query.sql"), []byte(small.query()+"\n"), 0o644),
		os.RemoveAll(filepath.Join(root, kept)),
		os.CopyFS(filepath.Join(root, kept), os.DirFS(j.dir)),
	); err != nil {
		t.Error(err)
	}
	return fmt.Sprintf("RUNINK_SEED=%d RUNINK_TRIALS=1, in the mode %q, shrunk into %s:\n%s\n%s\n%s", seed, small.mode.Name, kept,
		strings.Join(small.inputs, "\n"), strings.Join(small.blocks, "\n"), v.difference)
}

func TestDifferencesAreDocumented(t *testing.T) {
	for _, d := range differences {
		page, err := os.ReadFile(filepath.Join(root, "docs", d.page))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(strings.Join(strings.Fields(string(page)), " "), d.sentence) {
			t.Errorf("docs/%s does not say %q: quote its new words in differences.go, or give the SQL the new rule", d.page, d.sentence)
		}
	}
}

func TestEverythingIsTried(t *testing.T) {
	var pipelines strings.Builder
	for seed := range uint64(3000) {
		pipelines.WriteString(newTrial(seed, &cuts{}).pipeline())
	}
	tried := map[string]bool{}
	for _, word := range regexp.MustCompile(`@step\("\w+|="\w+\(|\w+\(`).FindAllString(pipelines.String(), -1) {
		tried[word], tried[strings.TrimPrefix(word, `="`)] = true, true
	}
	for _, step := range compile.Builtins() {
		if !tried[`@step("`+step.Name] {
			t.Errorf("no trial has the step %s: add it to steps.go", step.Name)
		}
	}
	for _, name := range expr.Aggregates {
		if !tried[`="`+name+"("] {
			t.Errorf("no trial has the aggregate %s: add it to aggregate.go", name)
		}
	}
	for _, f := range expr.Functions() {
		if !tried[f.Name()+"("] {
			t.Errorf("no trial has the function %s: add it to functions.go", f.Name())
		}
	}
}

// A pipeline that is changed behind the back of its SQL must differ, and shrink to the changed step.
func TestWrongResultIsFoundAndShrunk(t *testing.T) {
	j := startJudge(t)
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
	for seed := range uint64(1000) {
		if whole := newTrial(seed, &cuts{}); len(whole.blocks) > 4 && differs(whole) {
			if small := shrink(seed, differs); len(small.blocks) >= len(whole.blocks) || !differs(small) {
				t.Errorf("%s\nhas shrunk to\n%s", whole.pipeline(), small.pipeline())
			}
			return
		}
	}
	t.Error("no trial notices a sort in the wrong direction")
}
