package all_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/local"
)

// Each call returns the same result as in SQL, and a null in one call's argument does not exclude the row from other
// calls.
func TestAggregatesOfNulls(t *testing.T) {
	const rows = `{"k":1,"s":"1.5","o":"a","m":2,"x":5}
{"k":1,"s":"n/a","o":null,"m":4,"x":null}
{"k":1,"s":"2","o":"c7","m":null,"x":3}
{"k":2,"s":"x","o":null,"m":null,"x":null}
`
	calls := []struct{ call, first, second string }{
		{"count()", "3", "1"},
		{"sum(m)", "6", "null"},
		{"sum(m * x)", "10", "null"},
		{"mean(m + 1)", "4", "null"},
		{"median(m)", "3", "null"},
		{"stddev(m * 0)", "0", "null"},
		{"sum(decimal(s == 'n/a' || s == 'x' ? '1' : s, 2) * m)", "7.00", "null"},
		{"sum(tryFloat(s))", "3.5", "null"},
		{"sum(tryInt(s) * x)", "6", "null"},
		{"max(tryTime(s))", "null", "null"},
		{"count_distinct(extract(o, '[0-9]'))", "1", "0"},
		{"count_distinct(upper(o))", "2", "0"},
		{"first(coalesce(tryInt(s), m))", "2", "null"},
		{"last(o ?? extract(s, 'x'))", `"c7"`, `"x"`},
		{"sum(s == '2' ? x : nil)", "3", "null"},
		{"list(m > 2 ? 1 : 0)", "[0,1,0]", "[0]"},
		{"list(m ?? (x * 2))", "[2,4,6]", "[]"},
		{"list(m > 3 or x > 4)", "[true,true]", "[]"},
		{"list(m > 3 and x > 4)", "[false,false]", "[]"},
		{"list(not (m > 3))", "[true,false]", "[]"},
		{"list(3 in [m, x])", "[false,true]", "[]"},
		{"list(o matches '[0-9]')", "[false,true]", "[]"},
		{"list((k == 1 ? m * x : nil) == nil)", "[false,true,true]", "[true]"},
		{"list(m != 2 and 8 % (m - 2) == 0)", "[false,true]", "[]"},
	}
	args, first, second := "", `{"k":1`, `{"k":2`
	for i, c := range calls {
		args += fmt.Sprintf(", c%d=%q", i, c.call)
		first += fmt.Sprintf(`,"c%d":%s`, i, c.first)
		second += fmt.Sprintf(`,"c%d":%s`, i, c.second)
	}
	r := compileSteps(t, rows, `@step("aggregate", key="k"`+args+")")
	out := runRows(t, r.Plans[0], rows)
	if want := first + "}\n" + second + "}\n"; out["sums.jsonl"] != want || out["bad.jsonl"] != "" {
		t.Errorf("got\n%swant\n%srejected: %s", out["sums.jsonl"], want, out["bad.jsonl"])
	}
}

// compileSteps compiles a pipeline with the given steps between a source that reads rows and a sink.
func compileSteps(t *testing.T, rows, steps string) *compile.Result {
	t.Helper()
	dir := t.TempDir()
	writeFile(t, dir, "in.jsonl", rows)
	dsl := "@source(\"file://in.jsonl\")\n\n" + steps + "\n\n@sink(\"file://out/sums.jsonl\")\n\n@dlq(\"file://out/bad.jsonl\")\n"
	r, err := compile.Source(t.Context(), dir, "sums.dsl", []byte(dsl))
	if err != nil {
		t.Fatal(err)
	}
	if r.Diags.HasErrors() {
		t.Fatal(r.Diags.Render())
	}
	return r
}

func TestSumIsExactOrFailsTheRun(t *testing.T) {
	row := func(k int, n int64, times int, price string) string {
		return fmt.Sprintf(`{"k":%d,"n":%d,"times":%d,"price":%q}`+"\n", k, n, times, price)
	}
	large, small := row(0, 6e18, 1, "1"), row(0, -6e18, 1, "1")
	var fillerRows strings.Builder // enough groups to be merged from several chunks and spilled to disk
	for k := range 60_000 {
		fillerRows.WriteString(row(k+1, 0, 0, "0"))
	}
	p := compileSteps(t, large, `@step("aggregate", key="k", total="sum(n * times)", money="sum(decimal(price, 2))", rows="count()")`).Plans[0]
	for _, c := range []struct{ name, rows, want, fails string }{
		{"beyond 64 bits", large + large + row(0, 1, 1, "1"), "", "total"},
		{"below 64 bits", small + small, "", "total"},
		{"beyond 64 bits on disk", large + fillerRows.String() + large, "", "total"},
		{"one term is too large", row(0, 1, 1, "1") + row(0, 6e18, 2, "1"), "", "total"},
		{"beyond 18 digits", strings.Repeat(row(0, 1, 1, "6000000000000000"), 200), `{"k":0,"total":200,"money":1200000000000000000.00,"rows":200}`, ""},
		{"only an intermediate sum is too large", large + large + small, `{"k":0,"total":6000000000000000000,"money":3.00,"rows":3}`, ""},
		{"the same on disk", large + large + fillerRows.String() + small + small + small, `{"k":0,"total":-6000000000000000000,"money":5.00,"rows":5}`, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			writeFile(t, dir, "in.jsonl", c.rows)
			_, err := local.Run(t.Context(), p, dir, nil, engine.Program{}, local.Options{Memory: 1 << 20})
			if c.fails == "" && err != nil || c.fails != "" && !strings.Contains(fmt.Sprint(err), c.fails+": the sum does not fit") {
				t.Fatalf("Run() = %v, want overflow in column %q (empty means no error)", err, c.fails)
			}
			published, _ := os.ReadFile(filepath.Join(dir, "out/sums.jsonl")) // a failed run does not write this file
			if got, _, _ := strings.Cut(string(published), "\n"); got != c.want {
				t.Errorf("first group = %q, want %q", got, c.want)
			}
		})
	}
}

// A result such as sum(a * b) is null for a group without a value, which is not rejected.
func TestResultOfOnlyNullsIsNull(t *testing.T) {
	const rows = `{"k":1,"a":2,"b":3}
{"k":1,"a":2,"b":null}
{"k":2,"a":2,"b":null}
`
	dir := t.TempDir()
	writeFile(t, dir, "in.jsonl", rows)
	r, err := compile.Source(t.Context(), dir, "sums.dsl", []byte(`@source("file://in.jsonl", on_error=fail)

@step("aggregate", name="sums", key="k", n="count()", total="sum(a * b)")

@sink("file://out/sums.jsonl", name="out")

@dlq("file://out/bad.jsonl", from="sums")
`))
	if err != nil || r.Diags.HasErrors() {
		t.Fatal(err, r.Diags.Render())
	}
	if _, err := local.Run(t.Context(), r.Plans[0], dir, nil, engine.Program{}, local.Options{}); err != nil {
		t.Fatal(err)
	}
	if out := readOutputs(t, dir); out["sums.jsonl"] != `{"k":1,"n":2,"total":6}`+"\n"+`{"k":2,"n":1,"total":null}`+"\n" || out["bad.jsonl"] != "" {
		t.Errorf("outputs = %v, want both groups in sums.jsonl", out)
	}
}
