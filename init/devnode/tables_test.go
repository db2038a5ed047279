//go:build cluster

package devnode

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

//test:covers controlplane/runs/metastore controlplane/services/tables controlplane/services/forgetting agent/pipeline internal/data/table
func TestTablesBetweenPipelines(t *testing.T) {
	m := &team{devProcess: start(t, nil), dir: t.TempDir()}
	m.waitFor(upMessage)
	m.write("orders.odcs.yaml", ordersContract)
	const raw = `@source("file://raw.csv") @contract("orders.odcs.yaml")`
	load := func(rows string, rules ...string) string {
		m.write("raw.csv", "id,mail\n"+rows)
		return m.pipeline("load.dsl", "", raw+strings.Join(rules, " "), `@sink("table://shop.orders", mode=append)`)
	}
	query := func(want, text string) {
		t.Helper()
		m.expect(`^run \w+ `+want+" exit status 0", "sql", "--herd", "dev", "--format", "csv", text)
	}
	awaitVersion := func(table, version string) (run string) {
		t.Helper()
		m.eventually("version "+version+" of "+table, func() bool {
			history, _ := m.cli().Run(m.ctx, "table", "history", table) // The table does not exist at first.
			found := regexp.MustCompile(`(?m)^` + version + ` .* ([0-9a-z]{16}) `).FindStringSubmatch(history)
			if found != nil {
				run = found[1]
			}
			return found != nil
		})
		return run
	}

	contacts := m.pipeline("contacts.dsl", "@schedule(on=[shop.orders])", "@step(\"sql\")\n\"\"\"\nSELECT id, upper(mail) AS contact FROM shop.orders\n\"\"\"", `@sink("table://contacts")`)
	m.expect(`unknown table "shop.orders".*status [^0]`, "schedule", "add", contacts)
	first := m.finish(noWarning, load("1,ann@example.org\n2,bob@example.org\n"))
	m.expect(`status 0`, "check", contacts)
	m.expect("^contacts runs after each change of shop.orders", "schedule", "add", contacts)
	awaitVersion("contacts", "1")
	m.write("plain.csv", "id,mail\n3,cy@example.org\n")
	unmarked := m.finish("submitted", m.pipeline("plain.dsl", "", `@source("file://plain.csv")`, `@sink("table://shop.orders", mode=append)`))
	derived := awaitVersion("contacts", "2")
	query("id,contact 1,ANN@EXAMPLE.ORG 2,BOB@EXAMPLE.ORG 3,CY@EXAMPLE.ORG", "SELECT * FROM contacts")
	query("n 2", "SELECT count(*) AS n FROM read('table://shop.orders', version => 1)")
	m.expect(`table://contacts.*table://shop.orders.*raw.csv`, "lineage", "--up", "dev/table://contacts")

	m.expect("status [^0]", "run", "--wait", load("4,dee@example.org\n", ` @quality("rowCount", mustBe=2)`))
	m.expect(`the rows have no column "mail".*status [^0]`, "sql", "--herd", "dev", "--out", "table://shop.orders", "--out-key", "mode=append", "SELECT id FROM contacts")
	m.runCLI("delete", first)
	m.expect(`shop.orders dev 2 3 .* 2 .* mail string \w+ exit`, "table", "get", "shop.orders")

	viewer := m.cli()
	viewer.Env = []string{"RUNINK_API_KEY=" + regexp.MustCompile(`rk_\S+`).FindString(m.runCLI("apikey", "create", "--herd", "dev", "--role", "viewer"))}
	tagged := m.finish(noWarning, m.pipeline("tagged.dsl", "", `@source("file://plain.csv")`, `@sink("file://tagged.csv")`))
	m.runCLI("catalog", "set", "dev/file://tagged.csv", "--column", "mail", "--tag", "pii")
	for _, output := range []string{derived + "/contacts", unmarked + "/orders", tagged + "/tagged"} {
		if got, err := viewer.Run(m.ctx, "show", output); err != nil || strings.Contains(got, "@") || !strings.Contains(got, "***") {
			t.Errorf("%s: a viewer got %q, %v", output, got, err)
		}
	}
	m.expect(unmarked, "forget", "cy@example.org", "--herd", "dev", "--dry-run")

	m.expect("table://contacts.*table://shop.orders.*status 0", "forget", "ann@example.org", "--herd", "dev")
	query("id,mail 2,bob@example.org 3,cy@example.org", "SELECT * FROM shop.orders")
	query("id,contact 2,BOB@EXAMPLE.ORG", "SELECT * FROM read('table://contacts', version => 1)")

	merge := []string{"sql", "--herd", "dev", "--out", "table://shop.orders", "SELECT * FROM shop.orders"}
	m.runCLI("herd", "mask", "dev", "on")
	m.expect("would replace the values of mail.*status [^0]", merge...)
	m.runCLI("herd", "mask", "dev", "off")
	m.expect(`^run \w+ exit status 0`, merge...)
	awaitVersion("contacts", "3")
	m.expect(`shop.orders dev 3 2 \S+ \S+ 1 `, "table", "list")
	m.expect("version 4 of table shop.orders has the 1 row of version 1", "table", "restore", "shop.orders", "--version", "1")
	awaitVersion("contacts", "4")
	query("id,contact 2,BOB@EXAMPLE.ORG", "SELECT * FROM contacts")
	for _, change := range [][2]string{{"id, mail AS address", `"mail" of table shop.orders is gone`}, {"id::TEXT AS id, address AS mail", "from int64 to string"}} {
		m.runCLI("sql", "--herd", "dev", "--out", "table://shop.orders", "SELECT "+change[0]+" FROM shop.orders")
		m.eventually("the rejection of the reader", func() bool { return strings.Contains(m.runCLI("schedule", "list"), change[1]) })
	}
	query("id,contact 2,BOB@EXAMPLE.ORG", "SELECT * FROM contacts")
	m.runCLI("table", "drop", "shop.orders")
	m.expect("on=shop.orders .* waiting for table shop.orders to be written", "schedule", "list")
	m.interrupt()
}

