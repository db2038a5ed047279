package acceptance

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/operator/all"
	"github.com/runink/runink/pipeline/operator/ask"
	"github.com/runink/runink/pipeline/operator/changelog"
	"github.com/runink/runink/pipeline/operator/countkeys"
	"github.com/runink/runink/pipeline/operator/exec"
	"github.com/runink/runink/pipeline/operator/joinfilter"
)

var lineageColumns = []string{"k", "x", "y", "s", "at", "tags"}

// lineageRows returns rows in which one column has other values. They keep their order and width, so every step selects and groups
// the same rows, and an output column changes only if it contains something of the changed one.
func lineageRows(first int, changed string) string {
	var text strings.Builder
	for i := first; i < first+8; i++ {
		n := map[string]int{"k": i / 3, "x": i, "y": i*i%7 + 1, "s": i, "tags": i}
		n[changed] = n[changed]*n[changed] + n[changed] + 100
		at := time.Date(2001+n["at"]/10, 3, 1, 0, 25*i, 0, 0, time.UTC)
		fmt.Fprintf(&text, `{"k":%3d,"x":%3d,"y":%3d,"s":"s%03d","at":%q,"tags":["t%03d"],"side":"%c"}`+"\n", n["k"], n["x"], n["y"], n["s"], at.Format(time.RFC3339), n["tags"], 'l'+i%2)
	}
	return text.String()
}

func lineageContract(marked string) string {
	text := "{apiVersion: v3.1.0, kind: DataContract, schema: [{name: rows, properties: ["
	for i, typ := range []string{"integer", "integer", "integer", "string", "timestamp", "array, items: {logicalType: string}"} {
		if lineageColumns[i] == marked {
			typ += ", tags: [pii]"
		}
		text += fmt.Sprintf("{name: %s, required: true, logicalType: %s}, ", lineageColumns[i], typ)
	}
	return text + "{name: side, required: true, logicalType: string}]}]}"
}

// lineageCases returns steps that read the streams a and b.
func lineageCases() (steps []string) {
	step := func(name, args string) string { return fmt.Sprintf("@step(%q, from=a, %s)", name, args) }
	arguments := map[string]string{
		"count_if": "x > 0", "percentile": "x, 0.5", "percentile_disc": "x, 0.5", "string_agg": "s, ','",
		"corr": "x, y", "covariance": "x, y", "covariance_pop": "x, y", "min_by": "x, y", "max_by": "x, y",
	}
	var calls string
	for _, name := range expr.Aggregates {
		if name == "grouping" { // It needs subtotals=.
			continue
		}
		calls += fmt.Sprintf(`, of_%s="%[1]s(%s)"`, name, cmp.Or(arguments[name], "x"))
	}
	flat := step("select", "except=[tags], name=c") + "\n\n" + `@step("select", from=b, except=[tags], name=d)` + "\n\n"
	steps = []string{
		step("filter", `where="x > 0"`),
		step("select", "fields=[s, at]"),
		step("derive", `x="y + k", z="side == 'l' ? s : tags[0]", year="year(at)"`),
		step("aggregate", "key=[k]"+calls),
		step("aggregate", `key=["twice = 2 * k"], f="count() + sum(x) + twice", g="count(y) * max(y)"`),
		step("aggregate", `key=[k, side], subtotals=rollup, m="max(s)", g="grouping(k)"`),
		step("sort", "by=[y]"),
		step("limit", "n=3"),
		step("rename", `x="y", y="x"`),
		step("distinct", "key=[k]"),
		step("distinct", "key=[k], within=1h") + " @window(time=at)",
		step("sample", "n=3"),
		step("cast", `x="string", at="date"`),
		step("explode", "field=tags"),
		step("window", `key=[k], by=[at], before="lag(x, 1, y)", after="lead(s)", nth="nth_value(y, 2)", r="rank()"`+calls),
		step("top", "n=1, key=[k], by=[x]"),
		step("pivot", `key=[k], column=side, values=[l, m], value="sum(x)"`),
		step("unpivot", `fields=[x, y], column="which", value="v"`),
		step("join", "with=b, on=k, within=[-1h, 1h]") + " @window(time=at)",
		`@step("union", from=[a, b])`, flat + `@step("intersect", from=[c, d])`, flat + `@step("except", from=[c, d])`,
		step("cast", `x="float64", name=c`) + "\n\n" + `@step("union", from=[c, b])`,
		step("join", "with=b, on=x, name=j") + "\n\n@discard(\"unused\")\n\n" + `@step("limit", from="j.unmatched", n=9)`,
	}
	for _, kind := range []string{"inner", "left", "right", "full", "semi", "anti"} {
		steps = append(steps, step("join", "with=b, on=x, kind="+kind))
	}
	for _, window := range []string{"tumbling=1h", "sliding=1h, every=30m", "session=1h", "tumbling=1mo"} {
		steps = append(steps, step("aggregate", `key=[k], n="count()"`)+" @window(time=at, "+window+")")
	}
	steps = append(steps, step("top", "n=1, by=[x]")+" @window(time=at, tumbling=1h)")
	for _, query := range []string{
		"SELECT k, window_start, window_end, min(at) FROM session(a, at, INTERVAL '1 hour') GROUP BY k, window_start, window_end",
		"SELECT window_start, count(*) FROM tumble(a, at, INTERVAL '1 hour') GROUP BY window_start",
		"SELECT window_end, count(*) FROM hop(a, at, INTERVAL '30 minutes', INTERVAL '1 hour') GROUP BY window_end",
		"SELECT x, n, (SELECT max(y) FROM b WHERE b.k = a.k) FROM a, generate_series(1, 2) g(n)",
		"SELECT x, unnest(tags) AS tag, count(*) OVER () + y AS z FROM a",
		"WITH RECURSIVE r(n, p, q, u) AS (SELECT 0, x, y, k FROM a UNION ALL SELECT n + 1, q, u, p + b.y FROM b LEFT JOIN r ON n < 3 WHERE coalesce(n, 3) < 3) SELECT p FROM r",
	} {
		steps = append(steps, "@step(\"sql\")\n\"\"\"\n"+query+"\n\"\"\"")
	}
	return steps
}

