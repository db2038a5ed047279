package sql_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/tasks/taskstest"
)

const sources = `@param("least", type=int, default=1)
Scenario: Revenue

  @source("file://orders.csv", on_error=fail)

  @source("file://shops.csv", on_error=fail)

`

const revenue = sources + `  @step("sql", name="revenue") @quality("rowCount", mustBeGreaterThan=0) @dlq("file://out/rejected.jsonl")
  When revenue is summed by city
    """sql
    -- Order 5 has no shop, so the division never sees its 0 pieces.
    SELECT s.city, sum(o.amount) AS total
    FROM Orders o JOIN shops s ON s.id = o.shop
    WHERE 12 % (o.pieces + 3) + 12 % o.pieces >= 0 AND o.id >= ${least}

    GROUP BY s.city ORDER BY total, city
    """

  @sink("file://out/revenue.csv", on_error=fail)
`

func compileWithData(t *testing.T, dsl string, files ...string) *compile.Result {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata")); err != nil {
		t.Fatal(err)
	}
	for file := range slices.Chunk(files, 2) {
		path := filepath.Join(dir, file[0])
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(file[1]), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	r, err := compile.Source(t.Context(), dir, "test.dsl", []byte(dsl))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func outputOf(t *testing.T, r *compile.Result, name string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(r.Dir, "out", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestQueryInAPipeline(t *testing.T) {
	r := compileWithData(t, revenue)
	if text := r.Diags.Render(); text != "" {
		t.Fatal(text)
	}
	p, cluster := r.Plans[0], &taskstest.Cluster{Workers: 2, TaskBytes: 64}
	for _, opt := range []local.Options{{}, {RunSlice: cluster.RunSlice}} {
		res, err := local.Run(t.Context(), p, r.Dir, map[string]string{"least": "2"}, stock.Program(), opt)
		if err != nil {
			t.Fatal(err)
		}
		if got, want := outputOf(t, r, "revenue.csv"), "city,total\nBergen,10.5\nOslo,10.5\n"; got != want || len(res.Quality) != 1 {
			t.Errorf("got %q and %d quality results, want %q and 1", got, len(res.Quality), want)
		}
		if got := outputOf(t, r, "rejected.jsonl"); strings.Count(got, "\n") != 1 || !strings.Contains(got, "division by zero") {
			t.Errorf("got the dead letters %q, want only one, for order 6", got)
		}
	}
	if cluster.Unsplittable != "" {
		t.Errorf("the plan is not divided because %q", cluster.Unsplittable)
	}
	var origins func(c plan.ColumnRef) []plan.ColumnRef
	origins = func(c plan.ColumnRef) (all []plan.ColumnRef) {
		i := slices.IndexFunc(p.Columns, func(l plan.ColumnLineage) bool { return l.Block == c.Block && l.Field == c.Field })
		if i < 0 {
			return []plan.ColumnRef{c}
		}
		for _, from := range p.Columns[i].From {
			all = append(all, origins(from)...)
		}
		return all
	}
	for field, want := range map[string]plan.ColumnRef{"city": {Block: "shops", Field: "city"}, "total": {Block: "orders", Field: "amount"}} {
		if got := origins(plan.ColumnRef{Block: "revenue", Field: field}); !slices.Equal(got, []plan.ColumnRef{want}) {
			t.Errorf("%s comes from %v, want %v", field, got, want)
		}
	}
}

// @nulls(reject) applies only to the other blocks of a pipeline, which reject the order without pieces.
func TestNullsOutsideAQuery(t *testing.T) {
	const sink = `@sink("file://out/rows.csv", on_error=fail`
	for _, readers := range []string{
		`@step("derive", next="next + 0")` + "\n\n" + sink + ")",
		`@step("filter", where="next > 0")` + "\n\n" + sink + ")",
		sink + `, when="next > 0")` + "\n\n" + `@discard("not needed", when=otherwise)`,
	} {
		r := compileWithData(t, "@nulls(reject)\nScenario: Nulls\n\n"+`@step("sql", file="next.sql")`+"\n\n"+readers+"\n\n"+`@dlq("file://out/rejected.jsonl")`,
			"next.sql", "SELECT pieces + 1 AS next FROM read('orders.csv', delimiter => ',') WHERE id <= 2")
		if r.Diags.HasErrors() {
			t.Fatal(r.Diags.Render())
		}
		if _, err := local.Run(t.Context(), r.Plans[0], r.Dir, nil, stock.Program(), local.Options{}); err != nil {
			t.Fatal(err)
		}
		if rows, rejected := outputOf(t, r, "rows.csv"), outputOf(t, r, "rejected.jsonl"); rows != "next\n3\n" || !strings.Contains(rejected, "2,1,3.25") {
			t.Errorf("%s\ngot the rows %q and the dead letters %q", readers, rows, rejected)
		}
	}
}

func TestDiagnostics(t *testing.T) {
	const sink = "\n\n" + `@sink("file://out/rows.csv", on_error=fail)`
	step := func(annotations, query string) string {
		return sources + annotations + "\n\"\"\"\n" + query + "\n\"\"\"" + sink
	}
	const both = "SELECT city FROM orders, shops"
	for dsl, want := range map[string]string{
		step(`@step("sql")`, "SELECT city,\n  amont FROM orders, shops"):                  `test.dsl:11:3: error[E220]: unknown column "amont"`,
		sources + `@step("sql", file="bad.sql")` + sink:                                   `bad.sql:2:6: error[E220]: unknown table "shop"`,
		sources + `@step("sql", file="none.sql")` + sink:                                  "error[E112]: cannot read the query",
		sources + `@step("sql")` + sink:                                                   "error[E112]: a SQL step needs either",
		step(`@step("sql", when="id > 1")`, both):                                         `error[E111]: a SQL step has no key "when"`,
		step(`@step("sql") @parallel(2, key=[id])`, both):                                 `@parallel on a SQL step has no key "key"`,
		step(`@step("sql")`, "SELECT shops.id % shop FROM orders, shops"):                 `test.dsl:10:17: error[E208]: step "sql" can reject rows`,
		step(`@step("sql")`, both) + "\n\n" + `@discard("x", from="sql.1")`:               `unknown port "1"`,
		step(`@step("sql")`, both) + "\n\nExamples: sql\n  | id | -> city |\n  | 1 | a |": "error[E215]",
		step(`@step("sql")`, both) + "\n\n\"\"\"\ntext\n\"\"\"":                           "error[E114]: doc string outside a block",
		step(`@step("sql")`, both) + "\n\"\"\"\ntext\n\"\"\"":                             "error[E114]: only a SQL step",
		step(`@step("sql")`, both) + "\n\n\"\"\"\ntext":                                   "error[E103]: doc string is missing its closing quotes",
	} {
		if got := compileWithData(t, dsl, "bad.sql", "SELECT *\nFROM shop").Diags.Render(); !strings.Contains(got, want) || strings.Count(got, "error[") != 1 {
			t.Errorf("%s\ngot:\n%swant only %s", dsl, got, want)
		}
	}
}

func TestFormatKeepsAQuery(t *testing.T) {
	var diags lang.Diagnostics
	if got := string(lang.Format(lang.Parse("test.dsl", []byte(revenue), &diags))); got != revenue || diags.HasErrors() {
		t.Errorf("got:\n%s%s", got, diags.Render())
	}
}
