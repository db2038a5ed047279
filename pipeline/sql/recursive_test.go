package sql_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/tasks/taskstest"
	"github.com/runink/runink/tools/testenv"
)

// graphSteps select the next nodes from the nodes r(n, depth) and the edges e(a, b).
var graphSteps = []string{
	"SELECT b, depth FROM r JOIN e ON a = n",
	"SELECT f.b, depth FROM e, e f, r WHERE e.a = n AND e.b = f.a",
	"SELECT b, depth FROM r LEFT JOIN e ON a = n",
	"SELECT coalesce(n + 1, b) % 9, coalesce(depth, 9) FROM e LEFT JOIN r ON a = n",
	"SELECT coalesce(b, n), depth FROM r FULL JOIN e ON a = n",
	"SELECT b, (SELECT max(depth) FROM r) FROM e WHERE a IN (SELECT n FROM r)",
	"SELECT (SELECT min(b) FROM e WHERE a > n), depth FROM r",
	"SELECT (n + 1) % 9, depth FROM r WHERE NOT EXISTS (FROM e WHERE a = n AND b < a)",
	"SELECT max(b), min(depth) FROM r JOIN e ON a = n GROUP BY a",
	"SELECT b, depth FROM r JOIN e ON a = n ORDER BY b DESC LIMIT 2",
	"SELECT b, depth FROM r JOIN e ON a = n QUALIFY rank() OVER (PARTITION BY a ORDER BY b) = 1",
	"SELECT DISTINCT (r.n + s.n) % 9, r.depth FROM r JOIN r s ON r.n <= s.n",
	"SELECT b, depth FROM r JOIN e ON a = n UNION SELECT a, depth FROM r JOIN e ON b = n",
	"SELECT b, depth FROM r JOIN e ON a = n EXCEPT SELECT a, 1 FROM e WHERE b < 3",
}

func randomGraph(seed uint64) string {
	random := rand.New(rand.NewPCG(seed, 0))
	edges := []string{"(1, NULL)", "(NULL, 2)"}
	for range 8 + random.IntN(16) {
		edges = append(edges, fmt.Sprintf("(%d, %d)", random.IntN(9), random.IntN(9)))
	}
	return "FROM (VALUES " + strings.Join(edges, ", ") + ") v(a, b)"
}

func TestRecursionOverRandomGraphs(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			d := newDatabase(t, map[string]string{"e": randomGraph(seed)})
			if seed == 0 {
				d.cluster = &taskstest.Cluster{Workers: 2, TaskBytes: 64}
			}
			const query = "WITH RECURSIVE r(n, depth) AS (SELECT a, 0 FROM e WHERE a < 3 %s FROM (%s) s(x, d) WHERE d < 3) FROM r"
			for _, step := range graphSteps {
				d.check(t, fmt.Sprintf(query, "UNION SELECT x, d", step))
				d.check(t, fmt.Sprintf(query, "UNION ALL SELECT x, d + 1", step))
			}
			d.check(t, `WITH RECURSIVE r(n, nodes, text) AS (SELECT a, [a], a::VARCHAR FROM e UNION ALL
				SELECT b, list_append(nodes, b), text || '/' || b FROM r JOIN e ON a = n WHERE NOT list_contains(nodes, b))
				SELECT nodes::VARCHAR, text FROM r`)
		})
	}
}

//test:covers pipeline/engine/loop.go pipeline/operator pipeline/spill
func TestLargeRecursions(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	const walk = `WITH RECURSIVE e AS (SELECT i AS id, %s AS parent FROM range(1, %d) s(i)),
		r(n) AS (SELECT 0 %s SELECT id FROM e JOIN r ON parent = n) SELECT count(n) FROM r`
	for name, c := range map[string]struct {
		query, want string
		memory      int64
	}{
		"chain":         {query: fmt.Sprintf(walk, "i - 1", 100_000, "UNION"), want: "100000", memory: 256 << 20},
		"tree":          {query: fmt.Sprintf(walk, "i // 4", 1_000_000, "UNION"), want: "1000000", memory: 256 << 20},
		"tree on disk":  {query: fmt.Sprintf(walk, "i // 4", 500_000, "UNION ALL"), want: "500000", memory: 4 << 20},
		"too many keys": {query: fmt.Sprintf(walk, "i // 4", 500_000, "UNION"), want: "do not fit in memory", memory: 4 << 20},
		"growing row":   {query: "WITH RECURSIVE r(s) AS (SELECT 'x' UNION ALL SELECT s || s FROM r) FROM r", want: "a row has grown", memory: 64 << 20},
		"no end":        {query: "WITH RECURSIVE r AS (SELECT 1 UNION ALL FROM r) FROM r", want: "has not ended after"},
		"doubling": {
			query: "WITH RECURSIVE r(s) AS (SELECT repeat('x', 999) UNION ALL SELECT s FROM r, range(2)) FROM r",
			want:  "its rows need more than", memory: 64 << 20,
		},
	} {
		t.Run(name, func(t *testing.T) {
			rows, err := run(t, t.TempDir(), c.query, func(_ *compile.Query, o *local.Options) { o.Memory = c.memory })
			if err != nil && !strings.Contains(err.Error(), c.want) || err == nil && *rows[0][0] != c.want {
				t.Errorf("got %v and %v, want %s", canonical(rows, true), err, c.want)
			}
		})
	}
}

