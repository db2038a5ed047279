package main

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestPlanShowsStages(t *testing.T) {
	const (
		source = `@source("file://a.csv", name="a") @contract("contracts.Row")` + "\n\n"
		sinks  = `@sink("file://o.csv")` + "\n\n" + `@dlq("file://r.jsonl")` + "\n"
	)
	for name, tt := range map[string]struct {
		steps string
		want  []string
	}{
		"no blocking step": {`@step("filter", where="n > 1")`, []string{"1 source a filter o files and byte ranges"}},
		"sort": {`@step("sort", by="n")`, []string{
			"1 source a - sort files and byte ranges",
			"2 results of sort - o by range",
		}},
		"sample of groups": {
			`@step("aggregate", key=[n], rows="count()")` + "\n\n" + `@step("sample", fraction=0.5)`,
			[]string{"not divided into tasks, because step sample selects rows by their position."},
		},
	} {
		t.Run(name, func(t *testing.T) {
			out := mustRunCommand(t, "plan", filepath.Join(pipelineDir(t, source+tt.steps+"\n\n"+sinks), "p.dsl"))
			for _, want := range tt.want {
				if !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
					t.Errorf("the plan does not contain %q:\n%s", want, out)
				}
			}
		})
	}
}
