package paths

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testenv"
)

// newInfinities writes in.parquet. Its column v has the given type, and is infinite where id is 2 or 3.
func newInfinities(t *testing.T, typ string) *env {
	testenv.Needs(t, "DuckDB")
	e := newEnv(t)
	e.copyTo("in.parquet", "SELECT id, v::"+typ+" AS v FROM (VALUES (1, '2024-02-29'), (2, 'infinity'), (3, '-infinity')) t(id, v)")
	return e
}

func (e *env) copyTo(file, query string) {
	_, err := e.db.Query(fmt.Sprintf("COPY (%s) TO '%s'", query, file))
	e.must(err)
}

// expectInDuckDB compares the column v of out.parquet.
func (e *env) expectInDuckDB(want ...string) {
	e.t.Helper()
	result, err := e.db.table("SELECT id, v::VARCHAR AS v FROM 'out.parquet' ORDER BY id")
	e.must(err)
	if got := each(result.Rows, func(r row) string { return r.V.Text }); commas(got) != commas(want) {
		e.t.Errorf("got %q, want %q", got, want)
	}
}

func (e *env) expectInfinitiesRejected(err error) {
	e.t.Helper()
	letters, readErr := os.ReadFile(e.path("rejected.jsonl"))
	if symptomOf(err) != rejected || strings.Count(string(letters), "an infinite date or timestamp") != 2 {
		e.t.Errorf("got %v and the dead letters %s (%v)", err, letters, readErr)
	}
}

func TestCopiesKeepInfinities(t *testing.T) {
	for typ, finite := range map[string]string{"DATE": "2024-02-29", "TIMESTAMP": "2024-02-29 00:00:00", "TIMESTAMP_NS": "2024-02-29 00:00:00"} {
		e := newInfinities(t, typ)
		e.must(e.runBlocks(fileSource("in.parquet"), fileSink("copy.arrow")))
		e.must(e.runBlocks(fileSource("copy.arrow"), fileSink("out.parquet")))
		e.expectInDuckDB(finite, "infinity", "-infinity")
	}
}

func TestExtremeNanosecondsAreInfinite(t *testing.T) {
	e := newInfinities(t, "TIMESTAMP_NS")
	const want = `{"y":2024} {"y":null} {"y":null}`
	e.expect(want, "", fileSource("in.parquet"), sqlBlock("q", "SELECT year(v) AS y FROM t"))
}

func TestStepsNeverComputeWithInfinities(t *testing.T) {
	e := newInfinities(t, "DATE")
	const kept = `{"w":"2024-03-01"} {"w":"infinity"} {"w":"-infinity"}`
	e.expect(kept, "", fileSource("in.parquet"), `@step("derive", w="date(v + duration('24h'))")`, `@step("select", fields=[w])`)
	for _, expression := range []string{"year(v)", "toUnix(v)", "v - v", "daysBetween(date('2024-01-01'), v)", "format(v, '2006')"} {
		err := e.runBlocks(fileSource("in.parquet"), fmt.Sprintf(`@step("derive", w=%q)`, expression), fileSink("out.csv"))
		if err == nil || !strings.Contains(err.Error(), "an infinite date or timestamp") {
			t.Errorf("%s: got %v", expression, err)
		}
	}
}

func TestTextFilesHaveInfinities(t *testing.T) {
	e := newInfinities(t, "DATE")
	e.must(e.writeFile("in.csv", "v,word\ninfinity,infinity\n2024-02-29,soon\n"))
	const want = `{"v":"DATE","word":"VARCHAR"}`
	e.expect(want, "", fileSource("in.csv"), sqlBlock("q", "SELECT typeof(v) AS v, typeof(word) AS word FROM t LIMIT 1"))
}

func TestAvroRejectsInfinities(t *testing.T) {
	e := newInfinities(t, "TIMESTAMP")
	for _, value := range []string{"v", "v::date", "[{'a': v}]"} {
		e.expectInfinitiesRejected(e.runBlocks(fileSource("in.parquet"), sqlBlock("q", "SELECT "+value+" AS v FROM t"), fileSink("out.avro")))
	}
}

func TestPythonRejectsInfinities(t *testing.T) {
	servers.Python(t)
	e := newInfinities(t, "DATE")
	contract, err := e.inferContract("v AS w", "--odcs")
	e.must(err)
	step, err := e.pythonStep("echo", contract)
	e.must(err)
	e.expectInfinitiesRejected(e.runBlocks(fileSource("in.parquet"), step, fileSink("out.csv")))
}

