package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/cmd/runink/clibase"
)

func TestLocalViews(t *testing.T) {
	t.Setenv(clientconfig.EnvConfig, filepath.Join(t.TempDir(), "none.json"))
	t.Chdir(t.TempDir())
	put := func(status int, want, name, query string, flags ...string) {
		t.Helper()
		writeTree(t, ".", map[string]string{"view.sql": query})
		expectCommand(t, status, want, append([]string{"table", "put", name, "--view", "view.sql", "--local"}, flags...)...)
	}
	query := func(want, text string, flags ...string) {
		t.Helper()
		expectCommand(t, clibase.ExitOK, "^"+want+"$", append([]string{"sql", text, "--format", "csv"}, flags...)...)
	}
	expectCommand(t, clibase.ExitOK, "", "sql", "FROM (VALUES (7), (NULL), (2)) v (n)", "--out", "table://numbers")
	expectCommand(t, clibase.ExitOK, `^COLUMN TYPE .* n int\d+ yes .* table's schema. n 7 -$`, "show", "table://numbers", "-n", "2")

	const halves = "\ufeff-- a comment\r\nSELECT n / 2 AS half FROM numbers ORDER BY n DESC LIMIT 2;\r\n"
	put(clibase.ExitOK, "^view shop.duck has 1 column$", "shop.duck", halves)
	put(clibase.ExitOK, "", "pg", halves, "--dialect", "postgres")
	put(clibase.ExitOK, "", "both", "WITH h AS (FROM shop.duck) SELECT sum(a.half) AS total FROM h a, h b, pg WHERE pg.half = 3")
	for _, dialect := range []string{"duckdb", "postgres"} {
		query(`a,b 3.5,3`, "SELECT (SELECT max(half) FROM shop.duck) AS a, (SELECT max(half) FROM pg) AS b", "--dialect", dialect)
	}
	query("total 9 9", "FROM \"both\" UNION ALL FROM \"both\"")

	writeTree(t, ".", map[string]string{"numbers.csv": "n\n100\n"})
	query("half 3.5 1", "WITH numbers AS (SELECT 0 AS n) FROM shop.duck")
	expectCommand(t, clibase.ExitOK, `FROM pg`, "sql", "FROM pg", "--dsl")

	source := func(status int, want string, blocks ...string) {
		t.Helper()
		writeTree(t, ".", map[string]string{"p.dsl": "Scenario: P\n\n" + strings.Join(blocks, "\n\n") + "\n\n@sink(\"table://copy\", on_error=fail)\n"})
		expectCommand(t, status, want, "run", "--local", "p.dsl")
	}
	const duck, pg = `@source("table://shop.duck", on_error=fail)`, `@source("table://pg", name=whole, on_error=fail)`
	source(clibase.ExitOK, "", duck)
	query("half 3.5 1", "FROM copy")
	source(clibase.ExitOK, "", duck, pg, `@step("filter", from=whole, where="half > 1", on_error=fail)`, `@discard("unused", from=duck)`)
	query("half 3", "FROM copy")
	source(clibase.ExitUsage, "several sources above it", duck, pg)
	source(clibase.ExitUsage, `p.dsl:3:23: .*no key "max_rejected".*cannot have a contract`, `@source("table://pg", max_rejected=1) @contract("none.odcs.yaml")`)

	for text, want := range map[string]string{
		"SELECT\n  nope FROM numbers": `view.sql:2:3: .*unknown column`, `SELECT total AS half FROM "both"`: "view pg reads itself",
		"FROM read('numbers.csv')": "a view can read only tables", "SELECT ${n}": "parameter", "SELECT 1; SELECT 2": "one",
	} {
		put(clibase.ExitUsage, want, "pg", text)
	}
	put(clibase.ExitConflict, "table numbers exists", "numbers", "SELECT 1 AS n")
	expectCommand(t, clibase.ExitUsage, "not the URI of another system", "table", "put", "f", "--uri", "file://numbers.csv", "--local")
	expectCommand(t, clibase.ExitUsage, "view pg stores no rows", "sql", "SELECT 1 AS n", "--out", "table://pg")
	expectCommand(t, clibase.ExitUsage, "view pg stores no rows", "show", "table://pg")
	expectCommand(t, clibase.ExitUsage, "no stored versions", "sql", "FROM read('table://pg', version => 1)")

	expectCommand(t, clibase.ExitOK, "", "sql", "SELECT 1 AS m", "--out", "table://numbers")
	expectCommand(t, clibase.ExitUsage, `query:1:6: .*in view both: in view shop.duck: unknown column "n"`, "sql", `FROM "both"`)
}

func TestQueryOverwritesOnePartition(t *testing.T) {
	t.Setenv(clientconfig.EnvConfig, filepath.Join(t.TempDir(), "none.json"))
	t.Chdir(t.TempDir())
	write := func(status int, want, query string, flags ...string) {
		t.Helper()
		expectCommand(t, status, want, append([]string{"sql", query, "--out", "table://t", "--out-key", "mode=overwrite", "--out-key", "time=at"}, flags...)...)
	}
	const daily = "--partitioned=by=day,since=2026-03-01"
	for _, load := range [][2]string{{"2026-03-01", "1"}, {"2026-03-02", "2"}, {"2026-03-01", "3"}} {
		write(clibase.ExitOK, "", "SELECT ${start} AS at, ${n} AS n", daily, "--param", "partition="+load[0], "--param", "n="+load[1])
	}
	write(clibase.ExitUsage, "needs a partition", "SELECT ${start} AS at, 4 AS n", daily)
	write(clibase.ExitUsage, "--partitioned", "SELECT ${start} AS at, 4 AS n", daily+",lookback=1")
	expectCommand(t, clibase.ExitOK, "^n 3 2$", "sql", "SELECT n FROM t", "--format", "csv")
}
