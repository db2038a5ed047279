//go:build cluster

package devnode

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/tools/servers"
)

// A runner backfills a pipeline, finds the day that has failed and what depends on it, and repairs it.
//
//test:covers controlplane/apiserver/ui
func TestPipelinesAndTablesInABrowser(t *testing.T) {
	m := &team{devProcess: start(t, nil), dir: t.TempDir()}
	m.waitFor(upMessage)
	day := func(n int) string { return time.Now().UTC().AddDate(0, 0, n-30).Format(time.DateOnly) }
	land := func(passengersOnDay2 string) {
		m.write("raw.csv", "picked_up,fare,passengers\n"+day(1)+"T10:00:00Z,12,1\n"+day(2)+"T10:00:00Z,30,"+passengersOnDay2+"\n"+day(3)+"T10:00:00Z,8,2\n")
		m.finish("submitted", m.pipeline("land.dsl", `@language("0.5")`, `@source("file://raw.csv")`, `@sink("table://landing")`))
	}
	add := func(name, section, query, sink string) {
		t.Helper()
		text := "# " + markup + "\n@herd(dev) @language(\"0.5\") " + section + "\nScenario: " + name + "\n\n" +
			strings.Replace(sqlStep(query), `"sql"`, `"sql", on_error=fail`, 1) + "\n\n" + `@sink("table://` + name + `", on_error=fail` + sink + ")\n"
		m.expect("status 0", "schedule", "add", m.write(name+".dsl", text))
	}
	land("-1")
	add("trips", `@partitioned(by=day, since="`+day(1)+`")`,
		"SELECT picked_up, fare, CAST(passengers AS UTINYINT) AS passengers FROM landing\nWHERE picked_up >= ${start} AND picked_up < ${end}", ", mode=overwrite, time=picked_up")
	page := "https://" + m.address() + "/ui/"
	b := servers.Browse(t, m.ctx)
	logIn := func(role string) {
		b.Open(page + "login")
		b.Enter("#key", regexp.MustCompile(`rk_\S+`).FindString(m.runCLI("apikey", "create", "--herd", "dev", "--role", role)))
	}
	logIn("runner")
	b.Enter("nav a[href='/ui/tables']", "")
	b.WaitForText("[id='table-dev/trips']", "missing")
	b.Enter("nav a[href='/ui/pipelines']", "")
	b.Enter("#pipelines a[href*='name=trips']", "")
	b.WaitForText("#source", "# "+markup)
	b.WaitForText("#partitions", "not run")
	backfill := func(from, to string) {
		t.Helper()
		b.Enter(".actions a", "")
		b.Wait("document.querySelector('[name=from]').value = '" + from + "'")
		b.Enter("[name=to]", to)
	}
	square := func(n int, state string) {
		t.Helper()
		b.Wait("document.querySelector('#partition-" + day(n) + "." + state + "')")
	}
	backfill(day(1), day(1))
	square(1, "succeeded")
	add("totals", "@schedule(on=[trips])", "SELECT count(*) AS trips FROM trips", "")
	add("report", `@schedule("0 6 1 1 *", zone="America/New_York", on=[totals])`, "SELECT max(fare) AS fare FROM landing", "")
	m.eventually("the report", func() bool { return strings.Contains(m.runCLI("table", "list"), "report") })
	backfill(day(2), day(3))
	b.WaitForText("[name=confirmed]", "Start 2 partitions")
	b.Enter("[name=confirmed]", "")
	square(2, "failed")
	square(3, "succeeded")
	b.WaitForText("#unfinished", day(2))
	b.CheckLayout("pipeline")
	b.Enter("nav a[href='/ui/pipelines']", "")
	b.WaitForText("#pipelines", "partitions: 1 failed")
	b.CheckLayout("pipelines")
	b.Enter("#pipelines a[href*='name=report']", "")
	b.WaitForText("#schedule", "0 6 1 1 * America/New_York")

	b.Enter("nav a[href='/ui/tables']", "")
	for table, want := range map[string]string{"landing": "no schedule", "trips": "partition " + day(2), "totals": "waiting for partition " + day(2), "report": "its input totals is stale"} {
		b.WaitForText("[id='table-dev/"+table+"']", want)
	}
	b.CheckLayout("tables")
	land("3")
	b.Enter("#graph a.failed", "")
	backfill(day(2), day(2))
	square(2, "succeeded")
	b.Enter("#schedule a[href*='table=trips']", "")
	b.WaitForText("#summary", "3 current")
	b.CheckLayout("tables-current")
	b.CheckNoErrors(page)

	// The page opens on the partitions that have run, even if they are old.
	add("history", `@partitioned(by=day, since="`+day(-400)+`")`, "SELECT ${start} AS at", ", mode=overwrite, time=at")
	for _, n := range []int{-400, -151, -150} { // The last two are on either side of the start of the latest strip.
		m.runCLI("backfill", "history", "--partition", day(n), "--wait")
		b.Open(page + "pipeline?herd=dev&name=history")
		square(n, "succeeded")
		if n == -400 {
			b.Enter("#partitions nav a:last-child", "")
			square(29, "square")
		}
	}

	b.Open(page + "pipeline?herd=dev&name=trips")
	backfill(day(3), day(2))
	b.WaitForText("[role=alert]", "is before")
	b.CheckLayout("backfill")
	b.Enter(".who button", "")
	logIn("viewer")
	b.Open(page + "pipeline?herd=dev&name=trips")
	square(2, "succeeded")
	if b.Is("document.querySelector('.actions a')") {
		t.Error("a viewer has the backfill button")
	}
	b.Open(page + "pipeline/backfill?herd=dev&name=trips")
	b.WaitForText("h1", "Not allowed")
	m.interrupt()
}
