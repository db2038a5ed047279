package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/lang"
)

// oddRows ends with a row that release 0.4 did not examine.
var oddRows = strings.Repeat(`{"o":{"s":"a","n":1,"z":null,"e":[]}}`+"\n", 1500) + `{"o":{"s":5,"n":1.5,"z":[7,8],"e":[[7,8]]}}` + "\n"

func TestNestedValuesOfLanguage04(t *testing.T) {
	t.Chdir(t.TempDir())
	saveByRename(t, "c.tsv", "n\tj\n1\t"+`{"a":[5,6]}`+"\n")
	saveByRename(t, "t.jsonl", `{"j":{"a":[5,6]},"times":["2024-01-01T10:00:00+02:00"],"o":{"x":[1.5,9007199254740993]}}`)
	saveByRename(t, "odd.jsonl", oddRows)
	for _, args := range [][]string{
		{"SELECT j FROM t", "--out=copy.parquet"},
		{"SELECT ['true'::json] AS l, {m: map(['k'], ['true'::json])} AS s, [repeat('0', 32)::uuid] AS u", "--out=a.arrow", "--language=0.5"},
	} {
		if _, stderr, status := runink(t, "", append([]string{"sql"}, args...)...); status != 0 {
			t.Fatal(stderr)
		}
	}
	for _, tt := range []struct{ language, table, value, want, warning string }{
		{"0.4", "c", "n", "1", ""},
		{"0.4", "c", "j['a']->1", "6", ""},
		{"0.4", "c", "(j.a::int[])[1]", "5", ""},
		{"0.4", "c", "j.a[1]", "6", "count from 0"},
		{"0.4", "(SELECT j AS k, n FROM c)", "k.a[n]", "6", "count from 0"},
		{"0.5", "c", "j.a[1]", "5", ""},
		{"0.4", "copy", "j.a", "[5,6]", ""},
		{"0.4", "copy", "j.a[1]", "5", "count from 1"},
		{"0.4", "t", "j.a[1]", "5", ""},
		{"0.4", "t", "times[1]", `"2024-01-01T10:00:00+02:00"`, ""},
		{"0.4", "t", "o.x[1] + 1", "2.5", ""},
		{"0.5", "t", "o.x[2]", "9007199254740993", ""},
		{"0.4", "odd", "max(upper(o.s))", `"A"`, ""},
		{"0.4", "odd", "max(o.z[1] + o.e[1][1])", "14", ""},
		{"0.5", "odd", "max(o.n)", "1.5", ""},
		{"0.4", "a", "upper(l[1]) || upper(s.m['k'])", `"TRUETRUE"`, ""},
		{"0.4", "a", "octet_length(u[1])", "16", ""},
		{"0.4", "a", "l", `["true"]`, ""},
		{"0.5", "a", "l", "[true]", ""},
	} {
		stdout, stderr, _ := runink(t, "", "sql", "SELECT "+tt.value+" AS v FROM "+tt.table, "--format=jsonl", "--language", tt.language)
		if stdout != `{"v":`+tt.want+"}\n" || !strings.Contains(stderr, tt.warning) || strings.Contains(stderr, "warning") != (tt.warning != "") {
			t.Errorf("%v: got %s%s", tt, stdout, stderr)
		}
	}
}

// compileQueries compiles a pipeline whose source is named t, and whose queries are named q0, q1 and so on.
func compileQueries(t *testing.T, v lang.Version, source string, queries ...string) *compile.Result {
	t.Helper()
	text := fmt.Appendf(nil, "%sScenario: S\n\n@source(%s, name=t)\n\n", v.Annotation(), source)
	for i, query := range queries {
		text = fmt.Appendf(text, "@step(\"sql\", name=q%d)\n\"\"\"\n%s\n\"\"\"\n\n", i, query)
	}
	text = append(text, "@sink(\"file://out/a.csv\")\n\n@dlq(\"file://out/bad.jsonl\")\n"...)
	r, err := compile.Source(t.Context(), ".", "s.dsl", text)
	if err != nil {
		t.Fatal(err)
	}
	if r.Diags.HasErrors() {
		t.Fatal(r.Diags.Render())
	}
	return r
}

func TestStreamsKeepReleasedMemberTypes(t *testing.T) {
	t.Chdir(t.TempDir())
	saveByRename(t, "odd.jsonl", oddRows)
	for value, want := range map[string]string{"o.s": "string", "o.n": "int64", "o.z[1]": "json"} {
		p := compileQueries(t, lang.Version{}, `"file://odd*.jsonl", follow=true`, "SELECT "+value+" AS v FROM t").Plans[0]
		if got := p.Schemas[p.Find("q0").Out].Fields[0].Type; got != want {
			t.Errorf("%s has type %s, want %s", value, got, want)
		}
	}
}

