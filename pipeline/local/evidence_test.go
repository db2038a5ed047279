package local_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
)

// workDir is the directory of a pipeline that runs several times.
type workDir struct {
	*testing.T
	path string
}

func (d workDir) put(name, text string) {
	d.Helper()
	path := filepath.Join(d.path, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
		d.Fatal(err)
	}
}

func (d workDir) text(name string) string {
	d.Helper()
	text, err := os.ReadFile(filepath.Join(d.path, name))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		d.Fatal(err)
	}
	return string(text)
}

// run runs a pipeline on the rows of in.csv.
func (d workDir) run(rows string, params map[string]string, blocks ...string) error {
	d.Helper()
	d.put("in.csv", rows)
	r, err := compile.Source(d.Context(), d.path, "p.dsl", []byte(strings.Join(blocks, "\n\n")))
	if err == nil && r.Diags.HasErrors() {
		err = errors.New(r.Diags.Render())
	}
	if err != nil {
		d.Fatal(err)
	}
	_, err = local.Run(d.Context(), r.Plans[0], d.path, params, stock.Program(), local.Options{})
	return err
}

func (d workDir) mustRun(rows string, params map[string]string, blocks ...string) {
	d.Helper()
	if err := d.run(rows, params, blocks...); err != nil {
		d.Fatal(err)
	}
}

func (d workDir) expectFiles(want string) {
	d.Helper()
	var names []string
	err := fs.WalkDir(os.DirFS(filepath.Join(d.path, "out")), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !strings.HasPrefix(e.Name(), ".") {
			names = append(names, name)
		}
		return err
	})
	if got := strings.Join(names, " "); got != want || err != nil {
		d.Errorf("the files are %s, %v; want %s", got, err, want)
	}
}

const (
	fromCSV = `@source("file://in.csv", types=["k=string"])`
	toInt   = `@step("derive", c="int(k)")`
	toDLQ   = `@dlq("file://rejected.jsonl")`
)

func TestRunWhoseRowsAreAllRejectedReplacesNothing(t *testing.T) {
	for _, steps := range []string{toInt, toInt + "\n\n" + `@step("aggregate", key=[], c="sum(c)")`} {
		d := workDir{t, t.TempDir()}
		blocks := []string{fromCSV, steps, `@sink("file://o.csv")`, toDLQ}
		d.mustRun("k\n1\nz\n", nil, blocks...)
		output, letters := d.text("o.csv"), d.text("rejected.jsonl")
		if err := d.run("k\nx\ny\n", nil, blocks...); !strings.Contains(fmt.Sprint(err), "has rejected all its rows") {
			t.Errorf("%s: got the error %v", steps, err)
		}
		if d.text("o.csv") != output || d.text("rejected.jsonl") != letters {
			t.Errorf("%s: the failed run has changed its outputs", steps)
		}
		if kept := d.text("rejected.failed.jsonl"); strings.Count(kept, "\n") != 2 {
			t.Errorf("%s: the failed run has kept %q, want its two rows", steps, kept)
		}
	}
	d := workDir{t, t.TempDir()}
	d.put("o.csv", "old\n")
	d.mustRun("k\n1\nx\n", nil, fromCSV, toInt, `@step("filter", where="c > 1")`, `@sink("file://o.csv")`, toDLQ)
	if got := d.text("o.csv"); got != "k,c\n" {
		t.Errorf("a filter has left no rows, but the output is %q", got)
	}
}

func TestRunAboveItsLimitKeepsItsRejectedRows(t *testing.T) {
	d := workDir{t, t.TempDir()}
	err := d.run("k,a\n1,1\n2,2,x\n3,3,x\n4,4\n5,5\n", nil, `@source("file://in.csv", max_rejected=1)`, `@sink("file://o.csv")`, toDLQ)
	if kept := d.text("rejected.failed.jsonl"); err == nil || strings.Count(kept, "\n") != 2 {
		t.Errorf("got the error %v and the rejected rows %q, want two", err, kept)
	}
}

func TestDeadLettersLastAsLongAsTheirRows(t *testing.T) {
	const day = "@param(\"day\", default=1)\nScenario: Load"
	for _, c := range []struct {
		sink, dlq string
		want      int
	}{
		{`"file://o.csv"`, "rejected.jsonl", 0},
		{`"table://t"`, "rejected.jsonl", 0},
		{`"table://t", mode=append`, "rejected.jsonl", 1},
		{`"file://o${day}.csv"`, "rejected.jsonl", 1},
		{`"file://o${day}.csv"`, "rejected${day}.jsonl", 0},
	} {
		d := workDir{t, t.TempDir()}
		blocks := []string{day, fromCSV, toInt, "@sink(" + c.sink + ")", `@dlq("file://` + c.dlq + `")`}
		d.mustRun("k\n1\nx\n", nil, blocks...)
		d.mustRun("k\n2\n", nil, blocks...)
		if got := d.text(strings.Replace(c.dlq, "${day}", "1", 1)); strings.Count(got, "\n") != c.want {
			t.Errorf("%s with %s: got the dead letters %q, want %d", c.sink, c.dlq, got, c.want)
		}
	}
}

