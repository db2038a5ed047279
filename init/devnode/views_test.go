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
	load(`^(run \w+: \w+ )+run \w+ \(days\) in herd dev: succeeded, \w+ (not enforced: \d+ guarantees? )?OUTPUT URI ROWS SIZE PARTS \S+ table://days 2 \S+ 1 `+
		`\S+ file://bad.jsonl 0 0 \d for details: runink ps \w+ exit`, "2026-03-02", "id, mail")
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
	m.expect("^note: deployed pipelines that read loud stop", "table", "put", "loud", "--view", view, "--herd", "dev")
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

//test:covers pipeline/compile/views.go pipeline/compile/externaltables.go cmd/runink/project_fallback.go cmd/runink/table_readers.go
//test:covers controlplane/services/catalog controlplane/runs/managedtables.go
func TestProjectReadsViewsAndExternalTables(t *testing.T) {
	m := newTeam(t, `CREATE TABLE people (id int, mail text, city text); INSERT INTO people VALUES (1, 'ann@example.org', 'Oslo');
		CREATE VIEW renamed AS SELECT id, mail AS contact, city FROM people`)
	for _, table := range []string{"people", "renamed"} {
		m.runCLI("table", "put", "raw."+table, "--uri", m.database, "--key", "table="+table, "--secret", "db", "--herd", "dev")
	}
	m.runCLI("herd", "put", "lab")
	m.runCLI("secret", "put", "--herd", "lab", "--file", filepath.Join(m.dir, "secret"), "db")
	m.runCLI("herd", "egress", "allow", "lab", strings.Split(m.database, "/")[2])
	t.Setenv("RUNINK_SECRET_DB", "") // Readers need no credentials.
	m.runCLI("catalog", "set", "dev/table://raw.people", "--column", "mail", "--tag", "pii")
	m.expect(`mail string personal .* in the catalog: dev/postgres://`, "table", "get", "raw.people")

	putView := func(want, name, query string) {
		t.Helper()
		m.expect(want+".*status 0", "table", "put", name, "--view", m.write("view.sql", query), "--herd", "dev")
	}
	pipeline := func(name string, blocks ...string) {
		m.write("p/"+name+".dsl", "@language(\"0.5\")\nScenario: P\n\n"+strings.Join(blocks, "\n\n")+"\n\n@sink(\"table://"+name+"\", on_error=fail)\n")
	}
	project := filepath.Dir(m.write("p/runink.yaml", "name: p\ntargets:\n  dev: {herd: dev}\n  lab: {herd: lab, fallback: dev}\n"))
	const renamed = `@source("table://raw.renamed", on_error=fail)`
	pipeline("contacts", renamed)
	m.expect("^p.contacts: 1 row to contacts exit status 0", "run", project, "--target", "dev")
	m.expect("status 0", "apply", project, "--target", "dev")
	putView("", "everything", "FROM contacts")
	putView("", "cities", "SELECT city FROM everything")
	m.expect(`runink sql "FROM cities" --herd dev exit status 2`, "show", "table://cities", "--herd", "dev")
	pipeline("places", `@source("table://cities", on_error=fail)`)
	m.expect("reads table cities from herd dev.*p.places: 1 row to places exit status 0", "run", project, "--target", "lab")
	for _, herd := range []string{"dev", "lab"} {
		m.expect(`contact string \w.* city string - exit`, "table", "get", "contacts", "--herd", herd)
	}
	m.expect(`^run \w+ city Oslo exit status 0`, "sql", "--herd", "lab", "--format", "csv", "FROM dev.public.cities")

	pipeline("contacts", renamed, `@step("select", fields=[id, contact], on_error=fail)`)
	m.expect("breaks view cities: cities.city breaks view everything: everything.city ", "plan", project, "--target", "dev")
	putView("^warning: this breaks view cities: cities.city note", "everything", "SELECT id FROM contacts")
	m.expect("^warning: this breaks view everything: everything.id exit status 0", "table", "drop", "contacts", "--herd", "dev")
	m.interrupt()
}
