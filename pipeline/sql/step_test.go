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

func runPipeline(t *testing.T, r *compile.Result, options ...local.Options) *local.Result {
	t.Helper()
	if r.Diags.HasErrors() {
		t.Fatal(r.Diags.Render())
	}
	res, err := local.Run(t.Context(), r.Plans[0], r.Dir, nil, stock.Program(), append(options, local.Options{})[0])
	if err != nil {
		t.Fatal(err)
	}
	return res
}

func TestSameRowsInSlicesAndTasks(t *testing.T) {
	const query = `WITH n AS (SELECT shop, count(*) AS n FROM orders GROUP BY shop)
		SELECT s.id, size, n FROM n JOIN shops s ON s.id = shop JOIN (VALUES (1, 'small'), (2, 'large')) v(id, size) ON v.id = s.id
		WHERE n <= (SELECT max(n) FROM n) ORDER BY s.id DESC`
	// Tasks cannot divide a pipeline with an unconnected part, so @parallel makes copies.
	const unconnected = "\n\n" + `@source("file://shops.csv", name=idle, on_error=fail)` + "\n\n" + `@discard("unconnected", from=idle)`
	plain := compileWithData(t, sources+queryStep("", query)+rowsSink)
	parallel := compileWithData(t, sources+queryStep("@parallel(2)", query)+rowsSink+unconnected)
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

func TestQueriesOverSmallFiles(t *testing.T) {
	const ofFirst = " FROM read('in.csv') b WHERE b.id = a.id) AS n FROM read('in.csv') a WHERE id = 1"
	for query, want := range map[string]string{
		// The second row's text is never selected, so it must not be converted.
		"SELECT (SELECT CAST(v AS integer)" + ofFirst:                                               "n\n7\n",
		"SELECT (SELECT max(CAST(v AS integer))" + ofFirst:                                          "n\n7\n",
		"SELECT 7 IN (SELECT CAST(v AS integer)" + ofFirst:                                          "n\ntrue\n",
		"SELECT v::int AS n FROM read('in.csv') LIMIT 1":                                            "n\n7\n",
		"SELECT v::int AS n FROM read('in.csv') ORDER BY -id DESC LIMIT 1":                          "n\n7\n",
		"SELECT n + 1 AS n FROM (SELECT id, v::int AS n FROM read('in.csv')) t ORDER BY id LIMIT 1": "n\n8\n",

		"SELECT * FROM read('parts') WHERE k = 2":                 "id,k\n20,2\n",
		"SELECT sum(k) AS n FROM read('parts/*/*.csv')":           "n\n3\n",
		"SELECT * FROM read('parts', hive_partitioning => false)": "id\n10\n20\n",
	} {
		r := compileWithData(t, queryStep("", query)+rowsSink+deadLetters, "in.csv", "id,v\n1,7\n2,two\n", "parts/k=1/a.csv", "id\n10\n", "parts/k=2/a.csv", "id\n20\n")
		runPipeline(t, r)
		if got := outputOf(t, r, "rows.csv") + outputOf(t, r, "rejected.jsonl"); got != want {
			t.Errorf("%s\ngot %q, want %q", query, got, want)
		}
	}
}

// The pairs of these joins would take gigabytes.
func TestRangeJoinsSpillOnlyTheirCandidates(t *testing.T) {
	for _, join := range []string{"ASOF JOIN t b ON a.i > b.i", "JOIN t b ON b.i BETWEEN a.i - 1 AND a.i - 1", "SEMI JOIN t b ON a.i > b.i AND a.i <= b.i + 1"} {
		r := compileWithData(t, queryStep("", "WITH t(i) AS (SELECT * FROM range(20000)) SELECT count(*) FROM t a "+join)+rowsSink+deadLetters)
		spilled := int64(0)
		for _, u := range runPipeline(t, r, local.Options{Memory: 1 << 20}).Usage {
			spilled += u.Spilled
		}
		if got := outputOf(t, r, "rows.csv"); got != "count\n19999\n" || spilled == 0 || spilled > 50<<20 {
			t.Errorf("%s: got %q, and spilled %d bytes", join, got, spilled)
		}
	}
}

func TestParallelQueriesThatNumberRows(t *testing.T) {
	const shops = "SELECT shop FROM orders WHERE id > 1"
	for _, query := range []string{
		shops + " INTERSECT ALL SELECT id FROM shops ORDER BY 1",
		shops + " EXCEPT ALL SELECT id FROM shops ORDER BY 1",
		"SELECT shop, string_agg(city, '' ORDER BY o.id) FROM orders o JOIN shops s ON s.id = shop GROUP BY ROLLUP (shop) ORDER BY 1",
	} {
		var outputs [2]string
		for i, annotation := range []string{"", "@parallel(3)"} {
			r := compileWithData(t, sources+queryStep(annotation, query)+rowsSink+deadLetters)
			runPipeline(t, r)
			outputs[i] = outputOf(t, r, "rows.csv")
		}
		if outputs[0] != outputs[1] {
			t.Errorf("%s\ngot %q in parallel, want %q", query, outputs[1], outputs[0])
		}
	}
}

func TestTopGroupsHaveNaNFirstInSlicesAndTasks(t *testing.T) {
	const query = "SELECT id FROM read('orders.csv') GROUP BY id ORDER BY sum(if(id = 2, 'nan'::double, -id)) DESC LIMIT 2"
	cluster := &taskstest.Cluster{Workers: 2, TaskBytes: 64}
	for annotations, options := range map[string][]local.Options{"": {{RunSlice: cluster.RunSlice}}, "@parallel(2)": nil} {
		r := compileWithData(t, queryStep(annotations, query)+rowsSink+deadLetters)
		runPipeline(t, r, options...)
		if got, want := outputOf(t, r, "rows.csv"), "id\n2\n1\n"; got != want {
			t.Errorf("%q: got %q, want %q", annotations, got, want)
		}
	}
}

func TestRecordOfSeparatorsIsARowOfNullsUnlessItIsLast(t *testing.T) {
	for text, want := range map[string]string{"1,2\n,\n": "2", ",\n1,x\n,": "3", ",\n": "1", "1,2\n\n": "2"} {
		r := compileWithData(t, queryStep("", "SELECT count(*) AS n FROM read('in/*.csv')")+rowsSink+deadLetters, "in/1.csv", "a,b\n"+text, "in/2.csv", "a,b\n3,4\n")
		runPipeline(t, r)
		if got := outputOf(t, r, "rows.csv"); got != "n\n"+want+"\n" {
			t.Errorf("%q: got %q, want %s rows", text, got, want)
		}
	}
}