// withoutLineageCase gives the reason why an operator cannot run in TestLineageOfEveryOperator.
var withoutLineageCase = map[*operator.Def]string{
	&ask.Def:            "needs a model; every answer derives from all of input=",
	&exec.Def:           "needs a program; every result derives from all of input=",
	&countkeys.Def:      "no block reads its output",
	&joinfilter.Def:     "passes its input on, and exists only between parallel slices",
	&changelog.Table:    "needs a database; see testMarksSurviveChanges in the PostgreSQL connector",
	&changelog.Snapshot: "as above",
	&changelog.Changes:  "as above",
}

// An output column that changes with the values of an input column must have that column in its lineage, and inherit its
// PII mark, whether the mark comes from a contract or from the catalog.
func TestLineageOfEveryOperator(t *testing.T) {
	covered := map[string]bool{}
	for _, steps := range lineageCases() {
		dir := t.TempDir()
		unmarked, before := runLineageCase(t, dir, steps, "")
		for _, b := range unmarked.Blocks {
			if b.Step != nil {
				covered[string(b.Step.Kind)] = true
			}
		}
		covered[strings.Split(steps[strings.LastIndex(steps, "@step"):], `"`)[1]] = true // Some steps are compiled to others.
		changes := 0
		for _, input := range lineageColumns {
			p, after := runLineageCase(t, dir, steps, input)
			mark := []plan.Field{{Name: input, PII: "personal"}}
			fromCatalog := unmarked.WithMarks(plan.Marks{"a": mark, "b": mark}).FieldsForViewers(unmarked.Find("out"), nil)
			for i, f := range p.FieldsForViewers(p.Find("out"), nil) {
				if (f.PII == "") != (fromCatalog[i].PII == "") {
					t.Errorf("%s: with %s marked, %s has the mark %q from a contract, but %q from the catalog", steps, input, f.Name, f.PII, fromCatalog[i].PII)
				}
				if slices.Equal(before[f.Name], after[f.Name]) {
					continue
				}
				changes++
				if f.PII == "" || !derivesFrom(p, plan.ColumnRef{Block: producerOfOutput(p), Field: f.Name}, input) {
					t.Errorf("%s: %s changes with %s, but lacks its lineage or its mark (%q)", steps, f.Name, input, f.PII)
				}
			}
		}
		if changes == 0 {
			t.Errorf("%s: no input changes the output", steps)
		}
	}
	for _, def := range all.Steps {
		if !covered[def.Name] && withoutLineageCase[def] == "" {
			t.Errorf("operator %s has no case; those with one are %q", def.Name, slices.Sorted(maps.Keys(covered)))
		}
	}
}

// runLineageCase changes and marks one input column, and returns the sorted values of each output column.
func runLineageCase(t *testing.T, dir, steps, column string) (*plan.Plan, map[string][]string) {
	t.Helper()
	dsl := "@nulls(sql)\nFeature: Lineage\n\n"
	for i, name := range []string{"a", "b"} {
		write(t, dir, name+".jsonl", lineageRows(1+3*i, column))
		dsl += fmt.Sprintf("@source(\"file://%s.jsonl\") @contract(\"rows.odcs.yaml\")\n\n@discard(\"unused\", from=%[1]s, name=rest_%[1]s)\n\n", name)
	}
	write(t, dir, "rows.odcs.yaml", lineageContract(column))
	p := planOf(t, dir, dsl+steps+"\n\n@sink(\"file://out.jsonl\")\n\n@dlq(\"file://bad.jsonl\")\n")
	if _, err := runPlan(t, dir, p, local.Options{Workers: 1}); err != nil {
		t.Fatalf("%s: %v", steps, err)
	}
	values := map[string][]string{}
	for _, line := range lines(t, dir, "out.jsonl") {
		var row map[string]json.RawMessage
		if err := json.Unmarshal([]byte(line), &row); err != nil {
			t.Fatalf("%s: row %q: %v", steps, line, err)
		}
		for name, value := range row {
			values[name] = append(values[name], string(value))
			slices.Sort(values[name])
		}
	}
	return p, values
}

func producerOfOutput(p *plan.Plan) string {
	return p.Edges[slices.IndexFunc(p.Edges, func(e plan.Edge) bool { return e.To == "out" })].From
}

func derivesFrom(p *plan.Plan, column plan.ColumnRef, input string) bool {
	if p.Find(column.Block).Kind == plan.KindSource {
		return column.Field == input
	}
	return slices.ContainsFunc(p.Columns, func(c plan.ColumnLineage) bool {
		return c.Block == column.Block && c.Field == column.Field && slices.ContainsFunc(c.From, func(from plan.ColumnRef) bool { return derivesFrom(p, from, input) })
	})
}
