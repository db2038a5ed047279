package sql_test

import (
	"encoding/json"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/tasks/taskstest"
	"github.com/runink/runink/tools/duckdb"
)

func TestJoinsGiveTheRowsOfDuckDB(t *testing.T) {
	data, err := filepath.Abs("testdata")
	if err != nil {
		t.Fatal(err)
	}
	d := newDatabase(t, map[string]string{
		"orders": "FROM " + duckdb.Quote(data+"/orders.csv"),
		"shops":  "FROM " + duckdb.Quote(data+"/shops.csv"),
		"reals":  "SELECT 0.1::REAL AS r, 0.1::DOUBLE AS d",
		"events": `SELECT i AS id, i % 3 AS kind, nullif(i % 400 + 5, 17) AS version,
			if(i % 97 = 0, NULL, TIMESTAMP '2024-01-01' + to_milliseconds(i * 7919 % 1500 * 250)) AS "at" FROM range(120000) t(i)`,
		"versions": `SELECT i AS id, i % 4 AS kind, 'label ' || (i * 31 % 400) AS label, (i * 1.25)::DECIMAL(9, 2) AS price,
			if(i = 7, NULL, TIMESTAMP '2024-01-01' + to_milliseconds(i * 151 % 400 * 750)) AS since,
			if(i % 90 = 0, NULL, since + to_seconds(i % 7)) AS until FROM range(400) t(i)`,
	})
	for _, query := range queriesIn(t, "large/joins.sql") {
		for _, d.cluster = range []*taskstest.Cluster{nil, {Workers: 3, Tasks: 4}} {
			d.check(t, query)
		}
	}
}

// star writes a table of sales and two tables that it refers to. One customer in a hundred is from Oslo, and half of
// the products are red.
func star(t *testing.T, format string) (compileQuery func(string) *compile.Result) {
	t.Helper()
	dir := t.TempDir()
	for name, query := range map[string]string{
		"sales":     "SELECT i + 100000 AS id, i * 7 % 2000 AS customer, i % 100 AS product FROM range(60000) t(i)",
		"customers": "SELECT i AS id, CASE WHEN i % 100 = 0 THEN 'Oslo' ELSE 'Bergen' END AS city FROM range(2000) t(i)",
		"products":  "SELECT i AS id, CASE WHEN i % 2 = 0 THEN 'red' ELSE 'blue' END AS colour FROM range(100) t(i)",
	} {
		runPipeline(t, compileWithData(t, queryStep("", query)+fmt.Sprintf(`@sink("file://%s/%s.%s", on_error=fail)`, dir, name, format)+"\n\n"+deadLetters))
	}
	return func(text string) *compile.Result {
		t.Helper()
		q := &compile.Query{File: "query", Text: text, Sink: "-", Table: func(name string) string { return name + "." + format }}
		r, err := q.Compile(t.Context(), dir)
		if err != nil {
			t.Fatal(err)
		}
		if r.Diags.HasErrors() {
			t.Fatal(r.Diags.Render())
		}
		return r
	}
}

// shape describes the joins and aggregates that lead to a block.
func shape(p *plan.Plan, name string) string {
	b := p.Find(name)
	if b.Kind == plan.KindSource {
		return strings.TrimSuffix(filepath.Base(b.URI), filepath.Ext(b.URI))
	}
	var in [2]string
	for _, e := range p.Edges {
		if e.To == name {
			in[e.Input] = shape(p, e.From)
		}
	}
	switch b.Step.Kind {
	case plan.StepJoin:
		return fmt.Sprintf("(%s %s %s)", in[0], b.Step.JoinKind, in[1])
	case plan.StepAggregate:
		return "groups of " + in[0]
	}
	return in[0]
}

