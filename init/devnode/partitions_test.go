//go:build cluster

package devnode

import (
	"strings"
	"testing"
)

//test:covers controlplane/runs/metastore controlplane/services/schedules controlplane/services/forgetting agent/pipeline
func TestPartitionsBetweenPipelines(t *testing.T) {
	m := &team{devProcess: start(t, nil), dir: t.TempDir()}
	m.waitFor(upMessage)
	m.write("orders.odcs.yaml", ordersContract)
	land := func(rows string) {
		m.write("raw.csv", "id,mail\n"+rows)
		const query = "SELECT id, mail, TIMESTAMPTZ '2026-03-02 05:00:00Z' + id * INTERVAL '1 hour' AS sold FROM raw"
		m.finish("submitted", m.pipeline("land.dsl", `@language("0.5")`, `@source("file://raw.csv") @contract("orders.odcs.yaml")`, sqlStep(query), `@sink("table://landing")`))
	}
	query := func(want, text string) {
		t.Helper()
		m.expect(`^run \w+ `+want+" exit status 0", "sql", "--herd", "dev", "--format", "csv", text)
	}
	awaitWeeks := func(versions int) {
		t.Helper()
		m.eventually("the weeks", func() bool {
			history, _ := m.cli().Run(m.ctx, "table", "history", "weekly") // The table does not exist at first.
			return strings.Count(history, "overwrite 2026-03-02") == versions
		})
	}
	const intervals, within = `, since="2026-03-02", zone="America/New_York") @language("0.5")`, " WHERE sold >= ${start} AND sold < ${end}"
	// The clocks skip an hour on the last day of the week, which therefore ends with hour 166.
	land("0,ann@example.org\n23,bob@example.org\n24,cy@example.org\n166,dee@example.org\n167,eve@example.org\n")
	orders := m.pipeline("orders.dsl", "@partitioned(by=day"+intervals, sqlStep("SELECT * FROM landing"+within), `@sink("table://orders", mode=overwrite, time=sold)`)
	m.expect("needs a partition.*status [^0]", "run", orders)
	m.expect("orders runs once for each day", "schedule", "add", orders)
	m.expect("2026-03-02 to 2026-03-09: 8 exit status 0", "backfill", "orders", "--from", "2026-03-02", "--to", "2026-03-09", "--parallel", "2", "--wait")
	if t.Failed() {
		return
	}
	weekly := sqlStep("SELECT ${start} AS week, sum(id) AS total FROM orders" + within)
	m.expect("status 0", "schedule", "add", m.pipeline("weekly.dsl", "@schedule(on=[orders]) @partitioned(by=week"+intervals, weekly, `@sink("table://weekly", mode=overwrite, time=week)`))
	awaitWeeks(1)
	query("total 213", "SELECT total FROM weekly")
	m.expect("2026-03-09 pending .*waiting for partition 2026-03-10 of table orders to be written", "schedule", "partitions", "weekly")

	land("1,ann@example.org\n25,zoe@example.org\n")
	m.expect("status 0", "backfill", "orders", "--partition", "2026-03-02", "--wait")
	awaitWeeks(2)
	query("id 1 24 166 167", "SELECT id FROM orders")
	query("total 191", "SELECT total FROM weekly")
	m.expect("orders dev 9 4 .*partitioned by day in America/New_York, on column sold", "table", "get", "orders")

	m.expect("only mode=overwrite.*status [^0]", "sql", "--herd", "dev", "--out", "table://orders", "SELECT * FROM landing")
	m.expect("table://orders.*status 0", "forget", "ann@example.org", "--herd", "dev")
	m.expect("status 0", "table", "restore", "orders", "--version", "8")
	awaitWeeks(3)
	query("id 23 24 166 167", "SELECT id FROM orders")
}

func sqlStep(query string) string { return "@step(\"sql\")\n\"\"\"\n" + query + "\n\"\"\"" }
