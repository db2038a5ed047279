package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/compile"
)

// oddRows has other types only in its last row.
var oddRows = strings.Repeat(`{"o":{"s":"a","n":1,"z":null,"e":[]}}`+"\n", 1500) + `{"o":{"s":5,"n":1.5,"z":[7,8],"e":[[7,8]]}}` + "\n"

func TestNestedValuesInFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	saveByRename(t, "c.tsv", "n\tj\n1\t"+`{"a":[5,6]}`+"\n")
	saveByRename(t, "t.jsonl", `{"j":{"a":[5,6]},"times":["2024-01-01T10:00:00+02:00"],"o":{"x":[1.5,9007199254740993]}}`)
	saveByRename(t, "odd.jsonl", oddRows)
	for _, args := range [][]string{
		{"SELECT j FROM t", "--out=copy.parquet"},
		{"SELECT ['true'::json] AS l, {m: map(['k'], ['true'::json])} AS s, [repeat('0', 32)::uuid] AS u", "--out=a.arrow"},
	} {
		if _, stderr, status := runink(t, "", append([]string{"sql"}, args...)...); status != 0 {
			t.Fatal(stderr)
		}
	}
	for _, tt := range []struct{ table, value, want string }{
		{"c", "j.a[1]", "5"},
		{"c", "(j.a::int[])[1]", "5"},
		{"(SELECT j AS k, n FROM c)", "k.a[n]", "5"},
		{"copy", "j.a[1]", "5"},
		{"t", "j.a[1]", "5"},
		{"t", "o.x[2]", "9007199254740993"},
		{"odd", "max(o.n)", "1.5"},
		{"a", "l", "[true]"},
	} {
		stdout, stderr, _ := runink(t, "", "sql", "SELECT "+tt.value+" AS v FROM "+tt.table, "--format=jsonl")
		if stdout != `{"v":`+tt.want+"}\n" || strings.Contains(stderr, "warning") {
			t.Errorf("%v: got %s%s", tt, stdout, stderr)
		}
	}
}

// compileQueries compiles a pipeline whose source is named t, and whose queries are named q0, q1 and so on.
func compileQueries(t *testing.T, source string, queries ...string) *compile.Result {
	t.Helper()
	text := fmt.Appendf(nil, "Scenario: S\n\n@source(%s, name=t)\n\n", source)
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
		_, stderr, status := runink(t, "", "sql", query)
		if strings.Contains(stderr, "count from 0") != isAmbiguous || (status != 0) != isAmbiguous {
			t.Errorf("%s: got status %d and %q", query, status, stderr)
		}
	}
}

func TestExplainAndLineageShowWrittenExpressions(t *testing.T) {
	t.Chdir(t.TempDir())
	saveByRename(t, "t.csv", "s,n\na,1\n")
	written := []string{"replace(s, ',', '')", "sum(nullif(n, 0) * 2)", "rank() OVER (ORDER BY max(n))"}
	query := "SELECT " + strings.Join(written, ", ") + " FROM t GROUP BY 1"
	explained, _, _ := runink(t, "", "sql", "EXPLAIN "+query)
	p := compileQueries(t, `"file://t.csv"`, query).Plans[0]
	var lineage strings.Builder
	for _, c := range p.Columns {
		lineage.WriteString("\n" + p.Find(c.Block).ExpressionOf(c.Field))
	}
	for _, want := range written {
		if !strings.Contains(explained, want) || !strings.Contains(lineage.String(), "\n"+want) || strings.Contains(explained+lineage.String(), "sql_") {
			t.Errorf("want %s in\n%s\nand in%s", want, explained, &lineage)
		}
	}
}
