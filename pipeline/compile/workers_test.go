package compile_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
)

// compileBlocks compiles a pipeline that starts with the source rows, which has three columns.
func compileBlocks(ctx context.Context, t *testing.T, header string, blocks ...string) *compile.Result {
	t.Helper()
	dir := t.TempDir()
	for name, text := range map[string]string{
		"rows.csv": "id,key,amount\n1,2,3\n", "step.py": "def f(rows): return rows['id']\n",
		"x.yaml": "{apiVersion: v3.1.0, kind: DataContract, id: x, version: 1.0.0, status: active, schema: [{name: x, properties: [{name: x, logicalType: integer}]}]}",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	blocks = slices.Concat([]string{header + "\nFeature: F\n\nScenario: S", `@source("file://rows.csv")`}, blocks, []string{`@dlq("file://bad.jsonl")`})
	r, err := compile.Source(ctx, dir, "p.dsl", []byte(strings.Join(blocks, "\n\n")))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

const (
	language05 = `@language("0.5")`
	fileSink   = `@sink("file://out.csv")`
	pythonStep = `@step("step.py:f", name="model", input=[id], output="x.yaml")`
)

// describeSlices returns the copies or the pool size of each slice.
func describeSlices(p *plan.Plan) string {
	var all []string
	for i, sl := range p.Slices {
		switch {
		case sl.Copy > 0:
		case sl.Copies > 0:
			all = append(all, fmt.Sprint(sl.Copies, " copies"))
		default:
			all = append(all, fmt.Sprint("pool of ", p.PoolOf(&p.Slices[i]).Size))
		}
	}
	return strings.Join(all, ", ")
}

func TestParallelMeansWorkers(t *testing.T) {
	const sort = `@step("sort", by=[amount]) @parallel(3)`
	for name, test := range map[string]struct {
		header string
		limit  int
		blocks []string
		want   string
	}{
		"built-in steps":         {language05, 5, []string{sort, `@step("derive", n="id") @parallel(4, key=[key])`, `@step("limit", n=1)`}, "pool of 4"},
		"user code":              {language05, 5, []string{pythonStep + ` @parallel(3)`, `@step("limit", n=1)`}, "pool of 0, pool of 3, pool of 0"},
		"key and row order":      {language05, 5, []string{pythonStep + ` @parallel(3, key=[key])`, `@step("limit", n=1)`}, "E214"},
		"key and another key":    {language05, 5, []string{pythonStep + ` @parallel(3, key=[key])`, `@step("distinct", key=[amount])`}, "E214"},
		"key and the same key":   {language05, 5, []string{pythonStep + ` @parallel(3, key=[key])`, `@step("distinct", key=[key])`}, "pool of 0, pool of 3, pool of 0"},
		"language 0.4":           {"", 5, []string{sort}, "pool of 0, 3 copies, pool of 0"},
		"a cluster of 0.4":       {language05, 4, []string{sort}, "pool of 0, 3 copies, pool of 0"},
		"tasks cannot divide it": {language05, 5, []string{sort, `@step("sample", n=1)`}, "pool of 0, 3 copies, pool of 0"},
	} {
		t.Run(name, func(t *testing.T) {
			ctx := compile.WithPlanLimit(t.Context(), func(context.Context) (int, error) { return test.limit, nil })
			r := compileBlocks(ctx, t, test.header, append(test.blocks, fileSink)...)
			if r.Diags.HasErrors() {
				if got := r.Diags.Render(); !strings.Contains(got, test.want) {
					t.Errorf("got %s, want %s", got, test.want)
				}
				return
			}
			if p := r.Plans[0]; describeSlices(p) != test.want || p.Version > test.limit {
				t.Errorf("got %s in version %d, want %s", describeSlices(p), p.Version, test.want)
			}
		})
	}
}

func withTasks(ctx context.Context, runsTasks bool) context.Context {
	return compile.WithTaskCheck(ctx, func(context.Context) (bool, error) { return runsTasks, nil })
}

func TestParallelInLanguage04(t *testing.T) {
	const sort, copies = `@step("sort", by=[amount]) @parallel(3)`, "pool of 0, 3 copies, pool of 0"
	branches := []string{`@step("filter", name="low", where="id < 5")`, `@step("filter", name="high", from="rows", where="id > 7")`, `@step("union", from=[low, high])`}
	for name, test := range map[string]struct {
		runsTasks bool
		blocks    []string
		want      string
	}{
		"tasks":                  {true, []string{sort}, "pool of 3"},
		"an order is kept":       {true, []string{`@step("distinct") @parallel(3)`, `@step("limit", n=1)`}, "pool of 3"},
		"older workers":          {false, []string{sort}, copies},
		"branches interleave":    {true, append(branches, sort), copies},
		"a slice is colocated":   {true, []string{sort + ` @affinity(colocate_with="step:rows")`}, "pool of 1, 3 copies, pool of 1"},
		"tasks cannot divide it": {true, []string{sort, `@step("sample", n=1)`}, copies},
	} {
		t.Run(name, func(t *testing.T) {
			r := compileBlocks(withTasks(t.Context(), test.runsTasks), t, "", append(test.blocks, fileSink)...)
			if r.Diags.HasErrors() {
				t.Fatal(r.Diags.Render())
			}
			if p := r.Plans[0]; describeSlices(p) != test.want || (p.Version < 5) != strings.Contains(test.want, "copies") {
				t.Errorf("got %s in version %d, want %s", describeSlices(p), p.Version, test.want)
			}
		})
	}
}

func TestEdgesCarryOnlyTheColumnsInUse(t *testing.T) {
	for header, want := range map[string]int{language05: 2, "": 3} {
		r := compileBlocks(t.Context(), t, header, `@step("select", fields=[id, amount]) @requires(memory=70Mi)`, fileSink)
		if r.Diags.HasErrors() {
			t.Fatal(r.Diags.Render())
		}
		p := r.Plans[0]
		edge := p.Edges[slices.IndexFunc(p.Edges, func(e plan.Edge) bool { return e.Remote })]
		if got := len(p.Schemas[edge.Schema].Fields); got != want {
			t.Errorf("%q: the edge has %d columns, want %d", header, got, want)
		}
	}
}
