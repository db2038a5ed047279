package compile

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
)

func odcsWith(column string) string {
	return "apiVersion: v3.1.0\nkind: DataContract\nid: c\nversion: 1.0.0\nstatus: active\nschema:\n  - name: rows\n    properties:\n      - name: " + column + "\n        logicalType: integer\n"
}

// everyReference is a stream that uses each kind of file, beside a batch pipeline.
func everyReference() map[string]string {
	return map[string]string{
		"runink.yaml":    "name: shop\ntargets:\n  dev:\n    herd: sales\n    vars:\n      least: 1\n      unused: 1\n",
		"go.mod":         "module example.org/shop\n\ngo 1.27\n",
		"contracts/c.go": "package contracts\n\nimport \"example.org/shop/model\"\n\ntype Row struct{ ID model.ID }\n",
		"model/model.go": "package model\n\ntype ID = int64\n\nconst Limit = 1\n",
		"steps.go":       "package shop\n\nimport \"example.org/shop/contracts\"\n\nfunc Keep(contracts.Row) bool { return true }\n",
		"lib/score.py":   "def score(batch): pass\n",
		"score.yaml":     odcsWith("score"),
		"topic.yaml":     odcsWith("topic"),
		"prompt.md":      "Classify {{id}}.\n",
		"big.sql":        "SELECT id FROM Keep WHERE id > ${least}\n",
		"notes.txt":      "",
		"p.dsl": `@use("./lib", as=shared)
Feature: Shop

Scenario: Stream

@source("file://in/", format=jsonl, follow=true) @contract("contracts.Row")

@step("Keep")

@step("sql", file="big.sql")

@step("shared/score.py:score", input=[id], output="score.yaml")

@llm("openai:m", prompt="prompt.md", input=[id], output="topic.yaml", budget="5 USD", per=1h)

@sink("file://out.jsonl")

@dlq("file://bad.jsonl")

Scenario: Batch

@source("file://in.jsonl", on_error=fail) @contract("contracts.Row")

@sink("file://copy.jsonl", on_error=fail)
`,
	}
}

// storedPlanOf returns the plan of a file's first scenario, as it would be read from a checkpoint.
func storedPlanOf(t *testing.T, file string) func() *plan.Plan {
	r, err := Compile(t.Context(), file)
	if err != nil {
		t.Fatal(err)
	}
	if r.Diags.HasErrors() {
		t.Fatal(r.Diags.Render())
	}
	text, err := json.Marshal(r.Plans[0])
	if err != nil {
		t.Fatal(err)
	}
	return func() *plan.Plan {
		p := &plan.Plan{}
		if err := json.Unmarshal(text, p); err != nil {
			t.Fatal(err)
		}
		return p
	}
}

func matchOf(t *testing.T, file string, p *plan.Plan) Match {
	all, err := ReadCode(t.Context(), file, false)
	if err != nil {
		t.Fatal(err)
	}
	_, match := all[0].Reuse(p)
	return match
}

func TestReuseNoticesEveryChange(t *testing.T) {
	original := everyReference()
	stored := storedPlanOf(t, filepath.Join(writePipelineDir(t, original), "p.dsl"))
	for name, c := range map[string]struct {
		file, old, replacement string
		want                   Match
	}{
		"unrelated file":       {"notes.txt", "", "x", Unchanged},
		"unused variable":      {"runink.yaml", "unused: 1", "unused: 2", Unchanged},
		"imported constant":    {"model/model.go", "Limit = 1", "Limit = 2", Unchanged}, // The program is built again.
		"pipeline":             {"p.dsl", "out.jsonl", "other.jsonl", Changed},
		"query":                {"big.sql", ">", "<", Changed},
		"variable of a query":  {"runink.yaml", "least: 1", "least: 2", Changed},
		"herd of the target":   {"runink.yaml", "herd: sales", "herd: other", Changed},
		"Go step":              {"steps.go", "true", "false", Changed},
		"new Go file":          {"more.go", "", "package shop\n", Changed},
		"Go contract":          {"contracts/c.go", "model.ID", "*model.ID", Changed},
		"imported type":        {"model/model.go", "int64", "int32", Changed},
		"Python step":          {"lib/score.py", "pass", "return", Changed},
		"new Python module":    {"lib/util.py", "", "x = 1\n", Changed},
		"contract of a step":   {"score.yaml", "integer", "string", Changed},
		"contract of a prompt": {"topic.yaml", "integer", "string", Changed},
		"prompt":               {"prompt.md", "Classify", "Rate", Changed},
	} {
		t.Run(name, func(t *testing.T) {
			files := maps.Clone(original)
			files[c.file] = strings.Replace(files[c.file], c.old, c.replacement, 1)
			if got := matchOf(t, filepath.Join(writePipelineDir(t, files), "p.dsl"), stored()); got != c.want {
				t.Errorf("got match %d, want %d", got, c.want)
			}
		})
	}
	t.Run("moved script", func(t *testing.T) {
		dir, p := writePipelineDir(t, original), stored()
		matchOf(t, filepath.Join(dir, "p.dsl"), p)
		if got := p.Find("score").Step.External.Script; got != filepath.Join(dir, "lib", "score.py") {
			t.Errorf("the plan runs %s, outside %s", got, dir)
		}
	})
	t.Run("plan without a digest of its declarations", func(t *testing.T) {
		p := stored()
		p.Stream.DeclarationsDigest = ""
		file := filepath.Join(writePipelineDir(t, original), "p.dsl")
		if first, second := matchOf(t, file, p), matchOf(t, file, p); first != Unproven || second != Unchanged {
			t.Errorf("got the matches %d and %d, want Unproven and then Unchanged", first, second)
		}
	})
	t.Run("missing contract", func(t *testing.T) {
		dir := writePipelineDir(t, original)
		if err := os.Remove(filepath.Join(dir, "score.yaml")); err != nil {
			t.Fatal(err)
		}
		if got := matchOf(t, filepath.Join(dir, "p.dsl"), stored()); got != Changed {
			t.Errorf("got match %d, want Changed", got)
		}
	})
}
