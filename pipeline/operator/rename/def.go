package rename

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// Def is the step.
var Def = operator.Def{
	Name: "rename", Usage: `rename(new="old", …)`, Check: check, Bind: bind,
	Doc: "The same columns; `old` is called `new`. All names change at once, so two columns can swap their names",
}

// check reads new="old". All names are changed at once, so two columns can change places.
func check(c *operator.Call) {
	args := c.Args()
	if len(args) == 0 {
		c.Need("a new name", `@step("rename", city="town"): the column town becomes city`)
	}
	if len(args) == 0 || c.In == nil {
		return
	}
	if a := c.Head.Arg("name"); a != nil && plan.FieldIndex(c.In, a.Value.Text) >= 0 {
		c.Diags.Add(lang.CodeKey, a.KeyPos, len(a.Key), "name= names the step, and column %q keeps its name", a.Value.Text).Warn().
			WithHint("a column of that name is written in backquotes: `name`=…")
	}
	names := map[string]*lang.Arg{} // by the old name
	for _, a := range args {
		switch old := a.Value.Text; {
		case c.Column(a.Value.At(0), old) == nil:
		case names[old] != nil:
			c.Wrong(lang.CodeDuplicate, a.Value, "%q gets two names, %q and %q", old, names[old].Key, a.Key).WithHint("remove one of them; derive copies a column")
		case c.NewName(a):
			names[old] = a
		}
	}
	if len(names) < len(args) {
		return
	}
	for _, a := range args {
		if plan.FieldIndex(c.In, a.Key) >= 0 && names[a.Key] == nil {
			c.Diags.Add(lang.CodeDuplicate, a.KeyPos, len(a.Key), "there is a column %q already", a.Key).
				WithHint("give that one another name, too, or leave it out with select")
			return
		}
	}
	out := slices.Clone(c.In)
	for i, f := range c.In {
		if a := names[f.Name]; a != nil {
			out[i].Name = a.Key
			c.Step.Exprs = append(c.Step.Exprs, plan.Named{Name: a.Key, Expr: f.Name, Type: f.Type})
		}
		c.MadeOf(out[i].Name, f.Name)
	}
	c.Makes(out)
}
