package admission

import (
	"fmt"
	"strings"
	"testing"

	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/plan"
)

func TestCheckMarks(t *testing.T) {
	ask := func(allowed ...string) plan.Block {
		return plan.Block{Kind: plan.KindStep, Step: &plan.Step{Kind: plan.StepLLM, LLM: &plan.LLM{Input: []string{"mail"}, AllowPII: allowed}}}
	}
	const silent = "[] <nil>"
	for name, c := range map[string]struct {
		reader       plan.Block
		oldProgram   bool
		column, want string
	}{
		"prompt":                   {ask(), false, "mail", "would be sent to a language model"},
		"allowed prompt":           {ask("mail"), false, "mail", silent},
		"masked sink":              {plan.Block{Kind: plan.KindSink, Mask: true}, false, "MAIL", "so the sink masks it] <nil>"},
		"nothing to mask":          {plan.Block{Kind: plan.KindSink, Mask: true}, false, "other", "no PII columns to mask"},
		"masked number":            {plan.Block{Kind: plan.KindSink, Mask: true}, false, "id", "only strings and nullable"},
		"old program and a prompt": {ask(), true, "mail", "would be sent to a language model"},
		"old program and a mask":   {plan.Block{Kind: plan.KindSink, Mask: true}, true, "mail", "rebuild the bundle] <nil>"},
	} {
		c.reader.In = []string{"row"}
		p := &plan.Plan{
			Blocks:  []plan.Block{{Name: "in", Kind: plan.KindSource, Out: "row"}, c.reader},
			Schemas: map[string]plan.Schema{"row": {Fields: []plan.Field{{Name: "id", Type: "int64"}, {Name: "mail", Type: "string"}}}},
		}
		if got := fmt.Sprint(CheckMarks(&model.Spec{}, p, p.WithMarks(plan.Marks{"in": {{Name: c.column, PII: "personal"}}}), !c.oldProgram)); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
