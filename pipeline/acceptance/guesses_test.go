package acceptance

import (
	"fmt"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
)

// runWithLaterFile compiles a pipeline while the directory in has only the file sampled, as a stream or a schedule does.
// It then adds the file late, and runs the plan.
func runWithLaterFile(t *testing.T, dsl, suffix, sampled, late string) outcome {
	t.Helper()
	dir := t.TempDir()
	write(t, dir, "in/1."+suffix, sampled)
	r, err := compile.Source(t.Context(), dir, "p.dsl", []byte(dsl))
	if err != nil || r.Diags.HasErrors() {
		t.Fatal(err, r.Diags.Render())
	}
	write(t, dir, "in/2."+suffix, late)
	_, err = local.Run(t.Context(), r.Plans[0], dir, nil, stock.Program(), local.Options{})
	return outcome{rows: lines(t, dir, "out.jsonl"), deadLetters: lines(t, dir, "bad.jsonl"), err: err}
}

func TestGuessesCostNoRow(t *testing.T) {
	const misfit = "does not fit the type that was inferred"
	count := sqlStep("SELECT sum(s.n) AS n FROM src")
	long, date := parquet.Int(64), parquet.Date()
	for name, c := range map[string]struct{ suffix, sampled, late, keys, step, want string }{
		"a fraction":          {"csv", "a\n1\n", "a\n2\n2.5\n", "", "", `2.csv at line 3 (byte 4): a value in column "a" ` + misfit},
		"skipped rows":        {"csv", "a\n1\n", "a\nx\n", ", on_error=skip", "", misfit},
		"a reject limit":      {"csv", "a\n1\n", "a\nx\n", ", max_rejected=5", "", misfit},
		"JSON":                {"jsonl", `{"a":1}`, `{"a":[1]}`, "", "", misfit},
		"a workbook":          {"xlsx", workbook(t, "a|b\n1|2", "", ""), workbook(t, "a|b\n1.5|2", "", ""), "", "", misfit},
		"a missing text":      {"csv", "a,b\n1,x\n", "a,b\n2,\n", "", "", `column "b" is missing a value`},
		"a missing number":    {"jsonl", `{"a":1,"b":2}`, `{"a":1}`, `, types=["b=int64"]`, "", `column "b" is missing a value`},
		"a code in Parquet":   {"parquet", oneRow(t, 1, long, int64(1)), oneRow(t, 2, parquet.String(), "007"), "", "", misfit},
		"a time among dates":  {"parquet", oneRow(t, 1, date, int32(1)), oneRow(t, 2, parquet.Timestamp(parquet.Millisecond), int64(1000)), "", "", misfit},
		"a wider float":       {"parquet", oneRow(t, 1, parquet.Leaf(parquet.FloatType), float32(1)), oneRow(t, 2, parquet.Leaf(parquet.DoubleType), 1.23456789012), "", "", misfit},
		"a column in Parquet": {"parquet", oneRow(t, 1, nil, nil), oneRow(t, 2, long, int64(7)), "", "", `column "v": the column was not found`},
		"a member":            {"jsonl", `{"s":{"n":1}}`, `{"s":{"n":1.5}}`, "", count, "a nested value does not fit"},
		"a word in a member":  {"jsonl", `{"s":{"n":1.5}}`, `{"s":{"n":"x"}}`, "", count, "a nested value does not fit"},
		"another member":      {"jsonl", `{"s":{"n":1}}`, `{"s":{"n":1,"m":2}}`, "", sqlStep("SELECT s.* FROM src"), "a nested value does not fit"},
		"a typed sink":        {"jsonl", `{"s":{"n":1}}`, `{"s":{"n":1,"m":2}}`, "", `@sink("file://out.parquet")`, "the type that its source inferred"},
	} {
		t.Run(name, func(t *testing.T) {
			got := runWithLaterFile(t, sourceAndStep("in/", c.keys, c.step), c.suffix, c.sampled, c.late)
			got.wantError(t, c.want)
			if got.rows != nil {
				t.Errorf("the failed run wrote %s", got.rows)
			}
		})
	}
}