func TestPartitionedSinkDeletesOnlyItsOwnStaleFiles(t *testing.T) {
	d := workDir{t, t.TempDir()}
	blocks := []string{"@param(\"load\", default=a)\nScenario: Load", fromCSV, `@sink("file://out/{k}/rows.csv")`, toDLQ}
	d.mustRun("k\nDE\nFR\nIT\n", nil, blocks...)
	d.mustRun("k\nUS\n", map[string]string{"load": "b"}, blocks...)
	d.put("out/IT/rows.csv", "somebody else's rows\n")
	d.put("out/ES/rows.csv", "k\nES\n")
	d.mustRun("k\nDE\n", nil, blocks...)
	d.expectFiles("DE DE/rows.csv ES ES/rows.csv IT IT/rows.csv US US/rows.csv")
}

func TestBalanceStartsWithoutItsTable(t *testing.T) {
	d := workDir{t, t.TempDir()}
	d.put("balance.odcs.yaml", "apiVersion: v3.0.2\nkind: DataContract\nid: balance\nversion: 1.0.0\nstatus: active\nschema:\n  - name: balance\n    properties:\n"+
		"      - {name: day, logicalType: date}\n      - {name: total, logicalType: integer}\n")
	blocks := []string{
		"@partitioned(by=day, since=\"2026-04-01\")\nScenario: Balance",
		`@source("table://balance", name=past, on_error=fail) @contract("balance.odcs.yaml")`,
		"@step(\"sql\", on_error=fail)\n\"\"\"\nSELECT ${local_start}::date AS day, (coalesce(sum(total), 0) + 10)::bigint AS total FROM past WHERE day = ${local_start}::date - 1\n\"\"\"",
		`@sink("table://balance", mode=overwrite, time=day, on_error=fail)`,
	}
	if err := d.run("", map[string]string{plan.ParamPartition: "2026-04-02"}, blocks...); err == nil {
		t.Error("the second day has run without a table")
	}
	for _, day := range []string{"2026-04-01", "2026-04-02"} {
		d.mustRun("", map[string]string{plan.ParamPartition: day}, blocks...)
	}
	expectRows(t, d.path, "SELECT total FROM balance ORDER BY day", "total 10 20")
}

func TestPartitionInputs(t *testing.T) {
	dir := t.TempDir()
	mustRun(t, dir, "SELECT TIMESTAMPTZ '2026-03-01 12:00:00Z' AS sold, DATE '2026-03-01' AS day", `"table://raw"`, `"table://t"`)
	const all = plan.UnlimitedReach
	for _, c := range []struct {
		column, where string
		want          plan.Reach
	}{
		{"sold", "sold >= ${start} AND sold < ${end}", plan.Reach{}},
		{"sold", "sold >= ${start} AND sold <= ${end}", plan.Reach{After: 1}},
		{"day", "day >= ${local_start} - INTERVAL '7 days' AND day < ${local_end}", plan.Reach{Before: 7}},
		{"day", "day = ${local_start}::date - 1", plan.Reach{Before: 1}},
		{"day", "day >= date_trunc('month', ${local_start}) AND day < ${local_end}", plan.Reach{Before: 30}},
		{"day", "day >= ${local_start} AND day < ${local_end} + INTERVAL '1 month'", plan.Reach{After: 31}},
		{"day", "day >= DATE '2026-03-01' AND day < ${local_end}", plan.Reach{Before: all}},
		{"sold", "sold < ${end}", plan.Reach{Before: all}},
		{"day", "sold >= ${start} AND sold < ${end}", plan.Reach{Before: all, After: all}},
	} {
		dsl := "@schedule(on=[raw])\n" + string(dailyPipeline("SELECT ${start} AS sold, count(*) AS n FROM raw WHERE "+c.where))
		r, err := compile.Source(t.Context(), dir, "p.dsl", []byte(dsl))
		if err != nil || r.Diags.HasErrors() {
			t.Fatal(err, r.Diags.Render())
		}
		if in := r.Plans[0].PartitionInputs; in.ReachIn("raw", c.column) != c.want || in.InOrder {
			t.Errorf("%s: got %+v, want %+v in %s", c.where, in, c.want, c.column)
		}
	}
	for where, want := range map[string]bool{"sold >= ${start} AND sold < ${end}": false, "sold < ${start}": true} {
		if in := compileDays(t, dir, "SELECT ${start} AS sold, count(*) AS n FROM public.t WHERE "+where).PartitionInputs; in.InOrder != want || in.RerunsLater != want {
			t.Errorf("%s in the pipeline's own table: got %+v", where, in)
		}
	}
}
