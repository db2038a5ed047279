//go:build cluster

package devnode

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

//test:covers examples/taxi pipeline/project controlplane/services/schedules
func TestTaxiProject(t *testing.T) {
	m := &team{devProcess: start(t, nil), dir: t.TempDir()}
	if err := os.CopyFS(m.dir, os.DirFS(filepath.Join("..", "..", "examples", "taxi"))); err != nil {
		t.Fatal(err)
	}
	m.waitFor(upMessage)
	awaitQueens := func(percent string) {
		t.Helper()
		m.eventually("the tips of Queens", func() bool {
			tips, _ := m.cli().Run(m.ctx, "sql", "--herd", "dev", "--format", "csv", "FROM tips") // The table does not exist at first.
			return strings.Contains(tips, "Queens,"+percent+"\n")
		})
	}
	m.expect("revision 1 .* 3 changes exit status 0", "apply", m.dir, "--target", "dev")
	m.expect("status 0", "backfill", "trips", "--from", "2026-03-02", "--to", "2026-03-31", "--parallel", "4", "--wait")
	if t.Failed() {
		return
	}
	awaitQueens("2.6")
	m.expect("30 days, up to 2026-03-31 .* 4 weeks, up to 2026-03-23", "schedule", "list")
	m.expect("no changes exit status 0", "plan", m.dir, "--target", "dev")

	trips, err := os.ReadFile(filepath.Join(m.dir, "data", "trips.csv"))
	if err != nil {
		t.Fatal(err)
	}
	m.write("data/trips.csv", strings.Replace(string(trips), "2450.00", "24.50", 1))
	m.expect("^~ taxi.load.trips has a new copy of trips.csv, so its partitions are stale .* 1 change exit status 0", "apply", m.dir, "--target", "dev")
	m.expect("status 0", "backfill", "trips", "--partition", "2026-03-10", "--wait")
	awaitQueens("12.5")
	m.expect(`RUN BY 5 \S+ \S+ overwrite 2026-03-09 `, "table", "history", "trips_by_week")
	m.expect("2026-03-09 stale .* 2026-03-10 succeeded", "schedule", "partitions", "trips")
	m.expect("from 2026-03-02 to 2026-03-31: 29 exit status 0", "backfill", "trips", "--stale", "--dry-run")
	m.expect("that no longer run: 0 exit status 0", "backfill", "trips", "--stop")

	m.runCLI("herd", "put", "prod")
	m.expect("^taxi.load.trips: 2 partitions, 6 rows to trips warning: table trips lacks partition 2026-03-02, .* taxi.marts.weekly: 2 partitions, 6 rows to trips_by_week taxi.marts.tips: 0 rows to tips exit status 0",
		"run", m.dir, "--select", "trips+", "--from", "2026-03-08", "--to", "2026-03-09", "--target", "prod")

	m.runCLI("herd", "put", "my-lab")
	m.write("runink.yaml", "name: taxi\nvars: {zone: America/New_York, min_trips: 1}\ntargets: {lab: {herd: my-lab, fallback: dev}}\n")
	m.expect("^taxi.marts.tips reads table trips_by_week from herd dev taxi.marts.tips: 3 rows to tips exit status 0", "run", m.dir, "--select", "tips")
	m.expect(`n 0 exit status 0`, "sql", "--herd", "prod", "--format", "csv", `SELECT count(*) AS n FROM (FROM "my-lab".public.tips EXCEPT FROM dev.public.tips)`)
	m.runCLI("herd", "mask", "dev", "on")
	m.expect("herd dev masks personal data.*status [^0]", "sql", "--herd", "prod", "FROM dev.public.tips")
}
