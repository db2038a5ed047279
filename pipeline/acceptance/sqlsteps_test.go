package acceptance

import (
	"fmt"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
)

func sqlStep(query string) string {
	return "@step(\"sql\", name=q)\n\"\"\"\n" + query + "\n\"\"\""
}

// shopPipeline has the sources orders and blocked. The second row of blocked is malformed if isBroken is set.
func shopPipeline(t *testing.T, step string, isBroken bool) (dir, dsl string) {
	t.Helper()
	dir = t.TempDir()
	write(t, dir, "orders.csv", "cust,price,Sold At\n1,10,2024-01-01T10:00:00Z\n2,,2024-01-01T11:00:00Z\n3,-15,2024-01-02T10:00:00Z\n")
	second := "2,x\n"
	if isBroken {
		second = "2,x,y\n"
	}
	write(t, dir, "blocked.csv", "cust,why\n1,1\n"+second+strings.Repeat("9,9\n", 20))
	return dir, fmt.Sprintf(`Scenario: Shop

@source("file://orders.csv")

@discard("unused", name=d1, from=orders)

@source("file://blocked.csv", types=["why=string"])

@discard("unused", name=d2, from=blocked)

%s

@sink("file://out.jsonl")

@dlq("file://bad.jsonl")
`, step)
}

