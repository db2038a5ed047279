package planner_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/logical/rules"
)

// TestUnseenOrders also checks that the rule changes neither the rows nor their order.
func TestUnseenOrders(t *testing.T) {
	dir, rows := t.TempDir(), []byte("id,a,b\n")
	for id := range 20_000 {
		rows = fmt.Appendf(rows, "%d,%d,%d\n", id, id*7919%3001, id%4)
	}
	if err := os.WriteFile(filepath.Join(dir, "t.csv"), rows, 0o644); err != nil {
		t.Fatal(err)
	}
	for query, want := range map[string]bool{
		"FROM g":                              false,
		"FROM g LIMIT 5":                      false,
		"FROM g ORDER BY n":                   false,
		"FROM g ORDER BY a":                   false,
		"FROM g WHERE n > 1 ORDER BY n, b, a": true,
		"SELECT n, a % 2 AS a, b FROM g ORDER BY 2, 3":                      false,
		"SELECT max(n) AS x, count(DISTINCT a) AS y FROM g":                 true,
		"SELECT max(n) AS x, first(a) AS y FROM g":                          false,
		"SELECT a, sum(n * n) AS x FROM g GROUP BY a":                       false,
		"SELECT a, sum(n * n) AS x FROM g GROUP BY a ORDER BY a":            true,
		"SELECT string_agg(a::text, '') AS x FROM g":                        false,
		"SELECT id, n FROM t LEFT JOIN g USING (a, b)":                      true,
		"SELECT id, n FROM t LEFT JOIN g USING (a)":                         false,
		"SELECT id, n FROM t FULL JOIN g USING (a, b)":                      false,
		"SELECT id FROM t WHERE a IN (SELECT a FROM g WHERE n > 1)":         true,
		"SELECT a, b, row_number() OVER () AS r FROM g ORDER BY a, b":       false,
		"SELECT a, b FROM g UNION ALL SELECT a, b + n FROM g ORDER BY a, b": false,
	} {
		dsl := `@source("file://t.csv", name=t, on_error=fail)` + "\n\n" + `@step("sql", on_error=fail)` + "\n\"\"\"\n" +
			"WITH g AS (SELECT a, b, count(*) AS n FROM t GROUP BY a, b) " + query + "\n\"\"\"\n\n" + `@sink("file://out.csv")`
		r, err := compile.Source(t.Context(), dir, "p.dsl", []byte(dsl))
		if err != nil || r.Diags.HasErrors() {
			t.Fatal(err, r.Diags.Render())
		}
		notes, err := engine.Notes(r.Plans[0], dir, formats.All)
		if got := strings.Contains(fmt.Sprint(notes), "any order"); err != nil || got != want {
			t.Errorf("%s: unordered = %t, %v", query, got, err)
		}
		result := func(opt local.Options, disabled ...rules.Rule) string {
			program := stock.Program()
			program.DisabledRules = disabled
			if _, err := local.Run(t.Context(), r.Plans[0], dir, nil, program, opt); err != nil {
				t.Fatal(err)
			}
			text, err := os.ReadFile(filepath.Join(dir, "out.csv"))
			if err != nil {
				t.Fatal(err)
			}
			return string(text)
		}
		if result(local.Options{Workers: 4, Memory: 1 << 20}) != result(local.Options{Workers: 1}, rules.UnorderGroups) {
			t.Errorf("%s: the rule changes the result", query)
		}
	}
}
