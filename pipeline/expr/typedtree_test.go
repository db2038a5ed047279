package expr_test

import (
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
)

func FuzzTypedTree(f *testing.F) {
	f.Add(`sql_tree("BIGINT", ["+", "BIGINT", "INTEGER", a, "BIGINT", 1], ["abs", "BIGINT", "BIGINT", [0]], [1])`)
	f.Add(`sql_tree("DATE[]", ["$cast", "DATE[]", "VARCHAR", s], [0])`)
	f.Fuzz(func(t *testing.T, text string) {
		if n, err := expr.Parse(text, treeFields, nil); err == nil && n.Field != nil && n.Field.Type == "" {
			t.Errorf("%s has no type", text)
		}
	})
}

var treeFields = []plan.Field{{Name: "a", Type: "int32"}, {Name: "s", Type: "string"}}

func TestMalformedTrees(t *testing.T) {
	for text, want := range map[string]string{
		`sql_tree("BIGINT")`:      "malformed",
		`sql_tree("BIGINT", [0])`: "malformed",
		`sql_tree("BIGINT", ["abs", "BIGINT", "BIGINT", [0]], [0])`:    "malformed",
		`sql_tree("BIGINT", ["abs", "BIGINT", "BIGINT"], [0])`:         "malformed",
		`sql_tree("NUMBER", a)`:                                        "not a type",
		`sql_tree("DATE", a)`:                                          "does not hold DATE",
		`sql_tree("BIGINT", ["$if", "BIGINT", "BOOLEAN", true], [0])`:  "unknown function",
		`sql_tree("BIGINT", ["unicode", "BIGINT", "VARCHAR", a], [0])`: "does not hold VARCHAR",
	} {
		if _, err := expr.Parse(text, treeFields, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}