func TestRejectedRowsOnTheExcludingSide(t *testing.T) {
	where := func(condition string) string { return sqlStep("SELECT cust FROM orders o WHERE " + condition) }
	const (
		outer   = "SELECT o.cust, why FROM orders o LEFT JOIN blocked b ON b.cust = o.cust"
		join    = `@step("join", name=j, from=orders, with=blocked, on=cust, kind=left)` + "\n\n"
		hits    = "\n\n" + `@sink("file://hits.jsonl")` + "\n\n"
		inner   = `@step("join", name=i, from=orders, with=blocked, on=cust)` + hits
		reasons = `@step("sql", name=reasons)` + "\n\"\"\"\nSELECT DISTINCT 'x' AS why, 7 AS n FROM orders\n\"\"\"\n\n"
		list    = "(SELECT array_agg(cust) FROM blocked)"
		matches = "(SELECT count(*) FROM blocked b WHERE b.cust = o.cust)"
	)
	const notIn = "cust NOT IN (SELECT cust FROM blocked)"
	for _, tt := range []struct {
		step               string
		isBroken, excludes bool
	}{
		{where(notIn), true, true},
		{where("price NOT IN (SELECT nullif(cust, 0) FROM blocked)"), true, true},
		{where("price > 99 OR cust <> ALL (SELECT cust FROM read('blocked.csv'))"), true, true},
		{where("NOT EXISTS (SELECT 1 FROM blocked b WHERE b.cust = o.cust)"), true, true},
		{where("cust NOT IN (SELECT why::int FROM blocked)"), false, true},
		{sqlStep("WITH b AS (FROM blocked) SELECT cust FROM orders EXCEPT SELECT cust FROM b"), true, true},
		{sqlStep("FROM orders ANTI JOIN blocked USING (cust)"), true, true},
		{sqlStep("SELECT o.cust FROM orders o LEFT JOIN blocked b ON b.cust = o.cust WHERE b.cust IS NULL"), true, true},
		{`@step("join", from=orders, with=blocked, on="cust=cust", kind=anti)`, true, true},
		{"@step(\"select\", name=a, from=orders, fields=[cust])\n\n@step(\"select\", name=b, from=blocked, fields=[cust])\n\n@step(\"except\", from=[a, b])", true, true},
		{sqlStep(outer + " WHERE why IS NULL"), true, true},
		{sqlStep(outer + " WHERE coalesce(why, '') = '' AND o.cust > 0"), true, true},
		{sqlStep("FROM (" + outer + ") WHERE (why = 'x') IS NOT TRUE"), true, true},
		{sqlStep(outer + " GROUP BY 1, 2 HAVING count(b.cust) = 0"), true, true},
		{sqlStep("FROM blocked FULL JOIN orders USING (cust) WHERE why IS NULL"), true, true},
		{where(matches + " = 0"), true, true},
		{where("NOT list_contains(" + list + ", cust)"), true, true},
		{where("price > 99 OR list_position(" + list + ", cust) IS NULL"), true, true},
		{where("cust <> ALL (" + list + "::bigint[])"), true, true},
		{sqlStep("SELECT cust FROM (SELECT list_sort(array_agg(cust)) AS l FROM blocked), orders WHERE NOT list_has_any(l, [cust])"), true, true},
		{where("list_contains(" + list + ", cust)"), true, false},
		{where("(SELECT count(*) FROM blocked b WHERE b.cust > o.cust) < 1"), true, true},
		{where("price > 99 OR (SELECT count(*) FROM blocked WHERE cust = 2) = 0"), true, true},
		{where("(SELECT max(why) FROM blocked b WHERE b.cust = o.cust) IS NULL"), true, true},
		{where("EXISTS (FROM blocked b WHERE b.cust = o.cust) = false"), true, true},
		{sqlStep(outer) + "\n\n" + `@step("filter", where="why == nil")`, true, true},
		{join + sqlStep("FROM j WHERE why IS NULL"), true, true},
		{join + `@step("derive", hit="why != nil")` + "\n\n" + `@step("filter", where="not hit")`, true, true},
		{join + `@step("aggregate", key=[cust], n="count(why)")` + "\n\n" + `@step("filter", where="n == 0")`, true, true},
		{inner + `@step("limit", n=9, from="i.unmatched")`, true, true},
		{inner + sqlStep(`FROM "i.unmatched"`), true, true},
		{join + `@sink("file://hits.jsonl", when="why != nil")` + "\n\n" + `@step("limit", n=9, from=j, when=otherwise)`, true, true},
		{join + `@sink("file://hits.jsonl", when="why == 'x'")` + "\n\n" + `@step("limit", n=9, from=j, when=otherwise)`, true, true},
		{join + reasons + `@step("join", from=j, with=reasons, on=why, kind=anti)`, true, true},
		{join + reasons + `@step("join", name=k, from=j, with=reasons, on=why)` + hits + `@step("limit", n=9, from="k.unmatched")`, true, true},
		{join + reasons + `@step("join", name=k, from=j, with=reasons, on="cust=n")` + hits + `@step("filter", from="k.unmatched", where="why == nil")`, true, true},
		{join + `@sink("file://hits.jsonl", when="price != nil")` + "\n\n" + `@step("limit", n=9, from=j, when=otherwise)`, true, false},
		{`@step("join", name=i, from=blocked, with=orders, on=cust)` + hits + `@step("limit", n=9, from="i.unmatched")`, true, false},
		{join + `@step("filter", where="why != nil")`, true, false},
		{sqlStep(outer + " WHERE price IS NULL"), true, false},
		{where(matches + " > 0"), true, false},
		{where("price > 99 OR cust IN (SELECT cust FROM blocked)"), true, false},
		{sqlStep("FROM blocked b WHERE (SELECT count(*) FROM orders o WHERE o.cust > b.cust) = 0"), true, false},
		{where("cust IN (SELECT cust FROM blocked)"), true, false},
		{where("NOT (" + notIn + ")"), true, false},
		{sqlStep("SELECT why::int AS n FROM blocked WHERE cust NOT IN (SELECT cust FROM orders WHERE cust = 1)"), false, false},
		{sqlStep("SELECT cust FROM blocked EXCEPT SELECT cust FROM orders"), true, false},
	} {
		t.Run(tt.step, func(t *testing.T) {
			dir, dsl := shopPipeline(t, tt.step, tt.isBroken)
			o := run(t, dir, dsl)
			if !tt.excludes {
				if o.err != nil || o.deadLetters[0] == "" {
					t.Errorf("got %q, %v; want a dead letter", o.deadLetters, o.err)
				}
				return
			}
			o.wantError(t, "reject row")
		})
	}
	for _, choice := range []string{", on_error=dlq)", ", on_error=skip)", ", max_rejected=1)", `) @dlq("file://own.jsonl")`} {
		dir, dsl := shopPipeline(t, where(notIn), true)
		if o := run(t, dir, strings.Replace(dsl, `"])`, `"]`+choice, 1)); o.err != nil || len(o.rows) != 2 {
			t.Errorf("%s: got %q, %v; want two rows", choice, o.rows, o.err)
		}
	}
}

