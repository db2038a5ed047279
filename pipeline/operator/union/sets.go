package union

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// Intersect and Except define the other set operations. The compiler replaces them with a query.
var (
	Intersect = operator.Def{
		Name: "intersect", Usage: `intersect`, IsQuery: true, Check: checkSets,
		Doc: "The distinct rows that are in all streams of `from=[a, b]`, in no defined order. The streams must have the same column names and " +
			"types. Two nulls are considered equal. With `all=true`, a row appears as often as in the stream that has it least",
	}
	Except = operator.Def{
		Name: "except", Usage: `except`, Aliases: []string{"minus", "difference"}, IsQuery: true, Check: checkSets,
		Doc: "Like `intersect`, for the rows of the first stream that are in none of the others. With `all=true`, each of their rows removes only one copy",
	}
)

func checkSets(c *operator.Call) {
	name, from := c.Head.Positional(0).Value, c.Head.Arg("from")
	operation := " " + name.Text + " "
	for _, a := range c.Args("all") {
		if a.Value.Text == "true" {
			operation += "ALL "
		} else if a.Value.Text != "false" {
			c.ErrorAt(lang.CodeValue, a.Value, "all must be true or false, not %q", a.Value.Text).WithHint("write all=true to keep duplicates")
		}
	}
	if from == nil || len(from.Value.Elems()) < 2 {
		c.ReportMissing("at least two streams", `@step("`+name.Text+`", from=[a, b])`)
		return
	}
	switch streams := c.UnionInputs(); {
	case len(streams) != len(from.Value.Elems()): // already reported
	case slices.ContainsFunc(streams[0], isNested):
		c.ErrorAt(lang.CodeType, name, "%s cannot compare nested values", name.Text).WithHint("drop those columns with select")
	default:
		var columns, selects []string
		for _, f := range streams[0] {
			columns = append(columns, quoted(f.Name))
		}
		for _, stream := range from.Value.Strings() {
			selects = append(selects, "SELECT "+strings.Join(columns, ", ")+" FROM "+quoted(stream))
		}
		c.Query = strings.Join(selects, operation)
	}
}

func isNested(f plan.Field) bool {
	kind, _ := expr.KindOf(f.Type)
	return kind == expr.JSON
}

func quoted(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }
