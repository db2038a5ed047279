package runtime_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine/stock"
)

// Every slice reads only its part of the plan and connects to each copy of the next step. Tasks cannot divide a
// plan with a sample, so its @parallel steps have copies.
func TestShuffleBetweenNodes(t *testing.T) {
	dir := t.TempDir()
	var rows, want strings.Builder
	const keys, each = 5_000, 20
	for i := range keys * each {
		fmt.Fprintf(&rows, `{"key":%d,"n":%d}`+"\n", i/each, i)
	}
	for key := range keys {
		fmt.Fprintf(&want, `{"key":%d,"rows":%d,"last":%d}`+"\n", key, each, key*each+each-1)
	}
	if err := os.WriteFile(filepath.Join(dir, "rows.jsonl"), []byte(rows.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := compile.Source(t.Context(), dir, "p.dsl", []byte(`@source("file://rows.jsonl", on_error=fail)

@step("aggregate", key=[key], rows="count()", last="last(n)") @parallel(2)

@step("join", with="rows", on="last=n", kind=semi) @parallel(3)

@step("sort", by=[key]) @parallel(2)

@step("sample", fraction=1)

@sink("file://out.jsonl", on_error=fail)
`))
	if err != nil || c.Diags.HasErrors() {
		t.Fatalf("%v\n%s", err, c.Diags.Render())
	}
	p := c.Plans[0]
	// Three processes each get every third slice, so rows flow in both directions on every link.
	shared := map[string]string{}
	for i := 3; i < len(p.Slices); i++ {
		shared[p.Slices[i].Name] = p.Slices[i%3].Name
	}
	for _, tc := range []struct {
		name      string
		plan      *plan.Plan
		hosts     map[string]string
		remote    bool
		processes int
	}{
		{"a process for each slice", p, nil, true, 9},
		{"shared processes on three nodes", p, shared, true, 3},
		{"shared processes on one node", p, shared, false, 3},
	} {
		t.Run(tc.name, func(t *testing.T) {
			n := &node{t: t, plan: tc.plan, dir: dir, run: "r1", epoch: 1, remote: tc.remote, hosts: tc.hosts, ca: newTestCA(t), program: stock.Program(), parts: func(string) bool { return true }}
			results, got, aggregated := n.start(t.Context())(), "", int64(0)
			for name, r := range results {
				if r.done == nil {
					t.Fatalf("slice %s failed: %+v, %v", name, r.fail, r.err)
				}
				for _, part := range r.done.Parts {
					got += r.out[part.Block]
				}
				aggregated += r.done.Counts["aggregate"].Out
			}
			if len(results) != tc.processes || got != want.String() || aggregated != keys {
				t.Errorf("%d processes counted %d groups and wrote %d bytes, want %d, %d and %d", len(results), aggregated, len(got), tc.processes, keys, want.Len())
			}
		})
	}
}