func TestExcludingSideWithUnmatchedRows(t *testing.T) {
	steps := func(condition string) string {
		return `@step("filter", name=second, from=blocked, where="cust == 2")` + "\n\n" +
			`@step("join", name=known, from=orders, with=second, on=cust, where="` + condition + `")` + "\n\n" +
			`@step("join", from=orders, with=known, on=cust, kind=anti)`
	}
	dir, dsl := shopPipeline(t, steps("int(why) > 0"), false)
	run(t, dir, dsl).wantError(t, "reject row")

	dir, dsl = shopPipeline(t, steps("why != ''"), false)
	if o := run(t, dir, dsl); o.err != nil || len(o.rows) != 2 || !strings.Contains(o.deadLetters[0], "unmatched") {
		t.Errorf("got %q, %q, %v; want two rows and an unmatched row", o.rows, o.deadLetters, o.err)
	}
}

func TestLargeIntegersKeepTheirDigits(t *testing.T) {
	for _, value := range []string{"coalesce(u, 0)", "max(CASE WHEN cust > 0 THEN u ELSE 0 END)", "greatest(u, 1)", "u::hugeint"} {
		step := sqlStep("SELECT " + value + " AS x FROM (SELECT cust, nullif('1844674407370955161' || cust, '')::ubigint AS u FROM orders WHERE cust = 1)")
		dir, dsl := shopPipeline(t, step, false)
		run(t, dir, dsl).wantRows(t, `{"x":18446744073709551611}`)
	}
}

func TestQualityRulesInSQL(t *testing.T) {
	withRule := func(keys string) (dir, dsl string) {
		return shopPipeline(t, `@step("limit", n=9, from=orders) @quality("sql", name=r, severity=warn, `+keys+")", false)
	}
	for keys, want := range map[string]string{
		`holds="price BETWEEN 0 AND 100"`:                                            "2 rows!",
		`holds="price > 0 OR cust = 2"`:                                              "1 row!",
		`holds="extract(day FROM \"Sold At\") = 1", unit=percent, mustBeLessThan=50`: "33.3333 %",
		`query="SELECT avg(price) FROM {object};", mustBeLessThan=0`:                 "-2.5",
		`query="SELECT count(*) FROM {object} JOIN blocked USING (cust)"`:            "2!",
		`query="SELECT count(*) FROM orders WHERE cust > 5"`:                         "0",
		`query="SELECT price FROM orders WHERE cust > 5"`:                            "no value!",
	} {
		t.Run(keys, func(t *testing.T) {
			dir, dsl := withRule(keys)
			res, err := runPlan(t, dir, planOf(t, dir, dsl), local.Options{})
			if err != nil {
				t.Fatal(err)
			}
			if got := strings.Join(formatResults(res.Quality), " "); got != "r="+want {
				t.Errorf("got %s, want %s", got, want)
			}
		})
	}
	for keys, want := range map[string]string{
		`mustBe=0`:                         "either holds= or query=",
		`holds="prise > 0"`:                "p.dsl:11:80:",
		`holds="sum(price) > 0"`:           "a rule",
		`holds="cust IN (FROM blocked)"`:   "cannot read a table",
		`query="SELECT prise FROM orders"`: "p.dsl:11:87:",
		`query="SELECT price FROM orders"`: "more than one row",
	} {
		dir, dsl := withRule(keys)
		run(t, dir, dsl).wantError(t, want)
	}
}

func TestSQLRuleInAContract(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "in.csv", "id\n1\n7\n")
	write(t, dir, "c.yaml", `apiVersion: v3.1.0
kind: DataContract
schema:
  - name: c
    properties:
      - name: id
        logicalType: integer
        quality: [{type: sql, query: "SELECT max({property}) FROM ${object}", mustBeLessThan: 5}]
`)
	const source = "@source(\"file://in.csv\", on_error=fail) @contract(\"c.yaml\")\n\n"
	run(t, dir, source+`@sink("file://out.jsonl")`).wantError(t, "measured 7, but it must be less than 5")
	run(t, dir, source+`@sink("file://out.jsonl", when="id == 1")`).wantError(t, "match no condition")
}

