// Package unpivot implements the unpivot step.
package unpivot

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// Def defines the unpivot step.
var Def = operator.Def{
	Name: "unpivot", Usage: `unpivot(fields=[jan, feb], column="month", value="amount")`, Aliases: []string{"melt"}, Check: check, Bind: bind,
	Doc: "One row for each non-null value in the listed columns, with the remaining columns followed by the column's name and its value. The " +
		"listed columns must have the same type, or must all be [numeric](../pipelines/expressions.md#numbers-of-different-types)",
}

func check(c *operator.Call) {
	c.Args("fields", "column", "value")
	fields, column, value := c.Head.Arg("fields"), c.Head.Arg("column"), c.Head.Arg("value")
	if fields == nil || column == nil || value == nil || len(fields.Value.Elems()) == 0 {
		c.ReportMissing("fields=, column= and value=", `@step("unpivot", fields=[jan, feb], column="month", value="amount")`)
		return
	}
	if c.In == nil {
		return
	}
	unpivoted, ok := c.Columns(fields, "field")
	if !ok {
		return
	}
	values := plan.Field{Name: value.Value.Text, Type: unpivoted[0].Type, Layout: unpivoted[0].Layout, Stored: unpivoted[0].Stored}
	for _, f := range unpivoted {
		common := expr.CommonType(values.Type, f.Type)
		if number := plan.CommonNumber(&values, &f); common == "" && number.Type != "" {
			common, values.Stored = number.Type, number.Stored
			c.RarelyRejects()
		}
		values.Type = common
		if common == "" || f.Layout != values.Layout {
			c.ErrorAt(lang.CodeType, fields.Value, "%q and %q have different types", unpivoted[0].Name, f.Name).WithHint("cast them to the same type")
			return
		}
		c.Step.Fields = append(c.Step.Fields, f.Name)
		if expr.HasCommonType(values.Type, f.Type) {
			values.Stored = values.MergeStored(&f)
		}
	}
	out := slices.DeleteFunc(c.CopyInput(), func(f plan.Field) bool { return slices.Contains(c.Step.Fields, f.Name) })
	for _, a := range []*lang.Arg{column, value} {
		if a.Value.Text == "" || plan.FieldIndex(out, a.Value.Text) >= 0 {
			c.ErrorAt(lang.CodeDuplicate, a.Value, "%s= must be a name that no other column has", a.Key).WithHint("choose another name")
			return
		}
		out = append(out, plan.Field{Name: a.Value.Text, Type: "string"})
	}
	out[len(out)-1] = values
	c.SetLineage(column.Value.Text)
	c.SetLineage(values.Name, c.Step.Fields...)
	c.SetOutput(out)
}

type unpivot struct {
	*operator.Setup
	passThrough *operator.Projection
	names       []string
	unpivoted   []int
}

func bind(s *operator.Setup) (operator.Operator, error) {
	out, names := s.Out(), s.Block.Step.Fields
	unpivoted, err := operator.Columns(s.In(0), names...)
	return &unpivot{s, operator.Project(s.In(0), out[:len(out)-2]), names, unpivoted}, err
}

// Use implements operator.Operator.
func (u *unpivot) Use(out []bool) [][]bool {
	return [][]bool{operator.WithColumns(u.passThrough.Reads(out), u.unpivoted...)}
}

// Worker implements operator.Operator.
func (u *unpivot) Worker(int, int) operator.Push {
	var (
		projected, output vector.Batch
		names, values     vector.Vector
		rows              []int32
		scope             eval.Scope
	)
	result := &u.Out()[len(u.Out())-1]
	converters := make([]*operator.NumberConverter, len(u.unpivoted))
	for i, column := range u.unpivoted {
		if from := &u.In(0)[column]; expr.CommonType(from.Type, result.Type) != result.Type {
			converters[i] = operator.NewNumberConverter(from, result)
		}
	}
	return func(in *vector.Batch, out operator.Output) error {
		rows = rows[:0]
		scope.Begin(in)
		names.Reset(vector.Text, in.Len*len(u.unpivoted))
		values.Reset(vector.TypeOf(result.Type).Kind, names.Len())
		for row := range in.Len {
			first := len(rows)
			for i, column := range u.unpivoted {
				v := in.Cols[column]
				if v.IsNull(row) {
					continue
				}
				if converters[i] == nil {
					values.Set(len(rows), v, row)
				} else if !converters[i].Set(&values, len(rows), v, row) {
					scope.Fail(int32(row), converters[i].InexactError())
					rows = rows[:first]
					break
				}
				names.SetString(len(rows), u.names[i])
				rows = append(rows, int32(row))
			}
		}
		if err := operator.RejectEach(out, in, scope.Errors()); err != nil {
			return err
		}
		names.Resize(len(rows))
		values.Resize(len(rows))
		u.passThrough.Apply(&projected, in)
		output.Pick(&projected, rows, nil)
		output.Cols = append(output.Cols, &names, &values)
		return out.Emit(&output)
	}
}
