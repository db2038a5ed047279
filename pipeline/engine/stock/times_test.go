package stock_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/local"
)

// pyarrowTimes describes times.parquet: the type, storage format and values of each column.
const pyarrowTimes = `wait_s duration (s) 1m31s - -1s
utc_ms time (ms) 2026-01-01T00:00:00.001Z - 1969-12-31T23:59:59.999Z
local_ms time (ms local) 2026-01-01T00:00:00.001 - 1969-12-31T23:59:59.999
clock_ms duration (ms clock) 17:00:00.001 - 00:00:00
wait_ms duration (ms) 1m30.001s - -1ms
utc_us time () 2026-01-01T00:00:00.000001Z - 1969-12-31T23:59:59.999999Z
local_us time (us local) 2026-01-01T00:00:00.000001 - 1969-12-31T23:59:59.999999
clock_us duration (us clock) 17:00:00.000001 - 00:00:00
wait_us duration (us) 1m30.000001s - -1µs
utc_ns time (ns) 2026-01-01T00:00:00.000000001Z - 1969-12-31T23:59:59.999999999Z
local_ns time (ns local) 2026-01-01T00:00:00.000000001 - 1969-12-31T23:59:59.999999999
clock_ns duration (ns clock) 17:00:00.000000001 - 00:00:00
wait_ns duration (ns) 1m30.000000001s - -1ns
berlin time (ns Europe/Berlin) 2262-04-11T23:47:16.854775807Z - 1677-09-21T00:12:43.145224193Z
`

// describeFile describes a typed file in the format of pyarrowTimes.
func describeFile(t *testing.T, dir, name string) string {
	t.Helper()
	file := readFile(t, dir, name)
	found, err := formats.OfSource(name).Columns.Inspect(bytes.NewReader(file), int64(len(file)), 10)
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	for i, f := range found.Fields {
		fmt.Fprintf(&out, "%s %s (%s)", f.Name, f.Type, f.Stored)
		for _, row := range found.Rows {
			if row[i] == nil {
				out.WriteString(" -")
			} else {
				out.WriteString(" " + *row[i])
			}
		}
		out.WriteString("\n")
	}
	return out.String()
}

// runSteps runs steps from one file to another, and fails the test if any row is rejected.
func runSteps(t *testing.T, dir, from, steps, to string) {
	t.Helper()
	dsl := fmt.Sprintf("@source(\"file://%s\", name=\"rows\")\n\n%s\n\n@sink(\"file://%s\", name=\"copy\")\n\n@dlq(\"file://rejected.jsonl\")\n", from, steps, to)
	if _, err := run(t, dir, dsl, local.Options{}); err != nil {
		t.Fatal(err)
	}
	if rejected := readFile(t, dir, "rejected.jsonl"); len(rejected) > 0 {
		t.Fatalf("got dead letters, want none:\n%s", rejected)
	}
}

func timesDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	writeFile(t, dir, "in.parquet", readFile(t, sampleDir, "times.parquet"))
	return dir
}

func TestCopiesPreserveTimeTypes(t *testing.T) {
	dir, from := timesDir(t), "in.parquet"
	for _, to := range []string{"a.parquet", "b.arrow", "c.arrows", "d.parquet"} {
		runSteps(t, dir, from, "@step(\"limit\", n=5)\n\n@step(\"distinct\")", to)
		if got := describeFile(t, dir, to); got != pyarrowTimes {
			t.Errorf("%s contains\n%s\nwant\n%s", to, got, pyarrowTimes)
		}
		from = to
	}
	// Avro has no durations, no nanosecond time of day and no infinities.
	finite, _, _ := strings.Cut(pyarrowTimes, "berlin")
	var names []string
	for line := range strings.Lines(finite) {
		names = append(names, strings.Fields(line)[0])
	}
	runSteps(t, dir, from, `@step("select", fields=[`+strings.Join(names, ", ")+"])", "e.avro")
	want := strings.NewReplacer(
		"duration (s)", "string ()", "duration (ms)", "string ()", "duration (us)", "string ()", "duration (ns)", "string ()",
		"duration (ns clock)", "string ()").Replace(finite)
	if got := describeFile(t, dir, "e.avro"); got != want {
		t.Errorf("e.avro contains\n%s\nwant\n%s", got, want)
	}
}

