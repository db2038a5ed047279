package explode

import (
	"cmp"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// Def defines the explode step.
var Def = operator.Def{
	Name: "explode", Usage: `explode(field="tags")`, Aliases: []string{"unnest", "flatten"}, Check: check, Bind: bind,
	Doc: "One row per element of the column's list, with the element in place of the list. A row whose list is empty or null produces no rows " +
		"or, with `outer=true`, one row with a null. A JSON value that is not a list is treated as a one-element list. A map " +
		"column from a file with a schema produces its values",
	Properties: properties,
}

func properties(st *plan.Step) operator.Properties {
	return operator.Properties{Unnests: st.Fields}
}

func check(c *operator.Call) {
	c.Args("field", "outer")
	field, outer := c.Head.Arg("field"), c.Head.Arg("outer")
	if field == nil {
		c.ReportMissing("field=", `@step("explode", field="tags")`)
		return
	}
	if outer != nil && outer.Value.Text != "true" && outer.Value.Text != "false" {
		c.ErrorAt(lang.CodeValue, outer.Value, "outer= must be true or false, not %q", outer.Value.Text).WithHint("use outer=true to keep rows that have no elements")
	}
	v := field.Value
	if end := strings.IndexAny(v.Text, ".["); end > 0 && plan.FieldIndex(c.In, v.Text) < 0 && plan.FieldIndex(c.In, v.Text[:end]) >= 0 {
		c.ErrorAt(lang.CodeField, v, "explode takes a column, but %q is nested inside a column", v.Text).
			WithHint(`extract it first with @step("derive", NAME="json(%s)"), then use field=NAME`, v.Text)
		return
	}
	if c.In == nil || c.Column(v.At(0), v.Text) == nil {
		return
	}
	out := c.CopyInput()
	f := &out[plan.FieldIndex(out, v.Text)]
	element, list := plan.Element(f.Type)
	if !list && f.Type != "json" {
		c.ErrorAt(lang.CodeType, v, "%q is %s, not a list", v.Text, rule.Article(f.Type)).
			WithHint("explode takes a list column; create one from text with split, or from nested JSON with json(order.items)")
		return
	}
	f.Stored = elementStored(f.Shape(), cmp.Or(element, "json"))
	isOuter := outer != nil && outer.Value.Text == "true"
	f.Type, f.Nullable = cmp.Or(element, "json"), isOuter
	if f.NullElements {
		f.Nullable, c.Step.Outer = true, isOuter
	}
	f.NullElements, f.AlwaysList = false, false
	c.Step.Fields = []string{f.Name}
	c.SetOutput(out)
}

// elementStored returns the plan.Field.Stored value for a column of type typ that holds the elements of list.
func elementStored(list plan.Shape, typ string) string {
	switch {
	case list.Type != plan.List:
		return ""
	case list.Of[0].Type == typ:
		return list.Of[0].Stored
	}
	return list.Of[0].StoredAs(typ)
}
