//go:build cluster

package devnode

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

//test:covers controlplane/runs/metastore controlplane/services/tables pipeline/compile/views.go cmd/runink/table_put.go cmd/runink/show_table.go
func TestViewsAndNewColumns(t *testing.T) {
	m := &team{devProcess: start(t, nil), dir: t.TempDir()}
	m.waitFor(upMessage)
	m.write("orders.odcs.yaml", ordersContract)
	m.write("raw.csv", "id,mail\n1,ann@example.org\n2,bob@example.org\n")
	load := func(want, day, columns string) {
		t.Helper()
		file := m.pipeline("days.dsl", `@language("0.5") @partitioned(by=day, since="2026-03-02")`, `@source("file://raw.csv") @contract("orders.odcs.yaml")`,
			sqlStep("SELECT ${local_start}::DATE AS day, "+columns+" FROM raw"), `@sink("table://days", mode=overwrite, time=day)`)
		m.expect(want+".*status 0", "run", file, "--wait", "--param", "partition="+day)
	}
	load("", "2026-03-02", "id, mail")
	load("", "2026-03-03", "id, upper(mail) AS shout, mail")
	load(`no column "shout", so it is null`, "2026-03-04", "id, mail")

	viewer := m.cli()
	viewer.Env = []string{"RUNINK_API_KEY=" + regexp.MustCompile(`rk_\S+`).FindString(m.runCLI("apikey", "create", "--herd", "dev", "--role", "viewer"))}
	shown, err := viewer.Run(m.ctx, "show", "table://days", "--herd", "dev", "-n", "3")
	if want := "day id mail shout 2026-03-02 1 *** - 2026-03-02 2 *** - 2026-03-03 1 *** ***"; err != nil || !strings.HasSuffix(strings.Join(strings.Fields(shown), " "), want) {
		t.Errorf("a viewer got %s, %v; want %s", shown, err, want)
	}
	m.expect("table://days.*status 0", "forget", "ann@example.org", "--herd", "dev")

	view := filepath.Join(m.dir, "loud.sql")
	m.write("loud.sql", "SELECT id / 4 AS part, shout FROM days WHERE shout IS NOT NULL")
	m.expect("view loud has 2 columns exit status 0", "table", "put", "loud", "--view", view, "--herd", "dev")
	m.expect(`loud dev 1 .*view .* shout string \w+ SELECT id / 4`, "table", "get", "loud")
	m.expect(`^run \w+ part,shout 0.5,BOB@EXAMPLE.ORG exit status 0`, "sql", "--herd", "dev", "--format", "csv", "FROM loud")
	m.expect("status 0", "schedule", "add", m.pipeline("copy.dsl", `@language("0.5") @schedule(on=[days])`, sqlStep("FROM loud"), `@sink("table://copy")`))
	m.eventually("the copy", func() bool { return strings.Contains(m.runCLI("table", "list"), "copy") })
	m.expect(`shout string \w+ exit`, "table", "get", "copy")
	m.write("loud.sql", "SELECT 0.0 AS part, shout FROM days")
	m.runCLI("table", "put", "loud", "--view", view, "--herd", "dev")
	load("", "2026-03-02", "id, mail, mail AS shout")
	m.eventually("the rejection of the reader", func() bool { return strings.Contains(m.runCLI("schedule", "list"), "definition of loud") })
	m.interrupt()
}

//test:covers controlplane/runs/metastore controlplane/runs/lifecycle/externaltables.go controlplane/services/schedules pipeline/compile/views.go
func TestPublicationStartsTheReadersOfAnExternalTable(t *testing.T) {
	m := newTeam(t, "CREATE TABLE sales (sold timestamptz, amount bigint)")
	m.expect("external table raw.sales has 2 columns exit status 0", "table", "put", "raw.sales", "--uri", m.database, "--key", "table=sales", "--secret", "db", "--herd", "dev")
	const daily, toSales = `@language("0.5") @partitioned(by=day, since="2026-03-02")`, "@sink(DB, table=sales, mode=overwrite, time=sold)"
	const day = "SELECT ${start} AS sold, sum(amount)::BIGINT AS amount FROM raw.sales WHERE sold >= ${start} AND sold < ${end}"
	m.expect("start each other forever.*status [^0]", "schedule", "add", m.pipeline("loop.dsl", daily+" @schedule(on=[raw.sales])", sqlStep(day), toSales))
	m.expect("status 0", "schedule", "add", m.pipeline("totals.dsl", daily+" @schedule(on=[raw.sales])", sqlStep(day), `@sink("table://totals", mode=overwrite, time=sold)`))
	m.finish("submitted", m.pipeline("load.dsl", daily, sqlStep("SELECT ${start} AS sold, n::BIGINT AS amount FROM (VALUES (3), (4)) v (n)"), toSales), "--param", "partition=2026-03-05")
	if t.Failed() {
		return
	}
	m.eventually("the totals", func() bool { return strings.Contains(m.runCLI("table", "list"), "totals") })
	m.expect(`^run \w+ day,amount 2026-03-05,7 exit status 0`, "sql", "--herd", "dev", "--format", "csv", "SELECT sold::DATE AS day, amount FROM totals")
	m.interrupt()
}
