package rename

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// Def defines the rename step.
var Def = operator.Def{
	Name: "rename", Usage: `rename(new="old", …)`, Check: check, Bind: bind,
	Doc:        "The same columns, with `old` renamed to `new`. All renames apply simultaneously, so two columns can swap names",
	ColumnKeys: true,
	Properties: properties,
}

func properties(*plan.Step) operator.Properties {
	return operator.Properties{OneToOne: true, Exprs: operator.ExprsRenamed, CopiesUnread: true, PassesUpdates: true}
}

// check parses the new="old" arguments. All renames apply simultaneously, so two columns can swap names.
func check(c *operator.Call) {
	args := c.Args()
	if len(args) == 0 {
		c.ReportMissing("a new name", `@step("rename", city="town") to rename the column town to city`)
	}
	if len(args) == 0 || c.In == nil {
		return
	}
	names := map[string]*lang.Arg{} // keyed by the old name
	for _, a := range args {
		switch old := a.Value.Text; {
		case c.Column(a.Value.At(0), old) == nil:
		case names[old] != nil:
			c.ErrorAt(lang.CodeDuplicate, a.Value, "%q is renamed twice, to %q and to %q", old, names[old].Key, a.Key).WithHint("remove one of them; use derive to copy a column")
		case c.CheckNewName(a):
			names[old] = a
		}
	}
	if len(names) < len(args) {
		return
	}
	for _, a := range args {
		if plan.FieldIndex(c.In, a.Key) >= 0 && names[a.Key] == nil {
			c.Diags.AddAtKey(lang.CodeDuplicate, a, "column %q already exists", a.Key).
				WithHint("rename the existing column too, or drop it with select")
			return
		}
	}
	out := slices.Clone(c.In)
	for i, f := range c.In {
		if a := names[f.Name]; a != nil {
			out[i].Name = a.Key
			c.Step.Exprs = append(c.Step.Exprs, plan.Named{Name: a.Key, Expr: f.Name, Type: f.Type})
		}
		c.SetLineage(out[i].Name, f.Name)
	}
	c.SetOutput(out)
}