// valuesOfEachType selects one row, in which every column but n is null if ${n} is a multiple of 5.
const valuesOfEachType = `SELECT n, v.* FROM (SELECT ${n} AS n) LEFT JOIN LATERAL (SELECT 'user' || n || '@example.org' AS mail, n::TINYINT AS tiny,
	18446744073709551615::UBIGINT AS unsigned, (n / 7)::REAL AS single, 'nan'::DOUBLE AS nan, (n / 3)::DECIMAL(38, 20) AS wide, n % 2 = 0 AS even,
	DATE '0001-01-01' + n::INT AS day, TIME '23:59:59.999999' AS clock, TIMESTAMP '9999-12-31 01:02:03.000004' AS late, TIMESTAMPTZ '2026-03-01 00:00+01' AS zoned,
	to_months(n) + INTERVAL '36 hours' AS span, 'f0000000-0000-4000-8000-00000000000b'::UUID AS id, '\x00\xFF'::BLOB AS bytes, 'low'::ENUM('low', 'high') AS level,
	[{'a': n, 'b': ['', NULL]}] AS nested, MAP {'k': n / 2} AS pairs, '{"a": null}'::JSON AS document, '' AS blank) v ON n % 5 <> 0`

//test:covers controlplane/runs/metastore controlplane/services/tables controlplane/services/forgetting pipeline/rewriter
func TestSmallAppendsAreCompacted(t *testing.T) {
	m := &team{devProcess: start(t, nil), dir: t.TempDir()}
	m.waitFor(upMessage)
	rowsOf := func(version int) string {
		printed := m.runCLI("sql", "--herd", "dev", "--format", "csv", fmt.Sprintf("SELECT * REPLACE (nan::TEXT AS nan) FROM read('table://log', version => %d)", version))
		return printed[strings.Index(printed, "n,mail"):]
	}
	const appends = 32
	for n := 1; n <= appends; n++ {
		m.runCLI("sql", "--herd", "dev", "--out", "table://log", "--out-key", "mode=append", "--param", fmt.Sprint("n:int=", n), valuesOfEachType)
	}
	m.eventually("the compaction", func() bool {
		return regexp.MustCompile(`log +dev +32 +32 +\S+ \S+ +1 `).MatchString(m.runCLI("table", "list"))
	})
	if merged, separate := rowsOf(appends), rowsOf(appends-1); !strings.HasPrefix(merged, separate) || !strings.Contains(merged, "32,user32@") {
		t.Errorf("the merged file has the rows\n%s\nbut the earlier files have\n%s", merged, separate)
	}
	m.runCLI("catalog", "set", "dev/table://log", "--column", "mail", "--tag", "pii")
	m.runCLI("forget", "user7@example.org", "--herd", "dev")
	if rows := rowsOf(appends) + rowsOf(appends-1); strings.Contains(rows, "user7@") || strings.Count(rows, "user8@") != 2 {
		t.Errorf("after forget, the last two versions have the rows\n%s", rows)
	}
	m.interrupt()
}