func TestStepsPreserveTimeStorage(t *testing.T) {
	for step, want := range map[string]string{
		`@step("rename", x="local_ns")`:                                                     "time (ns local) 2026-01-01T00:00:00.000000001",
		`@step("derive", x="clock_ms")`:                                                     "duration (ms clock) 17:00:00.001",
		`@step("derive", x="local_ms ?? local_ns")`:                                         "time (ns local) 2026-01-01T00:00:00.001",
		`@step("derive", x="local_ms ?? utc_ms")`:                                           "time (ms) 2026-01-01T00:00:00.001Z",
		`@step("derive", x="true ? wait_s : nil")`:                                          "duration (s) 1m31s",
		`@step("derive", x="local_ms + wait_ns")`:                                           "time (ns local) 2026-01-01T00:01:30.001000001",
		`@step("derive", x="truncate(local_ns, 'hour')")`:                                   "time (us local) 2026-01-01T00:00:00",
		`@step("aggregate", key=[], x="max(berlin)")`:                                       "time (ns Europe/Berlin) 2262-04-11T23:47:16.854775807Z",
		"@step(\"rename\", x=\"local_ms\")\n\n@step(\"aggregate\", key=[x], n=\"count()\")": "time (ms local) ",
		"@step(\"rename\", x=\"local_ms\")\n\n@step(\"cast\", x=\"time\")":                  "time () 2026-01-01T00:00:00.001Z",
	} {
		dir := timesDir(t)
		runSteps(t, dir, "in.parquet", "@step(\"filter\", where=\"wait_s != nil\")\n\n"+step+"\n\n@step(\"select\", fields=[x])", "out.parquet")
		if got := describeFile(t, dir, "out.parquet"); !strings.HasPrefix(got, "x "+want) {
			t.Errorf("%s produced %q, want prefix %q", step, got, "x "+want)
		}
	}
}

// A value that cannot be represented in the contract's unit is rejected, never truncated.
func TestContractSetsTimeStorage(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "contracts"), 0o755); err != nil {
		t.Fatal(err)
	}
	contract := func(at string) {
		writeFile(t, dir, "contracts/row.go", []byte("package contracts\n\nimport \"time\"\n\ntype Row struct {\n"+
			"\tAt time.Time `contract:\"stored="+at+"\"`\n\tOpens time.Duration `contract:\"stored=s clock\"`\n}\n"))
	}
	contract("ns local")
	writeFile(t, dir, "in.csv", []byte("at,opens\n2026-01-01 08:00:00.000000001,24:00:00\n9999-12-31,1h\n2026-01-01,1.5s\n2026-01-01,25h\n"))
	dsl := strings.Replace(copyPipeline("in.csv", "out.parquet"), `name="rows")`, `name="rows") @contract("contracts.Row")`, 1)
	if _, err := run(t, dir, dsl, local.Options{}); err != nil {
		t.Fatal(err)
	}
	if got := describeFile(t, dir, "out.parquet"); got != "at time (ns local) 2026-01-01T08:00:00.000000001\nopens duration (ms clock) 24:00:00\n" {
		t.Errorf("unexpected types or values in out.parquet:\n%s", got)
	}
	for _, reason := range []string{"the timestamp is out of range", "not a whole number of seconds", "not between 00:00 and 24:00"} {
		if rejected := string(readFile(t, dir, "rejected.jsonl")); !strings.Contains(rejected, reason) {
			t.Errorf("no dead letter contains %q:\n%s", reason, rejected)
		}
	}
	contract("ns clock")
	if r, err := compile.Source(t.Context(), dir, "copy.dsl", []byte(dsl)); err != nil || !strings.Contains(r.Diags.Render(), "stored=ns clock is not valid for a time") {
		t.Errorf("a timestamp with a duration's storage format compiled: %v", err)
	}
}

