package connectortest

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/pipeline/local"
)

// Sale returns row n of a SalesSource. Rows are numbered from 1.
func Sale(n int) string {
	return fmt.Sprintf(`{"id":%d,"shop":"%c","amount":%d,"at":"2024-05-01T10:00:%02dZ"}`, n, 'a'+n%2, 10*n, n)
}

// SalesSource starts a server with the first three sales. It returns the DSL for a streaming source named sales, and a
// function that appends sale n. For Totals, a negative n must delete sale -n.
type SalesSource func(t *testing.T, releaseDir string, capturing bool) (source string, put func(n int))

// Sales returns a Stored whose checkpoint has a source position and an open window.
func Sales(begin SalesSource, saveServerState func(t *testing.T, releaseDir string)) Stored {
	const steps = `@step("aggregate", key=[shop], n="count()", total="sum(amount)", mean="mean(amount)", ids="count_distinct(id)", name=totals) @window(tumbling=1h, time=at)

@step("select", fields=[shop, n, total, mean, ids])`
	return storedSales(Stored{Name: "sales", SaveServerState: saveServerState}, begin, steps, resumeWindow)
}

// SalesInSQL is like Sales, with an interval join and the window in a query.
func SalesInSQL(begin SalesSource, saveServerState func(t *testing.T, releaseDir string)) Stored {
	const steps = `@step("sql", name=totals)
"""
WITH pairs AS (SELECT a.id, a.shop, a.at, b.amount FROM sales a JOIN sales b ON a.id = b.id AND b.at BETWEEN a.at AND a.at + INTERVAL '1 second')
SELECT shop, count(*) AS n, sum(amount) AS total, avg(amount) AS mean, count(DISTINCT id) AS ids
FROM tumble(pairs, at, INTERVAL '1 hour') GROUP BY shop, window_start
"""`
	return storedSales(Stored{Name: "sql", SaveServerState: saveServerState}, begin, steps, resumeWindow)
}

// Totals returns a Stored whose checkpoint has a row store, and an incremental aggregate, join and ranking.
func Totals(begin SalesSource, saveServerState func(t *testing.T, releaseDir string)) Stored {
	const steps = `@step("sql", name=totals)
"""
WITH shops AS (SELECT shop, count(*) AS n, sum(amount) AS total, min(id) AS first FROM sales GROUP BY shop)
SELECT id, n, CAST(total AS bigint) AS total, first, rank() OVER (PARTITION BY shop ORDER BY amount) AS place FROM sales JOIN shops USING (shop)
"""`
	return storedSales(Stored{Name: "totals", SaveServerState: saveServerState}, begin, steps, resumeTotals)
}

func storedSales(s Stored, begin SalesSource, steps string, resume func(t *testing.T, dir, dsl string, put func(int))) Stored {
	var put func(n int)
	s.Begin = func(t *testing.T, releaseDir string, capturing bool) string {
		var source string
		source, put = begin(t, releaseDir, capturing)
		return strings.Join([]string{"@checkpoint(every=20ms)\nScenario: sales", source, steps, `@sink("file://` + outputFile + `")`, `@dlq("file://rejected.jsonl")`}, "\n\n")
	}
	s.Captured = func(s *checkpoint.Stream) bool { return s.Counts["sales"].Out == 3 && !s.Unpublished() }
	s.Resume = func(t *testing.T, dir, dsl string) { resume(t, dir, dsl, put) }
	return s
}

func outputLines(t *testing.T, dir string) []string {
	out, err := os.ReadFile(filepath.Join(dir, outputFile))
	if err != nil {
		t.Fatal(err)
	}
	return slices.Sorted(strings.FieldsSeq(string(out)))
}

func resumeWindow(t *testing.T, dir, dsl string, put func(int)) {
	for n := 4; n <= 5; n++ { // The second run resumes from a position in the current format.
		put(n)
		r := Start(t, dir, dsl, local.StreamOptions{State: filepath.Join(dir, "state"), Drain: n == 5})
		r.Await("sales", int64(n))
		r.Stop()
	}
	if got := strings.Join(outputLines(t, dir), " "); got != "a,2,60,30,2 b,3,90,30,3 shop,n,total,mean,ids" {
		t.Errorf("unexpected totals %q", got)
	}
}

func resumeTotals(t *testing.T, dir, dsl string, put func(int)) {
	for n := 4; n <= 5; n++ {
		put(2 - n) // of the same shop, and so in the same partition
		put(n)
		r := Start(t, dir, dsl, local.StreamOptions{State: filepath.Join(dir, "state")})
		r.Await("sales", int64(3+2*(n-3)))
		r.Stop()
		if log := r.Log(); strings.Contains(log, "new snapshot") || strings.Contains(log, "again, because") {
			t.Errorf("the source did not continue from its position:\n%s", log)
		}
	}
	got := map[string]int{}
	for _, line := range outputLines(t, dir) {
		end := strings.LastIndexByte(line, ',')
		got[line[:end]] += map[string]int{",insert": 1, ",delete": -1}[line[end:]]
	}
	maps.DeleteFunc(got, func(_ string, count int) bool { return count == 0 })
	if want := map[string]int{"1,2,60,1,1": 1, "4,1,40,4,1": 1, "5,2,60,1,2": 1}; !maps.Equal(got, want) {
		t.Errorf("the changes add up to %v, want %v", got, want)
	}
}
