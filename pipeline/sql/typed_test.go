package sql_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
)

func sqlStep(name, query string) string {
	return fmt.Sprintf("@step(\"sql\", name=%q)\nWhen it runs\n\"\"\"\n%s\n\"\"\"\n\n", name, query)
}

func pipelineOf(source string, steps ...string) string {
	return "Scenario: Types\n\n@source(" + source + ", name=t)\n\n" + strings.Join(steps, "") +
		"@sink(\"file://out/result.csv\")\n\n@dlq(\"file://out/rejected.jsonl\")\n"
}

func TestComputedIntervalInLaterSteps(t *testing.T) {
	const months = "n\n2\n10\n"
	first := sqlStep("first", "SELECT to_months(n) AS i FROM t")
	r := compileWithData(t, pipelineOf(`"file://n.csv"`, first, sqlStep("second", "SELECT max(i)::text AS i FROM first")), "n.csv", months)
	if text := r.Diags.Render(); text != "" {
		t.Fatal(text)
	}
	if _, err := local.Run(t.Context(), r.Plans[0], r.Dir, nil, stock.Program(), local.Options{}); err != nil {
		t.Fatal(err)
	}
	if got := outputOf(t, r, "result.csv"); got != "i\n10 months\n" || r.Plans[0].Version != 5 {
		t.Errorf("got %q from a plan of version %d", got, r.Plans[0].Version)
	}
	r = compileWithData(t, pipelineOf(`"file://n.csv"`, first, "@step(\"sort\", by=[i])\n\n"), "n.csv", months)
	if text := r.Diags.Render(); !strings.Contains(text, "by their text") {
		t.Errorf("sort: got %q, want a warning", text)
	}
}

func TestStreamsStoreNoEncodedValues(t *testing.T) {
	for query, isRefused := range map[string]bool{
		"SELECT count(*) FROM t GROUP BY [s]":                                                 true,
		"SELECT count(DISTINCT [s]) FROM tumble(t, at, INTERVAL 1 DAY) GROUP BY window_start": true,
		"SELECT list({'s': s}) FROM t":                                                        true,
		"SELECT a.s FROM t a JOIN t b ON [a.s] = [b.s]":                                       true,
		"SELECT s FROM t WHERE [s] = ['x']":                                                   false,
	} {
		r := compileWithData(t, pipelineOf(`"file://in/*.csv", follow=true`, sqlStep("q", query)), "in/a.csv", "s,at\nx,2024-01-01T10:00:00Z\n")
		if text := r.Diags.Render(); strings.Contains(text, "this value on an unbounded stream") != isRefused {
			t.Errorf("%s: got %q", query, text)
		}
	}
}