// Durations read from a file always fit their unit. Their sink therefore does not require a dlq, but uses the dlq if
// there is one.
func TestStoredDurationsNeedNoDeadLetters(t *testing.T) {
	dir := timesDir(t)
	const dsl = "@source(\"file://in.parquet\", on_error=fail)\n\n@step(\"select\", fields=[wait_s])\n\n@sink(\"file://out.parquet\", name=\"copy\")\n"
	for dlq, want := range map[string]string{"": "fail", "\n@dlq(\"file://rejected.jsonl\")\n": "dlq"} {
		r, err := compile.Source(t.Context(), dir, "copy.dsl", []byte(dsl+dlq))
		if err != nil || r.Diags.HasErrors() {
			t.Fatal(err, r.Diags.Render())
		}
		if got := r.Plans[0].Find("copy").OnError; got != want {
			t.Errorf("on_error is %q, want %s", got, want)
		}
	}
}

// If a contract declares a duration column as an integer, the column is read as integers.
func TestContractReadsADurationAsItsNumber(t *testing.T) {
	dir := timesDir(t)
	writeFile(t, dir, "c.yaml", []byte(`apiVersion: v3.1.0
kind: DataContract
schema:
  - name: rows
    properties:
      - {name: wait_ms, logicalType: integer}
      - {name: local_ns, logicalType: timestamp, customProperties: [{property: runinkStored, value: ns local}]}
`))
	dsl := strings.Replace(copyPipeline("in.parquet", "out.parquet"), `name="rows")`, `name="rows") @contract("c.yaml")`, 1)
	if _, err := run(t, dir, dsl, local.Options{}); err != nil {
		t.Fatal(err)
	}
	if got := describeFile(t, dir, "out.parquet"); !strings.HasPrefix(got, "wait_ms int64 () 90001 - -1\nlocal_ns time (ns local) ") {
		t.Errorf("unexpected types or values in out.parquet:\n%s", got)
	}
}

func TestFilesWithDifferentUnitsAreMerged(t *testing.T) {
	dir := timesDir(t)
	for i, column := range []string{"local_ms", "local_ns"} {
		runSteps(t, dir, "in.parquet", fmt.Sprintf("@step(\"rename\", x=%q)\n\n@step(\"select\", fields=[x])", column), fmt.Sprint("part", i, ".parquet"))
	}
	runSteps(t, dir, "part*.parquet", "", "out.parquet")
	if got := describeFile(t, dir, "out.parquet"); !strings.HasPrefix(got, "x time (ns local) 2026-01-01T00:00:00.001 ") {
		t.Errorf("out.parquet contains %s, want local timestamps in nanoseconds", got)
	}
}

func TestStoredTimesAsText(t *testing.T) {
	dir := timesDir(t)
	for file, want := range map[string]string{
		"out.csv":   "utc_ms,local_ms,clock_ms,wait_s\n2026-01-01T00:00:00.001Z,2026-01-01T00:00:00.001,17:00:00.001,1m31s\n",
		"out.jsonl": `{"utc_ms":"2026-01-01T00:00:00.001Z","local_ms":"2026-01-01T00:00:00.001","clock_ms":"17:00:00.001","wait_s":"1m31s"}` + "\n",
	} {
		runSteps(t, dir, "in.parquet", `@step("select", fields=[utc_ms, local_ms, clock_ms, wait_s])`, file)
		if got := string(readFile(t, dir, file)); !strings.HasPrefix(got, want) {
			t.Errorf("%s contains\n%s\nwant prefix\n%s", file, got, want)
		}
	}
}