func TestCopiesOfListsBeyondFourDigitYears(t *testing.T) {
	for typ, clock := range map[string]string{"DATE": "", "TIMESTAMP": " 00:00:00"} {
		e := newInfinities(t, typ)
		e.copyTo("in.parquet", "SELECT id, v::"+typ+" AS v FROM (VALUES (1, '12345-01-02'), (2, '0044-03-15 (BC)'), (3, '0001-01-01 (BC)')) t(id, v)")
		for _, file := range []string{"copy.parquet", "copy.arrow", "copy.avro"} {
			e.must(e.runBlocks(fileSource("in.parquet"), sqlBlock("q", "SELECT id, [v] AS l FROM t"), fileSink(file)))
			e.must(e.runBlocks(fileSource(file), sqlBlock("q", "SELECT id, l[1] AS v FROM t"), fileSink("out.parquet")))
			e.expectInDuckDB("12345-01-02"+clock, "0044-03-15 (BC)"+clock, "0001-01-01 (BC)"+clock)
		}
	}
}

func TestMembersBeyondFourDigitYears(t *testing.T) {
	e := newInfinities(t, "DATE")
	e.copyTo("in.parquet", "SELECT 1 AS id, {'d': DATE '12345-01-02', 't': TIMESTAMP '0044-03-15 (BC) 12:00:00'} AS s")
	e.must(e.runBlocks(fileSource("in.parquet"), sqlBlock("q", "SELECT id, concat(s.d, ' and ', s.t) AS v FROM t"), fileSink("out.parquet")))
	e.expectInDuckDB("12345-01-02 and 0044-03-15 (BC) 12:00:00")
}

func TestDateOfTextIsTheWrittenDate(t *testing.T) {
	e := newInfinities(t, "DATE")
	e.must(e.writeFile("in.csv", "day\n2024-02-29\n"))
	for _, value := range []string{"date(day || ' 24:00')", "(day || 'T24:00:00')::date", "try_cast(day || ' 23:30-05' AS date)", "date('2024-02-29T24:00')"} {
		e.expect(`{"v":"2024-02-29"}`, "", fileSource("in.csv"), sqlBlock("q", "SELECT "+value+" AS v FROM t"))
	}
}

func TestParquetHoldsNegativeMonthsAndDays(t *testing.T) {
	e := newInfinities(t, "DATE")
	query := sqlBlock("q", "SELECT id, ['-1 year -2 days', '1 month -1 day 00:00:01.5', '-1 hour'][id]::interval AS v FROM t")
	if err := e.runBlocks(fileSource("in.parquet"), query, fileSink("out.parquet")); symptomOf(err) != rejected {
		t.Errorf("got %v, want the negative hour to be rejected", err)
	}
	e.expectInDuckDB("-1 year -2 days", "1 month -1 day 00:00:01.5")
	e.expect(`{"v":"P-12M-2DT0S"} {"v":"P1M-1DT1.5S"}`, "", fileSource("out.parquet"), sqlBlock("q", "SELECT v FROM t"))
}

func TestBucketOfDateKeepsTheTimeOfItsOrigin(t *testing.T) {
	e := newInfinities(t, "DATE")
	query := sqlBlock("q", "SELECT time_bucket(INTERVAL 2 DAY, v, TIMESTAMP '2024-02-28 06:00')::text AS v FROM t LIMIT 1")
	e.expect(`{"v":"2024-02-28 06:00:00"}`, "", fileSource("in.parquet"), query)
}

func TestEdgesOfTimeFunctions(t *testing.T) {
	e := newInfinities(t, "DATE")
	const series = "SELECT count(*) AS n FROM t, generate_series(TIMESTAMP '2024-01-01', TIMESTAMP 'infinity', INTERVAL 1 DAY) WHERE false"
	e.expect("", refused, fileSource("in.parquet"), sqlBlock("q", series))
	e.expect(`{"v":"infinity"}`, "", fileSource("in.parquet"), sqlBlock("q", "SELECT v + 2147483647 AS v FROM t WHERE id = 2"))
	e.expect(`{"y":"43"}`, "", fileSource("in.parquet"), sqlBlock("q", "SELECT strftime(DATE '-0043-03-15', '%y') AS y FROM t LIMIT 1"))
}