func compileRecursion(t *testing.T, dsl, query string, files ...string) *compile.Result {
	t.Helper()
	r := compileWithData(t, dsl, append(files, "q.sql", query)...)
	if r.Diags.HasErrors() {
		t.Fatal(r.Diags.Render())
	}
	if err := r.Plans[0].Validate(); err != nil {
		t.Fatal(err)
	}
	return r
}

const queryToFile = `@step("sql", name="q", file="q.sql", on_error=fail)

@sink("file://out/rows.csv", on_error=fail)`

func TestRecursionCanBeCancelled(t *testing.T) {
	r := compileRecursion(t, queryToFile, "WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT max(n) FROM r, range(9999)) FROM r")
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := local.Run(ctx, r.Plans[0], r.Dir, nil, stock.Program(), local.Options{}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v", err)
	}
}

func TestRecursionKeepsRejectedRows(t *testing.T) {
	const dsl = `@source("file://shops.csv", on_error=fail) %s

@step("sql", name="q", file="q.sql") %s @dlq("file://out/rejected.jsonl")

@sink("file://out/rows.csv", on_error=fail)

@step("aggregate", from="q.rejected", key=[], n="count()", on_error=fail) %[1]s

@sink("file://out/count.csv", on_error=fail)`
	// Three shops count down, and divide by zero in three different iterations.
	const query = `WITH RECURSIVE r(n) AS (SELECT id FROM shops WHERE id <= 3 UNION ALL
		SELECT n - 1 + 0 % n FROM r JOIN shops ON id = n % 2 + 1) SELECT count(*) AS n FROM r`
	for _, placement := range [][]any{{"", ""}, {`@requires(memory="300Mi")`, ""}, {"", "@parallel(2)"}} {
		r := compileRecursion(t, fmt.Sprintf(dsl, placement...), query)
		for _, opt := range []local.Options{{}, {RunSlice: (&taskstest.Cluster{Workers: 2, TaskBytes: 64}).RunSlice}} {
			if _, err := local.Run(t.Context(), r.Plans[0], r.Dir, nil, stock.Program(), opt); err != nil {
				t.Fatal(err)
			}
			counts, rejected := outputOf(t, r, "rows.csv")+outputOf(t, r, "count.csv"), outputOf(t, r, "rejected.jsonl")
			if counts != "n\n9\nn\n3\n" || strings.Count(rejected, "division by zero") != 3 {
				t.Errorf("%v: got the counts %q and the dead letters %s", placement, counts, rejected)
			}
		}
	}
}

// The original of a rejected row is personal data. It reaches column a only in the third iteration.
func TestRecursionKeepsLineageAndPII(t *testing.T) {
	const source = `@source("file://shops.csv")

@discard("not needed")

@step("select", name="bad", from="shops.rejected", fields=[original])

`
	p := compileRecursion(t, source+queryToFile, `WITH RECURSIVE r(a, b, c, d) AS
		(SELECT '', '', '', '' UNION SELECT b, c, original, d FROM r, bad) FROM r`).Plans[0]
	personal := map[plan.ColumnRef]bool{{Block: "bad", Field: "original"}: true}
	for _, c := range p.Columns {
		if slices.ContainsFunc(c.From, func(from plan.ColumnRef) bool { return personal[from] }) {
			personal[plan.ColumnRef{Block: c.Block, Field: c.Field}] = true
		}
	}
	for _, f := range p.Schemas[p.Find("q").Out].Fields {
		traced := personal[plan.ColumnRef{Block: "q", Field: f.Name}]
		if want := f.Name != "d"; traced != want || (f.PII != "") != want {
			t.Errorf("column %s has the mark %q; it comes from the original: %t", f.Name, f.PII, traced)
		}
	}
}

func TestRecursionIsRefusedInAStream(t *testing.T) {
	r := compileWithData(t, `@source("file://shops.csv", follow=true, on_error=fail)`+"\n\n"+queryToFile,
		"q.sql", "WITH RECURSIVE r AS (SELECT id FROM shops UNION FROM r) FROM r")
	if got := r.Diags.Render(); !strings.Contains(got, "a recursive query in a streaming pipeline is not supported") {
		t.Error(got)
	}
}