func TestExamplesOfQueries(t *testing.T) {
	for _, tt := range []struct {
		query, table, problem string
		follows               bool
	}{
		{"SELECT price * 2 AS p FROM orders WHERE cust > 0", "| cust | price | -> p |\n| 1 | 4 | 8 |\n| 1 | - | - |\n| 0 | 4 | !dropped |", "", false},
		{"SELECT price * 2 AS p FROM orders", "| price | -> p |\n| 4 | 9 |", "p is 8, expected 9", false},
		{"SELECT why::int AS n FROM read('blocked.csv', types => ARRAY['why=string'])", "| blocked.why | -> n |\n| 4 | 4 |\n| x | !step |", "", false},
		{"SELECT why FROM orders JOIN blocked USING (cust)", "| orders.cust | blocked.cust | why | -> why |\n| 1 | 1 | a | a |\n| 1 | 2 | a | !dropped |", "", false},
		{"SELECT cust FROM orders WHERE cust NOT IN (SELECT nullif(cust, 0) FROM blocked)", "| orders.cust | blocked.cust | -> cust |\n| 1 | | 1 |\n| 1 | 2 | 1 |\n| 1 | 0 | !dropped |", "", false},
		{"SELECT count(*) AS n FROM (SELECT cust FROM orders UNION SELECT cust FROM blocked) u", "| orders.cust | blocked.cust | -> n |\n| 1 | 1 | 1 |\n| 1 | 2 | 2 |\n| | | 0 |", "", false},
		{"SELECT count(*) AS n FROM orders FULL JOIN blocked USING (cust)", "| orders.cust | blocked.cust | -> n |\n| 1 | 2 | 2 |", "", false},
		{"SELECT sum(price * n) OVER (ORDER BY n) AS s FROM orders, generate_series(1, 3) n ORDER BY 1 DESC LIMIT 1", "| price | -> s |\n| 2 | 12 |", "", false},
		{"FROM orders JOIN blocked USING (cust)", "| cust | -> why |\n| 1 | a |", "several tables", false},
		{"FROM orders", "| prise | -> price |\n| 1 | 1 |", "no table of step q", false},
		{`SELECT sum(price) AS s FROM tumble(orders, "Sold At", INTERVAL '1 hour') GROUP BY window_start`, "| Sold At | price | -> s |\n| 2024-01-01T10:00:00Z | 2 | 2 |", "", true},
		{"SELECT why FROM orders JOIN blocked USING (cust)", "| orders.cust | blocked.cust | why | -> why |\n| 1 | 1 | a | a |", "", true},
		{"SELECT cust, sum(price) AS s FROM orders GROUP BY 1", "| price | -> s |\n| 2 | 2 |", "", true},
		{"SELECT max(s) AS s FROM (SELECT sum(price) AS s FROM orders GROUP BY cust) t", "| price | -> s |\n| 2 | 2 |", "", true},
		{"SELECT b.price FROM orders a LEFT JOIN orders b ON a.cust = b.price", "| cust | price | -> price |\n| 2 | 2 | 2 |\n| 1 | 2 | - |", "", true},
	} {
		t.Run(tt.query, func(t *testing.T) {
			dir, dsl := shopPipeline(t, sqlStep(tt.query), false)
			if tt.follows {
				dsl = strings.Replace(dsl, `orders.csv"`, `orders*.csv", name=orders, follow=true`, 1)
				dsl = strings.Replace(dsl, `@discard("unused", name=d2, from=blocked)`, "", 1)
				if !strings.Contains(tt.query, "blocked") {
					dsl = strings.Replace(dsl, `@source("file://blocked.csv", types=["why=string"])`, "", 1)
				}
			}
			if got := exampleProblems(t, dir, dsl+"\nExamples: q\n"+tt.table+"\n"); !strings.Contains(got, tt.problem) || (got == "") != (tt.problem == "") {
				t.Errorf("got %q, want %q", got, tt.problem)
			}
		})
	}
}

func exampleProblems(t *testing.T, dir, dsl string) (problems string) {
	t.Helper()
	r, err := compile.Source(t.Context(), dir, "p.dsl", []byte(dsl))
	if err != nil {
		t.Fatal(err)
	}
	if r.Diags.HasErrors() {
		return r.Diags.Render()
	}
	results, err := local.RunExamples(t.Context(), r.Plans[0], dir, nil, stock.Program(), nil, r.Examples[0])
	if err != nil || len(results) == 0 {
		t.Fatalf("got %d results, %v", len(results), err)
	}
	for _, result := range results {
		problems += result.Err
	}
	return problems
}
