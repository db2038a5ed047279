package acceptance

import (
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/lang"
)

// sourceAndStep returns a pipeline whose source is named src. keys holds further arguments of the source.
func sourceAndStep(file, keys, step string) string {
	source := `@source("file://` + file + `", name=src` + keys + ")"
	return strings.Join([]string{"\nFeature: F", source, step, `@sink("file://out.jsonl")`, `@dlq("file://bad.jsonl")`}, "\n\n")
}

func TestDefaultReadingsAndTheirOptions(t *testing.T) {
	const (
		prices  = "p\n1.1\n1.10\n"
		group   = `@step("aggregate", key=[p], n="count()")`
		nulls   = "a,b\n1,\n2,3\n"
		add     = `@step("derive", b="a + b")`
		blanks  = `{"n":1}` + "\n" + `{"n":""}`
		books   = "<l><b><au>x</au></b><b><au>y</au><au>z</au></b></l>"
		titles  = `<l><b><t>x</t></b><b><t id="1">y</t></b></l>`
		both    = `<r><e a="1"/><e a="2"><a>3</a></e></r>`
		spaces  = `<r xmlns:s="u"><e><a>1</a><s:a>2</s:a></e><e><a>3</a></e></r>`
		pickA   = `@step("select", fields=[a])`
		day     = `@param("day", default=x)`
		queryAt = "@step(\"sql\")\n\"\"\"\nSELECT %s AS v FROM src LIMIT 1\n\"\"\""
	)
	query := func(value string) string { return strings.Replace(queryAt, "%s", value, 1) }
	for name, c := range map[string]struct{ section, file, data, keys, step, rows, warning string }{
		"section numbers":            {"", "in.csv", prices, "", group, `{"p":"1.1","n":1} {"p":"1.10","n":1}`, `types=["p=float64"]`},
		"prices by option":           {"", "in.csv", prices, `, types=["p=float64"]`, group, `{"p":1.1,"n":2}`, ""},
		"nulls":                      {"", "in.csv", nulls, "", add, `{"a":1,"b":null} {"a":2,"b":5}`, ""},
		"stated nulls":               {"@nulls(reject)", "in.csv", nulls, "", add, `{"a":2,"b":5}`, ""},
		"blanks":                     {"", "in.jsonl", blanks, "", "", `{"n":1} {"n":null}`, ""},
		"summed blanks":              {"", "in.jsonl", blanks, "", query("sum(n)"), `{"v":1}`, ""},
		"blanks as text":             {"", "in.jsonl", blanks, "", `@step("filter", where="n != ''")`, `{"n":"1"}`, ""},
		"fraction":                   {"", "in.xml", `<e v=".5"/>`, "", "", `{"v":0.5}`, ""},
		"attribute or child":         {"", "in.xml", `<r><e a="1"/><e><a>2</a></e></r>`, "", "", `{"a":1} {"a":2}`, ""},
		"attribute and child":        {"", "in.xml", both, "", pickA, `{"a":null} {"a":3}`, ""},
		"attribute as written":       {"", "in.xml", both, `, as_written=["attribute a"]`, pickA, `{"a":1} {"a":3}`, ""},
		"namespaces":                 {"", "in.xml", spaces, "", "", `{"a":1,"s:a":2} {"a":3,"s:a":null}`, ""},
		"namespaces as one":          {"", "in.xml", spaces, `, as_written=["*:a"]`, "", `{"a":[1,2]} {"a":3}`, ""},
		"blanks declared as text":    {"", "in.jsonl", blanks, `, types=["n=string"]`, "", `{"n":"1"} {"n":""}`, ""},
		"blanks declared as numbers": {"", "in.jsonl", blanks, `, types=["n=int64"]`, "", `{"n":1} {"n":null}`, ""},
		"blanks that a step tests":   {"", "in.jsonl", blanks, "", `@step("derive", n="n == '' ? 0 : int(n)")`, `{"n":1} {"n":0}`, ""},
		"blanks that a query tests":  {"", "in.jsonl", blanks, "", query("count(nullif(n, ''))"), `{"v":1}`, ""},
		"exploded object":            {"", "in.jsonl", `{"o":{"a":1}}`, "", `@step("explode", field=o)`, `{"o":{"a":1}}`, "values(o)"},
		"list":                       {"", "in.xml", books, "", "", `{"au":["x"]} {"au":["y","z"]}`, ""},
		"requested list":             {"", "in.xml", books, ", lists=[au]", "", `{"au":["x"]} {"au":["y","z"]}`, ""},
		"list as written":            {"", "in.xml", books, ", as_written=[au]", "", `{"au":"x"} {"au":["y","z"]}`, ""},
		"exploded list":              {"", "in.xml", books, "", `@step("explode", field=au)`, `{"au":"x"} {"au":"y"} {"au":"z"}`, ""},
		"object":                     {"", "in.xml", titles, "", "", `{"t":{"text":"x"}} {"t":{"id":1,"text":"y"}}`, ""},
		"object as written":          {"", "in.xml", titles, ", as_written=[t]", "", `{"t":"x"} {"t":{"id":1,"text":"y"}}`, ""},
		"empty partition":            {"", "shop=/in.csv", "a\n1\n", ", hive_partitioning=true", "", `{"a":1,"shop":""}`, ""},
		"null partition":             {"", "shop=/in.csv", "a\n1\n", `, hive_partitioning=true, null=[""]`, "", `{"a":1,"shop":null}`, ""},
		"characters of a parameter":  {day, "in.csv", nulls, "", query("'$' || '{day}'"), `{"v":"${day}"}`, ""},
		"no quoted parameter":        {day, "in.csv", nulls, "", query("${day} || '${other}' /* '${day}' */"), `{"v":"x${other}"}`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			write(t, dir, c.file, c.data)
			got := run(t, dir, c.section+sourceAndStep(c.file, c.keys, c.step))
			if rows := strings.Join(got.rows, " "); got.err != nil || rows != c.rows {
				t.Errorf("got %s, %v; want %s", rows, got.err, c.rows)
			}
			if text := warnings(t, dir); !strings.Contains(text, c.warning) || c.warning == "" && text != "" {
				t.Errorf("got warnings %q, want %q", text, c.warning)
			}
		})
	}
}

