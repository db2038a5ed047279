package acceptance

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/tools/testenv"
)

// withCopies adds an unconnected part to a pipeline. Tasks cannot divide it then, so @parallel makes copies of slices.
func withCopies(t *testing.T, dir, dsl string) string {
	t.Helper()
	write(t, dir, "idle.csv", "n\n1\n")
	return dsl + "\n" + `@source("file://idle.csv", on_error=fail)` + "\n\n" + `@discard("unconnected", from=idle, name=idle_rows)` + "\n"
}

// The result has the same rows in the same order, however many slices read the source.
func TestParallelSource(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := t.TempDir()
	var lines, table, array strings.Builder
	table.WriteString("n,text\n")
	for i := range 20_000 {
		text := strings.Repeat("x", i%37)
		fmt.Fprintf(&lines, `{"n":%d,"text":"%s"}`+"\n", i, text)
		fmt.Fprintf(&table, "%d,\"%s\n\"\n", i, text)
	}
	fmt.Fprintf(&array, "[%s]", strings.ReplaceAll(strings.TrimSpace(lines.String()), "\n", ",\n"))
	write(t, dir, "in/rows.jsonl", lines.String())
	write(t, dir, "in/rows.csv", table.String())
	write(t, dir, "in/array.json", array.String())
	write(t, dir, "in/bom.jsonl", "\ufeff"+lines.String())
	for i, part := range []string{"", `{"n":1,"text":"a"}`, strings.Repeat(`{"n":2,"text":"b"}`+"\n", 5_000), `{"n":3,"text":"c"}` + "\n", ""} {
		write(t, dir, fmt.Sprintf("in/many%d.jsonl", i), part)
	}
	const columns = `Feature: F

  Scenario: S

    @source("file://in/rows.jsonl", on_error=fail)
    Given the rows

    @sink("file://in/rows.parquet", name="columns")
    Then they are stored
`
	if got := run(t, dir, columns); got.err != nil {
		t.Fatal(got.err)
	}
	const dsl = `Feature: F

  Scenario: S

    @source("file://in/%s", name="rows")
    @parallel(%d)
    Given the rows

    @step("filter", where="n %% 3 != 1", name="some")
    When some are taken

    @sink("file://out.jsonl")
    Then they are stored

    @step("aggregate", from="some", key="text", count="count()", last="max(n)", name="sums")
    And counted

    @sink("file://sums.csv", name="totals")
    Then the sums are stored

    @dlq("file://bad.jsonl")
`
	for _, file := range []string{"rows.jsonl", "rows.csv", "array.json", "bom.jsonl", "many*.jsonl", "rows.parquet"} {
		t.Run(file, func(t *testing.T) {
			var want outcome
			var sums string
			for _, copies := range []int{1, 2, 3, 64} {
				got := run(t, dir, withCopies(t, dir, fmt.Sprintf(dsl, file, copies)))
				if got.err != nil || len(got.rows) < 3_000 {
					t.Fatalf("%d slices: got %d rows, %v; want at least 3000 rows", copies, len(got.rows), got.err)
				}
				raw, err := os.ReadFile(filepath.Join(dir, "sums.csv"))
				if err != nil {
					t.Fatal(err)
				}
				if copies == 1 {
					want, sums = got, string(raw)
				}
				if !slices.Equal(got.rows, want.rows) || string(raw) != sums {
					t.Errorf("the output of %d slices (%d rows) differs from the output of one slice (%d rows)", copies, len(got.rows), len(want.rows))
				}
			}
		})
	}
}

// In a cluster, each slice receives the file already open, and reads its own range of it.
func TestParallelSourceOfSlices(t *testing.T) {
	dir := t.TempDir()
	var text strings.Builder
	for i := range 10_000 {
		fmt.Fprintf(&text, `{"n":%d}`+"\n", i)
	}
	write(t, dir, "rows.jsonl", text.String())
	write(t, dir, "p.dsl", withCopies(t, dir, `@source("file://rows.jsonl", on_error=fail) @parallel(3)

@sink("file://out.jsonl", name="out")
`))
	r, err := compile.Compile(t.Context(), filepath.Join(dir, "p.dsl"))
	if err != nil || r.Diags.HasErrors() {
		t.Fatalf("%v\n%s", err, r.Diags.Render())
	}
	p := r.Plans[0]
	var out bytes.Buffer
	copies := slices.DeleteFunc(slices.Clone(p.Slices), func(s plan.Slice) bool { return s.Copies == 0 })
	for _, s := range copies {
		f, err := os.Open(filepath.Join(dir, "rows.jsonl"))
		if err != nil {
			t.Fatal(err)
		}
		in, err := files.InputSource(f, int64(text.Len()))
		if err != nil {
			t.Fatal(err)
		}
		env, err := engine.NewEnv(p, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		before := out.Len()
		run, err := engine.New(engine.Job{
			Plan: p, Slice: s.Name, Run: "r", Epoch: 1, Program: stock.Program(), Env: env,
			Inputs: map[string]files.Source{"rows": in}, Outputs: map[string]io.Writer{"out": &out},
		})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := run.Run(t.Context()); err != nil {
			t.Fatalf("%s: %v", s.Name, err)
		}
		if out.Len() == before {
			t.Errorf("%s read nothing", s.Name)
		}
	}
	if len(copies) != 3 || out.String() != text.String() {
		t.Errorf("got %d slices and %d bytes, want 3 slices and the %d input bytes", len(copies), out.Len(), text.Len())
	}
}
