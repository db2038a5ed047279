package compile

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testenv"
)

// ForCluster reports cluster-only limits with their position, before anything is built. The same pipeline still
// compiles for a local run.
func TestForCluster(t *testing.T) {
	dir := writePipelineDir(t, map[string]string{})
	repeat := func(n int, format string) string {
		var b strings.Builder
		for i := range n {
			fmt.Fprintf(&b, format, i, i)
		}
		return b.String()
	}
	const sink, step, end = "@sink(\"file://%d.csv\", name=\"s%d\")\n\n", "@step(\"derive\", c%d=\"n + 0.5\", name=\"d%d\")\n\n", "@dlq(\"file://bad.jsonl\")\n"
	for name, tc := range map[string]struct{ src, want string }{
		"files at the limit":       {sourceHeader + repeat(plan.MaxSliceFiles-2, sink) + end, ""},
		"one file over the limit":  {sourceHeader + repeat(plan.MaxSliceFiles-1, sink) + end, "error[E217]: slice a has more than 253 sources, sinks and dead-letter files"},
		"a wide and long pipeline": {sourceHeader + repeat(200, step) + "@sink(\"file://o.csv\")\n\n" + end, "x.dsl:1:1: error[E217]: the plan is "},
		"far over the size limit":  {sourceHeader + repeat(500, step) + "@sink(\"file://o.csv\")\n\n" + end, "x.dsl:1:1: error[E217]: the plan exceeds the bundle limit of 4194304 bytes"},
	} {
		t.Run(name, func(t *testing.T) {
			r, err := Source(t.Context(), dir, "x.dsl", []byte(tc.src))
			if err != nil || r.Plans == nil {
				t.Fatal(err, r.Diags.Render())
			}
			r.ForCluster()
			if got := r.Diags.Render(); !strings.Contains(got, tc.want) || (got == "") != (tc.want == "") || (r.Plans == nil) != (tc.want != "") {
				t.Errorf("got %d plans and these diagnostics, want %q:\n%s", len(r.Plans), tc.want, got)
			}
		})
	}
}

// CompileForCluster stops at the step that exceeds the size limit.
func TestCompileForCluster(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	var src strings.Builder
	src.WriteString(sourceHeader)
	for i := range 1000 {
		fmt.Fprintf(&src, "@step(\"derive\", c%d=\"n + 0.5\", name=\"d%d\")\n\n", i, i)
	}
	const end = "@dlq(\"file://bad.jsonl\")\n"
	dir := writePipelineDir(t, map[string]string{
		"x.dsl": src.String() + "@sink(\"file://o.csv\")\n\n" + end, "local.dsl": src.String() + "@sink(\"-\")\n\n" + end,
	})
	r, err := CompileForCluster(t.Context(), filepath.Join(dir, "x.dsl"))
	if err != nil {
		t.Fatal(err)
	}
	if got := r.Diags.Render(); r.Plans != nil || !strings.HasPrefix(got, "x.dsl:9") || !strings.Contains(got, "error[E217]: the plan exceeds the bundle limit of 4194304 bytes") || strings.Count(got, "error[") != 1 {
		t.Errorf("got %d plans and these diagnostics, want no plans and one E217 error:\n%s", len(r.Plans), got)
	}
	if r, err = CompileForCluster(t.Context(), filepath.Join(dir, "local.dsl")); err != nil || len(r.Plans) != 1 {
		t.Errorf("a pipeline that writes to standard output should be exempt from the cluster limit: %v, %s", err, r.Diags.Render())
	}
}

// An expression that is too large to parse safely is reported as an ordinary diagnostic.
func TestExpressionTooLarge(t *testing.T) {
	src := sourceHeader + `@step("filter", where="` + strings.Repeat("(", 1_000_000) + `")` + "\n\n" + `@sink("file://o.csv")`
	r, err := Source(t.Context(), writePipelineDir(t, map[string]string{}), "x.dsl", []byte(src))
	if err != nil {
		t.Fatal(err)
	}
	if got := r.Diags.Render(); !strings.Contains(got, "x.dsl:3:10022: error[E209]: expression: brackets are nested more than 9998 levels deep") || len(got) > 10000 {
		t.Errorf("got %d bytes of diagnostics, want a short E209 error about nesting: %.1000s", len(got), got)
	}
}