func TestNameAndLanguageAnnotations(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "in.csv", "a\n1\n")
	scenario := func(annotations, title string) string {
		return annotations + "\nScenario: " + title + "\n\n@source(\"file://in.csv\", on_error=fail)\n\n@sink(\"file://out.csv\")\n\n"
	}
	for dsl, want := range map[string]string{
		scenario("", "A"): "[load]",
		scenario(`@language(0.5) @name("hr-load")`, "A"):                          "[hr-load]",
		"@name(hr)\nFeature: F\n" + scenario("", "A") + scenario("@name(x)", "B"): "[hr-a][x]",
		scenario("@name(load-b)", "A") + scenario("", "B"):                        `two scenarios are named "load-b"`,
		scenario(`@name("hr/load")`, "A"):                                         `as in "hr.load"`,
		scenario(`@name("")`, "A"):                                                "invalid pipeline name",
		scenario("@name(a) @name(b)", "A"):                                        "more than one @name",
		scenario(`@language("0.4")`, "A"):                                         `read "Upgrade steps" in CHANGELOG.md`,
		scenario("@language(9.0)", "A"):                                           `unknown language version "9.0"`,
		scenario("@language([0.5])", "A"):                                         "unknown language version",
	} {
		formatted := lang.Format(lang.Parse("load.dsl", []byte(dsl), &lang.Diagnostics{}))
		r, err := compile.Source(t.Context(), dir, "load.dsl", formatted)
		if err != nil {
			t.Fatal(err)
		}
		got := r.Diags.Render()
		for _, p := range r.Plans {
			got += "[" + p.Name + "]"
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", formatted, got, want)
		}
	}
}

func TestParameterInsideAStringIsRefused(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "in.csv", "c\nx\n")
	for _, condition := range []string{"c = '${c}'", "c LIKE E'%${c}%'", "c IN ('a', $q$ ${c}$q$)", "regexp_matches(c, '^${c}')"} {
		run(t, dir, `@param("c", default=x)`+sourceAndStep("in.csv", "", sqlStep("FROM src WHERE "+condition))).wantError(t, "c is not substituted inside a string")
	}
}
