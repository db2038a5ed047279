package acceptance

import (
	"bytes"
	"fmt"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/tools/testenv"
)

// runQuery runs a query on a file, and fails the test if the process's memory grows by more than a fixed cap.
func runQuery(t *testing.T, file, content, query string) outcome {
	t.Helper()
	const maxGrowth = 700 << 20
	dir := t.TempDir()
	write(t, dir, file, content)
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(256 << 20))
	before := mappedMemory()
	got := run(t, dir, sourceAndStep(file, "", strings.Replace(sqlStep(query), "name=q", "name=q, on_error=fail", 1)))
	if growth := mappedMemory() - before; growth > maxGrowth {
		t.Errorf("%s took %d MiB", query, growth>>20)
	}
	return got
}

// mappedMemory never falls, so it shows the peak.
func mappedMemory() uint64 {
	sample := []metrics.Sample{{Name: "/memory/classes/total:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

func TestLongValuesMakeSmallerBatches(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	type document struct {
		N int64  `parquet:"n"`
		S string `parquet:"s,dict"`
	}
	rows, text := make([]document, 1000), strings.Repeat("x", 1_000_000)
	for i := range rows {
		rows[i] = document{int64(i), text}
	}
	var file bytes.Buffer
	if err := parquet.Write(&file, rows); err != nil {
		t.Fatal(err)
	}
	for query, want := range map[string]int64{
		"SELECT sum(strlen(s || n::text)) AS n FROM src":                    1_000_002_890,
		"SELECT sum(strlen(repeat('x', 1000000) || n::text)) AS n FROM src": 1_000_002_890,
		"SELECT sum(strlen(repeat('xxxx', 250000 + n))) AS n FROM src":      1_001_998_000,
		"SELECT count(*) AS n FROM src WHERE ends_with(s || n::text, '7')":  100,
	} {
		runQuery(t, "in.parquet", file.String(), query).wantRows(t, fmt.Sprintf(`{"n":%d}`, want))
	}
}

func TestResultsOfFunctionsAreLimited(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	const many = "repeat(s, 100000)"
	for _, call := range []string{
		"length(replace(" + many + ", 'x', " + many + "))",
		"length(regexp_replace(" + many + ", 'x+', repeat('\\0', 100000)))",
		"length(array_to_string(range(100000), " + many + "))",
		"len(string_split(repeat(s, 50000000), ''))",
		"len(range(2000000000 * length(s)))",
		"len(repeat([s], 2000000000))",
		"length(lpad(s, 2000000000, s))",
	} {
		runQuery(t, "in.csv", "s\nx\n", "SELECT "+call+" AS n FROM src").wantError(t, "the result is too large")
	}
	for _, call := range []string{"replace(s, 'x', s)", "replacePattern(s, 'x+', '" + strings.Repeat("$0", 2000) + "')"} {
		dir := t.TempDir()
		write(t, dir, "in.csv", "s\n"+strings.Repeat("x", 100_000)+"\n")
		run(t, dir, sourceAndStep("in.csv", "", `@step("derive", on_error=fail, r="`+call+`")`)).wantError(t, "the result is too large")
	}
}

func TestFailedCastQuotesTheStartOfItsValue(t *testing.T) {
	for _, typ := range []string{"int", "double", "decimal(10,2)", "decimal(30,2)", "date", "timestamp", "boolean", "uuid", "interval", "json", "int[]"} {
		got := runQuery(t, "in.csv", "s\nx\n", "SELECT repeat(s, 50000)::"+typ+" AS n FROM src")
		if got.err == nil || len(got.err.Error()) > 1000 {
			t.Errorf("%s: got %.1100v, want a short error", typ, got.err)
		}
	}
}

func TestColumnsAreLimited(t *testing.T) {
	var header, keys strings.Builder
	for i := range format.MaxColumns + 1 {
		fmt.Fprintf(&header, ",c%d", i)
		fmt.Fprintf(&keys, "{\"k%d\":1}\n", i)
	}
	for file, content := range map[string]string{
		"in.csv":   "id" + header.String() + "\n1" + strings.Repeat(",1", format.MaxColumns+1) + "\n",
		"in.jsonl": keys.String(),
	} {
		runQuery(t, file, content, "SELECT count(*) AS n FROM src").wantError(t, "more than 20000 columns")
	}
}
