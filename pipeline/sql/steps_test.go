package sql_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
)

// The smaller side of a join is its right side, so that side shows what the query knows about the steps above it.
func TestEstimatesSeeThroughSteps(t *testing.T) {
	numbers := func(count int) string {
		var text strings.Builder
		text.WriteString("id,kind\n")
		for i := range count {
			fmt.Fprintf(&text, "%d,%d\n", i, i%3)
		}
		return text.String()
	}
	for steps, want := range map[string]string{
		`@step("filter", where="id < 10", name=changed)`:                                                                     "changed",
		`@step("filter", where="id >= 10", name=changed)`:                                                                    "small",
		`@step("rename", n="kind")` + "\n\n" + `@step("filter", where="id in [1, 2] and n != 7", from=rename, name=changed)`: "changed",
		`@step("aggregate", key=[kind], id="max(id)", name=changed)`:                                                         "changed",
		`@step("derive", twice="2 * id", name=changed)`:                                                                      "small",
		`@step("limit", n=5, name=changed)`:                                                                                  "changed",
		`@step("join", with=t, on=id, kind=semi, name=changed)`:                                                              "small",
	} {
		dsl := pipelineOf(`"file://small.csv", name=small)`+"\n\n"+`@source("file://large.csv"`, strings.Replace(steps, ",", ", from=t,", 1)+"\n\n",
			sqlStep("q", "SELECT count(*) FROM small JOIN changed USING (id)"))
		r := compileWithData(t, dsl, "small.csv", numbers(300), "large.csv", numbers(3000))
		if r.Diags.HasErrors() {
			t.Fatal(r.Diags.Render())
		}
		p := r.Plans[0]
		i := slices.IndexFunc(p.Blocks, func(b plan.Block) bool { return b.Step != nil && b.Step.SQL && b.Step.Kind == plan.StepJoin })
		right := p.Blocks[i].Step.With
		for strings.HasPrefix(right, "q.") {
			right = p.Edges[slices.IndexFunc(p.Edges, func(e plan.Edge) bool { return e.To == right })].From
		}
		if right != want {
			t.Errorf("%s\nthe join holds %s, want %s", steps, right, want)
		}
	}
}
