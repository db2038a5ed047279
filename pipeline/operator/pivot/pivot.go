// Package pivot implements the pivot step, which compiles to an aggregate with one call per listed value of a
// column.
package pivot

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/operator/aggregate"
)

// Def defines the pivot step.
var Def = operator.Def{
	Name: "pivot", Usage: `pivot(key=[shop], column=month, values=[jan, feb], value="sum(amount)")`, SharedKeys: []string{"key"}, Check: check,
	Doc: "One row per key, with the key columns followed by one column for each entry in `values`. That column holds the result of the " +
		"`aggregate` function in `value`, computed over the rows whose `column` equals the entry. Rows with any other value are " +
		"not counted in any column, and the run reports how many there were",
}

const example = `@step("pivot", key=[shop], column=month, values=[jan, feb], value="sum(amount)")`

func check(c *operator.Call) {
	c.Args("key", "column", "values", "value")
	column, values, value := c.Head.Arg("column"), c.Head.Arg("values"), c.Head.Arg("value")
	if c.Head.Arg("key") == nil || column == nil || values == nil || value == nil || len(values.Value.Elems()) == 0 {
		c.ReportMissing("key=, column=, values= and value=", example)
		return
	}
	if c.In == nil {
		return
	}
	out, ok := aggregate.CheckKeys(c)
	pivotColumn, call := c.Column(column.Value.At(0), column.Value.Text), aggregate.CheckCall(c, value)
	if !ok || pivotColumn == nil || call == nil {
		return
	}
	c.DeclareInexact(&call.Expr)
	var literals []string
	for _, v := range values.Value.Elems() {
		literals = append(literals, literal(pivotColumn, v.Text))
		condition := expr.QuoteColumn(pivotColumn.Name) + " == " + literal(pivotColumn, v.Text)
		if n, err := expr.Parse(condition, c.In, nil); err != nil || len(n.Fields()) != 1 || pivotColumn.Type != "string" && !isValidValue(pivotColumn, v.Text) {
			c.ErrorAt(lang.CodeType, v, "%q is not a valid value for %q, which is %s", v.Text, pivotColumn.Name, rule.Article(pivotColumn.Type)).
				WithHint("pivot on a text, number or boolean column; use derive to create one from other columns")
			return
		}
		if v.Text == "" || plan.FieldIndex(out, v.Text) >= 0 {
			c.ErrorAt(lang.CodeDuplicate, v, "%q is empty or is already the name of an output column", v.Text).WithHint("list each value once, and do not use the name of a key column")
			return
		}
		f := call.Field
		f.Name, f.Nullable = v.Text, !call.NeverNull()
		out = append(out, f)
		c.SetLineage(f.Name, append([]string{pivotColumn.Name}, call.Reads...)...)
		c.Step.Exprs = append(c.Step.Exprs, plan.Named{Name: f.Name, Expr: restricted(call, condition), Type: f.Type})
	}
	// This condition lets the step count the rows whose value is not listed. With thousands of listed values, the
	// condition exceeds the size limit for expressions, and those rows are then not counted.
	where := fmt.Sprintf("%s == nil or %[1]s not in [%s]", expr.QuoteColumn(pivotColumn.Name), strings.Join(literals, ", "))
	if _, err := expr.Parse(where, c.In, nil); err == nil && !c.Streaming {
		c.Step.Where = where
	}
	c.Step.Kind, c.Step.RowIfEmpty = plan.StepAggregate, c.SQLNulls && len(c.Step.Key) == 0 && !c.Streaming && c.Window == nil
	c.SetOutput(out)
}

func isValidValue(f *plan.Field, text string) bool {
	_, err := rule.Value(f.Type, f.Layout, text)
	return err == nil
}

// restricted returns the text of a call that covers only the rows in which a condition holds.
func restricted(call *aggregate.CheckedCall, condition string) string {
	syntax, _ := expr.SplitCall(call.Text) // CheckCall has accepted it.
	if call.Extended {
		if where, found := syntax.TakeOption("where"); found {
			condition += " and (" + where.Text + ")"
		}
		syntax.Options = append(syntax.Options, expr.Option{Key: expr.Fragment{Text: "where"}, Value: expr.Fragment{Text: condition}})
		return syntax.String()
	}
	// where= would make a basic call an extended one, whose result can have another type.
	if len(syntax.Args) == 0 {
		syntax.Args = []expr.Fragment{{Text: "1"}}
	}
	syntax.Args[0].Text = fmt.Sprintf("%s ? (%s) : nil", condition, syntax.Args[0].Text)
	return syntax.String()
}

// literal formats a value of column f as an expression literal.
func literal(f *plan.Field, value string) string {
	if f.Type == "string" {
		return strconv.Quote(value)
	}
	return value
}