func TestSubscriptsOfComputedListsWarn(t *testing.T) {
	t.Chdir(t.TempDir())
	saveByRename(t, "t.jsonl", `{"o":{"l":[1,2]}}`)
	for _, v := range lang.Versions() {
		warnings := compileQueries(t, v, `"file://t.jsonl"`, "SELECT o.l FROM t", "SELECT l[0] FROM q0").Diags.Render()
		if strings.Contains(warnings, "count from 1") == v.KeepsDeclaredTypes {
			t.Errorf("language %s: got the warnings %q", v.Name, warnings)
		}
	}
}

func TestSubscriptsOfInferredJSON(t *testing.T) {
	t.Chdir(t.TempDir())
	saveByRename(t, "t.jsonl", `{"o":{"l":[10,20]},"l":[10,20],"n":[[10,20],3],"fine":[10,20]}`+"\n"+`{"o":{"l":5},"l":{"a":1},"n":[],"fine":[]}`)
	for query, isAmbiguous := range map[string]bool{
		"SELECT o.l[1] FROM t":                                  true,
		"SELECT l[1] FROM t":                                    true,
		"SELECT n[1][1] FROM t":                                 true,
		"SELECT x[1] FROM (SELECT o.l AS x FROM t)":             true,
		"SELECT x[1] FROM (SELECT unnest(n) AS x FROM t)":       true,
		"SELECT fine[1], n[1], l['a'] FROM t":                   false,
		"SELECT l->1, (o->'l')[1], (l::json)[1] FROM t":         false,
		"SELECT l[1] FROM read('t.jsonl', types => ['l=json'])": false,
	} {
		for _, v := range lang.Versions() {
			_, stderr, status := runink(t, "", "sql", query, "--language", v.Name)
			if strings.Contains(stderr, "count from 0") != isAmbiguous || (status != 0) != (isAmbiguous && v.KeepsDeclaredTypes) {
				t.Errorf("language %s, %s: got status %d and %q", v.Name, query, status, stderr)
			}
		}
	}
}

func TestExplainAndLineageShowWrittenExpressions(t *testing.T) {
	t.Chdir(t.TempDir())
	saveByRename(t, "t.csv", "s,n\na,1\n")
	written := []string{"replace(s, ',', '')", "sum(nullif(n, 0) * 2)", "rank() OVER (ORDER BY max(n))"}
	query := "SELECT " + strings.Join(written, ", ") + " FROM t GROUP BY 1"
	for _, v := range lang.Versions() {
		explained, _, _ := runink(t, "", "sql", "EXPLAIN "+query, "--language", v.Name)
		p := compileQueries(t, v, `"file://t.csv"`, query).Plans[0]
		var lineage strings.Builder
		for _, c := range p.Columns {
			lineage.WriteString("\n" + p.Find(c.Block).ExpressionOf(c.Field))
		}
		for _, want := range written {
			if !strings.Contains(explained, want) || !strings.Contains(lineage.String(), "\n"+want) || strings.Contains(explained+lineage.String(), "sql_") {
				t.Errorf("language %s: want %s in\n%s\nand in%s", v.Name, want, explained, &lineage)
			}
		}
	}
}

func TestFirstInputDecidesMembersInLanguage04(t *testing.T) {
	t.Chdir(t.TempDir())
	saveByRename(t, "a.jsonl", `{"o":{"s":"x","n":1.5,"l":["x"]}}`+"\n")
	saveByRename(t, "b.jsonl", `{"o":{"s":5,"n":1,"l":[5]}}`+"\n")
	const text = `@source("file://a*.jsonl", name=a, follow=%t)

@source("file://b*.jsonl", name=b, follow=%[1]t)

@step("select", name=t, from=[a, b], fields=[o])

@step("sql", name=q)
"""
SELECT o.s, o.n, o.l[1] AS e FROM t
"""

@sink("file://out/a.csv")

@dlq("file://out/bad.jsonl")
`
	for _, follows := range []bool{false, true} {
		r, err := compile.Source(t.Context(), ".", "s.dsl", fmt.Appendf(nil, text, follows))
		if err != nil {
			t.Fatal(err)
		}
		if r.Diags.HasErrors() {
			t.Fatal(r.Diags.Render())
		}
		p := r.Plans[0]
		if got := plan.FormatFields(p.Schemas[p.Find("q").Out].Fields, nil); got != "(s string, n float64, e string)" {
			t.Errorf("follow=%t: got %s", follows, got)
		}
	}
}
