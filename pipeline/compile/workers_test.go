package compile_test

import (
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
func compileBlocks(t *testing.T, blocks ...string) *compile.Result {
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
	blocks = slices.Concat([]string{"Feature: F\n\nScenario: S", `@source("file://rows.csv")`}, blocks, []string{`@dlq("file://bad.jsonl")`})
	r, err := compile.Source(t.Context(), dir, "p.dsl", []byte(strings.Join(blocks, "\n\n")))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

const (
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
		blocks []string
		want   string
	}{
		"built-in steps":         {[]string{sort, `@step("derive", n="id") @parallel(4, key=[key])`, `@step("limit", n=1)`}, "pool of 4"},
		"user code":              {[]string{pythonStep + ` @parallel(3)`, `@step("limit", n=1)`}, "pool of 0, pool of 3, pool of 0"},
		"key and row order":      {[]string{pythonStep + ` @parallel(3, key=[key])`, `@step("limit", n=1)`}, "E214"},
		"key and another key":    {[]string{pythonStep + ` @parallel(3, key=[key])`, `@step("distinct", key=[amount])`}, "E214"},
		"key and the same key":   {[]string{pythonStep + ` @parallel(3, key=[key])`, `@step("distinct", key=[key])`}, "pool of 0, pool of 3, pool of 0"},
		"tasks cannot divide it": {[]string{sort, `@step("sample", n=1)`}, "pool of 0, 3 copies, pool of 0"},
	} {
		t.Run(name, func(t *testing.T) {
			r := compileBlocks(t, append(test.blocks, fileSink)...)
			if r.Diags.HasErrors() {
				if got := r.Diags.Render(); !strings.Contains(got, test.want) {
					t.Errorf("got %s, want %s", got, test.want)
				}
				return
			}
			if p := r.Plans[0]; describeSlices(p) != test.want {
				t.Errorf("got %s, want %s", describeSlices(p), test.want)
			}
		})
	}
}

func TestEdgesCarryOnlyTheColumnsInUse(t *testing.T) {
	r := compileBlocks(t, `@step("select", fields=[id, amount]) @requires(memory=70Mi)`, fileSink)
	if r.Diags.HasErrors() {
		t.Fatal(r.Diags.Render())
	}
	p := r.Plans[0]
	edge := p.Edges[slices.IndexFunc(p.Edges, func(e plan.Edge) bool { return e.Remote })]
	if got := len(p.Schemas[edge.Schema].Fields); got != 2 {
		t.Errorf("the edge has %d columns, want 2", got)
	}
}
