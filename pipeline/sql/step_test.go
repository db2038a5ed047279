package sql_test

import (
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/tasks/taskstest"
)

const (
	rowsSink    = `@sink("file://out/rows.csv", on_error=fail)` + "\n\n"
	deadLetters = `@dlq("file://out/rejected.jsonl")` + "\n"
)

func queryStep(annotations, query string) string {
	return `@step("sql", name=q) ` + annotations + "\n\"\"\"\n" + query + "\n\"\"\"\n\n"
}

func runPipeline(t *testing.T, r *compile.Result, options ...local.Options) {
	t.Helper()
	if r.Diags.HasErrors() {
		t.Fatal(r.Diags.Render())
	}
	if _, err := local.Run(t.Context(), r.Plans[0], r.Dir, nil, stock.Program(), append(options, local.Options{})[0]); err != nil {
		t.Fatal(err)
	}
}

func TestSameRowsInSlicesAndTasks(t *testing.T) {
	const query = `WITH n AS (SELECT shop, count(*) AS n FROM orders GROUP BY shop)
		SELECT s.id, size, n FROM n JOIN shops s ON s.id = shop JOIN (VALUES (1, 'small'), (2, 'large')) v(id, size) ON v.id = s.id
		WHERE n <= (SELECT max(n) FROM n) ORDER BY s.id DESC`
	plain, parallel := compileWithData(t, sources+queryStep("", query)+rowsSink), compileWithData(t, sources+queryStep("@parallel(2)", query)+rowsSink)
	runPipeline(t, plain)
	want := outputOf(t, plain, "rows.csv")
	if !strings.HasPrefix(want, "id,size,n\n2,large,") || strings.Count(want, "\n") != 3 {
		t.Fatalf("got %q", want)
	}
	cluster := &taskstest.Cluster{Workers: 2, TaskBytes: 64}
	runPipeline(t, plain, local.Options{RunSlice: cluster.RunSlice})
	if got := outputOf(t, plain, "rows.csv"); got != want || cluster.Unsplittable != "" {
		t.Errorf("tasks wrote %q, want %q; not divided because %q", got, want, cluster.Unsplittable)
	}
	runPipeline(t, parallel)
	if got := outputOf(t, parallel, "rows.csv"); got != want || len(parallel.Plans[0].Slices) < 3 {
		t.Errorf("%d slices wrote %q, want %q", len(parallel.Plans[0].Slices), got, want)
	}
}

func TestRowIsRejectedOnce(t *testing.T) {
	const numbers = "(SELECT id, CAST(v AS integer) AS n FROM read('in.csv'))"
	for _, query := range []string{
		"WITH t AS " + numbers + " SELECT a.n + b.n FROM t a JOIN t b ON a.id <= b.id",
		"SELECT n, (SELECT count(*) FROM range(9) r(i) WHERE i < n) FROM " + numbers + " t",
		"SELECT n, count(*) FROM " + numbers + " t GROUP BY CUBE (n, id)",
	} {
		r := compileWithData(t, queryStep("", query)+rowsSink+`@sink("file://out/port.jsonl", from="q.rejected", on_error=fail)`, "in.csv", "id,v\n1,1\n2,two\n3,3\n")
		runPipeline(t, r)
		if got := outputOf(t, r, "port.jsonl"); strings.Count(got, "\n") != 1 {
			t.Errorf("%s\ngot the rejected rows %q, want one", query, got)
		}
	}
}