func TestPlansFollowTheData(t *testing.T) {
	const keys = "s.customer = c.id AND s.product = p.id AND colour = 'red'"
	for _, format := range []string{"parquet", "csv"} {
		compileQuery := star(t, format)
		for _, c := range []struct {
			from, want string
			rows       float64
		}{
			{"sales s, customers c, products p WHERE city = 'Oslo' AND " + keys, "((sales inner customers) inner products)", 300},
			{"products p, customers c, sales s WHERE city = 'Oslo' AND " + keys, "((sales inner customers) inner products)", 300},
			{"sales s, customers c, products p WHERE city = 'Bergen' AND " + keys, "((sales inner products) inner customers)", 30000},
			{"sales s LEFT JOIN products p ON product = p.id LEFT JOIN customers c ON customer = c.id WHERE city = 'Oslo'", "((sales inner customers) left products)", 600},
			{"customers c LEFT JOIN (SELECT customer, count(*) FROM sales GROUP BY 1) s ON customer = id WHERE city = 'Oslo'", "(customers left groups of (sales semi customers))", 20},
		} {
			r := compileQuery("SELECT * FROM " + c.from)
			if got, rows := shape(r.Plans[0], "query"), r.Estimates["query"](); got != c.want || math.Abs(rows/c.rows-1) > 0.3 {
				t.Errorf("%s, %s:\ngot %s with %.0f rows, want %s with about %.0f", format, c.from, got, rows, c.want, c.rows)
			}
		}
	}
}

// Each of these queries tests billions of pairs on large tables if it gets another plan.
func TestPlansAvoidTestingAllPairs(t *testing.T) {
	compileQuery := star(t, "parquet")
	const few, byKey = "sales s, products p, customers c WHERE p.id < 3 AND ", "((sales cross products) inner customers)"
	for _, c := range []struct{ from, want string }{
		{few + "s.customer + p.id = c.id", byKey},
		{few + "c.id = greatest(s.customer, p.id)", byKey},
		{few + "c.id IS NOT DISTINCT FROM coalesce(s.customer, p.id)", byKey},
		{"sales s WHERE EXISTS (FROM sales o WHERE o.product <> s.customer)", "(sales semi groups of sales)"},
		{"sales s WHERE NOT EXISTS (FROM sales o WHERE o.product > s.product)", "(sales anti groups of sales)"},
		{"sales s WHERE EXISTS (FROM sales o WHERE o.product = s.product AND o.product + s.id < 0)", "(sales semi groups of sales)"},
		// Grouping would remove no rows here, and a join by keys alone already ignores duplicates.
		{"sales s WHERE EXISTS (FROM sales o WHERE o.product = s.product AND o.id <> s.id)", "(sales semi sales)"},
		{"sales s WHERE EXISTS (FROM sales o WHERE o.product = s.customer)", "(sales semi sales)"},
	} {
		if got := shape(compileQuery("SELECT * FROM " + c.from).Plans[0], "query"); got != c.want {
			t.Errorf("%s:\ngot %s, want %s", c.from, got, c.want)
		}
	}
}

func TestManyTables(t *testing.T) {
	from, conditions := []string{"shops t0"}, []string{"t7.id = 2"}
	for i := 1; i < 20; i++ {
		from = append(from, fmt.Sprint("shops t", i))
		conditions = append(conditions, fmt.Sprintf([]string{"t%d.id = t%d.id", "t%d.id + 1 = t%d.id + 1", "t%d.id = 2 AND t%d.id IN (SELECT shop FROM orders WHERE shop = 2)"}[i%3], i, i-1))
	}
	slices.Reverse(from)
	r := compileWithData(t, sources+queryStep("", "SELECT t0.id + t19.id AS n FROM "+strings.Join(from, ", ")+" WHERE "+strings.Join(conditions, " AND "))+rowsSink+deadLetters)
	if runPipeline(t, r); outputOf(t, r, "rows.csv") != "n\n4\n" {
		t.Errorf("got %q, want one row with 4", outputOf(t, r, "rows.csv"))
	}
}

// The optimizer samples files and keeps its estimates in maps, and neither may make a plan vary.
func TestSameFilesGiveTheSamePlan(t *testing.T) {
	const query = `WITH t AS (SELECT customer, product, count(*) AS n FROM sales GROUP BY 1, 2)
		SELECT city, colour, sum(n) FROM t, customers c, products p
		WHERE customer = c.id AND product = p.id AND city = 'Oslo' AND n >= (SELECT avg(n) FROM t) GROUP BY 1, 2`
	plans := map[string]bool{}
	for range 2 { // in two directories
		compileQuery := star(t, "parquet")
		for range 5 {
			text, err := json.Marshal(compileQuery(query).Plans[0])
			if err != nil {
				t.Fatal(err)
			}
			plans[string(text)] = true
		}
	}
	if len(plans) != 1 {
		t.Errorf("got %d different plans", len(plans))
	}
}