func TestMalformedRowsAndDeclaredTypesStillReject(t *testing.T) {
	for name, c := range map[string]struct{ suffix, sampled, late, keys string }{
		"a declared type":       {"csv", "a\n1\n", "a\n2.5\n", `, types=["a=int64"]`},
		"too many fields":       {"csv", "a,b\n1,2\n", "a,b\nx,2,3\n", ""},
		"a repeated header":     {"csv", "a,b\n1,2\n", "a,b\na,b\n", ""},
		"a truncated line":      {"jsonl", `{"a":1}`, `{"a":"x","b":`, ""},
		"and one with a key":    {"jsonl", `{"a":1}`, `{"b":1,"a":`, ""},
		"half of a character":   {"jsonl", `{"a":"x"}`, `{"a":"\ud83d"}`, ""},
		"a string of any bytes": {"parquet", oneRow(t, 1, parquet.String(), "x"), oneRow(t, 2, parquet.String(), "\xff"), ""},
	} {
		t.Run(name, func(t *testing.T) {
			got := runWithLaterFile(t, sourceAndStep("in/", c.keys, ""), c.suffix, c.sampled, c.late)
			if got.err != nil || len(got.rows) != 1 || len(got.deadLetters) != 1 || got.deadLetters[0] == "" {
				t.Errorf("rows = %s, dead letters = %s, err = %v; want one of each", got.rows, got.deadLetters, got.err)
			}
		})
	}
}

func TestNewColumnFailsOnlyARunThatWouldLoseIt(t *testing.T) {
	for step, loses := range map[string]bool{
		``: true,
		`@step("filter", where="id > 0")` + "\n\n" + `@step("sort", by=[id])`:                          true,
		`@step("select", except=[n])`:                                                                  true,
		`@step("distinct")` + "\n\n" + `@step("select", fields=[id])`:                                  true,
		`@step("select", fields=[id, n])`:                                                              false,
		`@step("aggregate", key=[id], n="sum(n)")`:                                                     false,
		sqlStep("SELECT * EXCLUDE (n) FROM src"):                                                       true,
		sqlStep("FROM src ORDER BY id"):                                                                true,
		sqlStep("WITH w AS (SELECT * FROM read('in/')) SELECT w.* FROM w, (SELECT count(*) FROM src)"): true,
		sqlStep("SELECT id, n FROM src"):                                                               false,
		sqlStep("WITH w AS (SELECT * FROM src) SELECT id FROM w"):                                      false,
		sqlStep("SELECT r.* FROM src JOIN range(3) r(i) ON id = i"):                                    false,
		sqlStep("SELECT * FROM src") + "\n\n" + `@step("select", fields=[id])`:                         false,
	} {
		for suffix, texts := range map[string][2]string{"csv": {"id,n\n1,1\n", "id,n,refund\n2,1,5\n"}, "jsonl": {`{"id":1,"n":1}`, `{"id":2,"n":1,"refund":5}`}} {
			got := runWithLaterFile(t, sourceAndStep("in/", "", step), suffix, texts[0], texts[1])
			if loses != strings.Contains(fmt.Sprint(got.err), `column "refund"`) || !loses && len(got.rows) != 2 {
				t.Errorf("%s, %s: got %s, %v; want a failure: %t", suffix, step, got.rows, got.err, loses)
			}
		}
	}
}

func TestTypesAddAColumnBeyondTheSample(t *testing.T) {
	dir := t.TempDir()
	row := `{"note":"` + strings.Repeat("x", 1<<10) + `"}` + "\n"
	write(t, dir, "in.jsonl", strings.Repeat(row, 9<<10)+`{"note":"b","coupon":5}`+"\n"+row)
	const step = `@step("filter", where="note == 'b'")`
	run(t, dir, sourceAndStep("in.jsonl", "", step)).wantError(t, `column "coupon", which the inferred schema lacks`)
	run(t, dir, sourceAndStep("in.jsonl", `, types=["coupon=int64"]`, step)).wantRows(t, `{"note":"b","coupon":5}`)
}

func TestFilesWidenEachOther(t *testing.T) {
	for name, c := range map[string]struct{ suffix, first, second, want string }{
		"a word":          {"csv", "v\n1\n", "v\nfew\n", `{"v":"1"} {"v":"few"}`},
		"a boolean":       {"jsonl", `{"v":1}`, `{"v":true}`, `{"v":1} {"v":true}`},
		"an object":       {"jsonl", `{"v":"few"}`, `{"v":{"a":1}}`, `{"v":"few"} {"v":{"a":1}}`},
		"ambiguous dates": {"csv", "v\n13/02/2024\n", "v\n01/02/2024\n", `{"v":"13/02/2024"} {"v":"01/02/2024"}`},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			write(t, dir, "in/1."+c.suffix, c.first)
			write(t, dir, "in/2."+c.suffix, c.second)
			run(t, dir, copyPipeline("in", "")).wantRows(t, strings.Fields(c.want)...)
		})
	}
}
