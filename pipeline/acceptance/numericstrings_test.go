package acceptance

import (
	"strings"
	"testing"
)

func TestTextThatStandsForNumbersNeedsAType(t *testing.T) {
	const part = `@step("derive", n="a.n")` + "\n\n"
	const row = `{"id":1,"a":{"n":9,"m":100,"x":1.5,"s":"b","t":"a","day":"2024-01-01","at":"2024-01-01T10:00:00+02:00"},"quoted":"9","zip":"01067","word":"a"}`
	dir := t.TempDir()
	write(t, dir, "in/1.jsonl", row+"\n")
	for steps, isRefused := range map[string]bool{
		`@step("aggregate", key=[], most="max(a.n)")`:                             true,
		`@step("aggregate", key=[], most="max(a.n ?? '0')")`:                      true,
		`@step("aggregate", key=[], most="max(get(a, 'n'))")`:                     true,
		`@step("aggregate", key=[], most="max_by(word, a.n)")`:                    true,
		`@step("aggregate", key=[], most="max(a.at)")`:                            true,
		`@step("aggregate", key=[], most="max(float(a.n))")`:                      false,
		`@step("aggregate", key=[], most="max(a.s)", last="max(a.day)")`:          false,
		`@step("filter", where="a.n < a.m")`:                                      true,
		`@step("filter", where="a.n > '50'")`:                                     true,
		`@step("filter", where="a.n == a.x")`:                                     true,
		`@step("filter", where="a.n == a.m or string(a.n) < string(a.m)")`:        false,
		`@step("filter", where="a.s < a.t and a.at > '2024'")`:                    false,
		`@step("filter", where="get(a, 'new') < get(a, 'other')")`:                true,
		`@step("filter", where="get(a, 'new') >= '2024-01-01'")`:                  false,
		`@step("derive", s="a.n + a.m")`:                                          true,
		`@step("derive", s="a.s + a.t + a.n", u="a.n + '-' + a.m")`:               false,
		part + `@step("derive", s="n + a.m")`:                                     true,
		part + `@step("aggregate", key=[], least="min(n)")`:                       true,
		part + `@step("top", n=1, by=["-n"])`:                                     true,
		part + `@step("top", n=1, by=["id"])`:                                     false,
		part + `@step("rename", m="n")` + "\n\n" + `@step("top", n=1, by=[m])`:    true,
		part + `@step("cast", n=float64)` + "\n\n" + `@step("top", n=1, by=[n])`:  false,
		`@step("derive", n="string(a.n)")` + "\n\n" + `@step("top", n=1, by=[n])`: false,
		`@step("top", n=1, by=[quoted])`:                                          true,
		`@step("top", n=1, by=[zip, word])`:                                       false,
		`@step("filter", where="quoted < '10'")`:                                  true,
		`@step("filter", where="quoted == '9' and int(quoted) < 10")`:             false,
		sqlStep("SELECT max(quoted) FROM src"):                                    true,
		sqlStep("SELECT max(quoted::int), max(a.n), max(a->>'n') FROM src"):       false,
	} {
		for _, keys := range []string{"", ", follow=true"} {
			write(t, dir, "p.dsl", sourceAndStep("in/*.jsonl", keys, steps))
			if diags := warnings(t, dir); strings.Contains(diags, "as text, but") != isRefused || !isRefused && keys == "" && strings.Contains(diags, "error[") {
				t.Errorf("%s%s: unexpected diagnostics %q", steps, keys, diags)
			}
		}
	}
}

func TestQuotedNumbersWithAStatedType(t *testing.T) {
	const data, most = `{"a":"9"}` + "\n" + `{"a":"10"}`, `@step("aggregate", key=[], a="max(a)")`
	dir := t.TempDir()
	write(t, dir, "in.jsonl", data)
	run(t, dir, sourceAndStep("in.jsonl", "", most)).wantError(t, "numbers in quotes")
	run(t, dir, sourceAndStep("in.jsonl", `, types=["a=int64"]`, most)).wantRows(t, `{"a":10}`)
	run(t, dir, sourceAndStep("in.jsonl", `, types=["a=string"]`, most)).wantRows(t, `{"a":"9"}`)
	for query, want := range map[string]string{
		"SELECT column_type AS v FROM (SUMMARIZE src) WHERE max = '9'":                                `{"v":"VARCHAR"}`,
		"SELECT (SELECT a FROM src s WHERE s.a = src.a) AS v FROM src WHERE a = '9'":                  `{"v":"9"}`,
		"SELECT a AS v FROM src WHERE a = '9' AND EXISTS (FROM src s WHERE s.a <> src.a)":             `{"v":"9"}`,
		"SELECT any_value(a) AS v FROM (FROM src EXCEPT ALL SELECT '10') WHERE a <> ALL (SELECT '8')": `{"v":"9"}`,
	} {
		run(t, dir, sourceAndStep("in.jsonl", "", sqlStep(query))).wantRows(t, want)
	}
}

func TestQuotedAmountsAreReported(t *testing.T) {
	dir := t.TempDir()
	for texts, warns := range map[string]bool{
		"7 12.5": true, "12,5 1.234,5": true, "$12 $7": true, "5% 10%": true,
		"1 2": false, "1.5 soon": false, "10.0.0.1 10.0.0.2": false, "1.2.3 1.10": false, "007 1.5": false, "$ €": false,
	} {
		first, second, _ := strings.Cut(texts, " ")
		write(t, dir, "in.jsonl", `{"x":"`+first+`"}`+"\n"+`{"x":"`+second+`"}`)
		write(t, dir, "p.dsl", copyPipeline("in.jsonl", ""))
		if diags := warnings(t, dir); strings.Contains(diags, "stores its numbers as text") != warns {
			t.Errorf("%s: unexpected diagnostics %q", texts, diags)
		}
	}
}

func TestQuotedNumbersInMembers(t *testing.T) {
	const data = `{"m":{"a":"10","b":"9","w":"x","l":[{"n":"1"}]}}` + "\n" + `{"m":{"a":"9","b":"n/a","w":"1","l":[]}}`
	dir := t.TempDir()
	write(t, dir, "in.jsonl", data)
	for _, step := range []string{
		`@step("derive", s="m.a + m.b")`, `@step("derive", s="m.a > m.b")`, `@step("aggregate", key=[], s="max(m.l[0].n)")`,
		sqlStep("SELECT max(m.a) FROM src"), sqlStep("SELECT m.a > m.b FROM src"), sqlStep("SELECT m.* FROM src ORDER BY 1"),
	} {
		t.Run(step, func(t *testing.T) { run(t, dir, sourceAndStep("in.jsonl", "", step)).wantError(t, "numbers in quotes") })
	}
	for _, c := range [][3]string{
		{"", `@step("aggregate", key=[], v="max(int(m.a))")`, `{"v":10}`},
		{"", `@step("aggregate", key=[], v="max(string(m.a))")`, `{"v":"9"}`},
		{"", `@step("aggregate", key=[], v="max(m.w)")`, `{"v":"x"}`},
		{"", sqlStep("SELECT max(m.a::int) AS v FROM src WHERE m.a <> '8'"), `{"v":10}`},
		{"", sqlStep("SELECT max(m->>'a') AS v FROM src"), `{"v":"9"}`},
	} {
		t.Run(c[1], func(t *testing.T) { run(t, dir, sourceAndStep("in.jsonl", c[0], c[1])).wantRows(t, c[2]) })
	}
}
