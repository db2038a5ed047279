package acceptance

import (
	"strings"
	"testing"
)

func TestDefaultsGiveRightResults(t *testing.T) {
	const sum = `@step("derive", c="a + b")` + "\n\n" + `@step("aggregate", key=[], s="sum(a)")`
	lateNull := strings.Repeat(`{"s":"`+strings.Repeat("x", 100)+`"}`+"\n", 90_000) + `{"s":null}`
	for name, c := range map[string]struct{ file, data, step, want string }{
		"a null keeps its row":    {"in.csv", "k,a,b\nx,1,2\nx,5,\n", sum, `{"s":6}`},
		"a null after the sample": {"in.jsonl", lateNull, `@step("filter", where="s == nil")`, `{"s":null}`},
		"bytes equal their literal": {
			"in.csv", "s\nabc\nx\n", sqlStep("SELECT s, s::bytea AS b FROM src") + "\n\n" + `@step("filter", where="b == 'abc' and b in ['abc', 'x']")` + "\n\n" + `@step("select", fields=[s])`,
			`{"s":"abc"}`,
		},
		"a window keeps its zone": {
			"in.csv", "t\n2024-01-01T10:30:00+02:00\n",
			sqlStep("SELECT typeof(window_start) AS v, window_end FROM tumble(src, t, INTERVAL '1 hour') GROUP BY window_start, window_end"),
			`{"v":"TIMESTAMP WITH TIME ZONE","window_end":"2024-01-01T09:00:00Z"}`,
		},
		"a window without a zone": {
			"in.csv", "t\n2024-01-01 10:30:00\n",
			sqlStep("SELECT typeof(window_start) AS v FROM tumble(src, t, INTERVAL '1 hour') GROUP BY window_start"), `{"v":"TIMESTAMP"}`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			write(t, dir, c.file, c.data)
			run(t, dir, sourceAndStep(c.file, "", c.step)).wantRows(t, c.want)
		})
	}
}

func TestDefaultsRefuseAmbiguousInput(t *testing.T) {
	for name, c := range map[string]struct{ file, data, step, want string }{
		"the order of a guess": {"in.csv", "a\n\"1,234\"\n987\n\"12,500\"\n", sqlStep("SELECT max(a) FROM src"), "could not infer its type"},
		"a misspelt member":    {"in.jsonl", `{"u":{"name":"a"}}`, `@step("derive", n="u.nmae")`, `did you mean "name"`},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			write(t, dir, c.file, c.data)
			run(t, dir, sourceAndStep(c.file, "", c.step)).wantError(t, c.want)
		})
	}
}
