package selection

import (
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// Def defines the select step.
var Def = operator.Def{
	Name: "select", Usage: `select(fields=[a, b])`, Aliases: []string{"project"}, Check: check, Bind: bind,
	Doc:        "The listed columns, in the listed order. With `except=[a, b]` instead of `fields=`, all other columns",
	Properties: properties,
}

func properties(*plan.Step) operator.Properties {
	return operator.Properties{OneToOne: true, CopiesUnread: true, PassesUpdates: true}
}

func check(c *operator.Call) {
	args := c.Args("fields", "except")
	switch {
	case len(args) == 0:
		c.ReportMissing("fields=", `@step("select", fields=["origin", "delay"])`)
	case c.Head.Arg("fields") != nil && c.Head.Arg("except") != nil:
		c.ErrorAt(lang.CodeValue, c.Head.Arg("except").Value, "fields= and except= are mutually exclusive").WithHint("remove one of them")
	case c.In == nil:
	case len(args[0].Value.Elems()) == 0:
		c.ReportMissing("a field in "+args[0].Key+"=", `@step("select", `+args[0].Key+`=["origin"])`)
	default:
		out, _ := c.Columns(args[0], "field")
		if dropped := out; args[0].Key == "except" {
			out = slicesx.Without(c.In, func(f plan.Field) bool { return plan.FieldIndex(dropped, f.Name) >= 0 })
			if len(out) == 0 {
				c.ErrorAt(lang.CodeValue, args[0].Value, "except= leaves no column").WithHint("keep at least one")
			}
		}
		for _, f := range out {
			c.Step.Fields = append(c.Step.Fields, f.Name)
			c.SetLineage(f.Name, f.Name)
		}
		if len(out) > 0 {
			c.SetOutput(out)
		}
	}
}
