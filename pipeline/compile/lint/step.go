package lint

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/operator/cast"
)

// CheckStep reports the arguments of a built-in step that probably do not do what the author intended.
func (l *Linter) CheckStep(b *graph.Block) {
	if b.Query != nil || b.InSchema == nil || b.OutSchema == nil {
		return
	}
	if a := b.AST.Head.Arg("name"); a != nil && mayDefineColumn(b, a.Value.Text) {
		l.Diags.AddAtKey(lang.CodeKey, a, "name= sets the step's name, but name=%s looks like the definition of a column", a.Value.Text).
			WithHint("for a column, use backquotes: `name`=%s; otherwise give the step another name", a.Value.Text)
	}
	if b.Properties().Exprs != operator.ExprsCast {
		return
	}
	for _, e := range b.Step.Exprs {
		if zone := ForeignZone(b.InSchema.Field(e.Name)); zone != "" && b.OutSchema.Field(e.Name).IsDateOnly() {
			l.Diags.AddAt(lang.CodeType, b, "the cast of %q to a date uses UTC, but the file's timestamps are in time zone %s", e.Name, zone).
				WithHint("derive date(local(%s, '%s')) to use that time zone, or date(local(%[1]s, 'UTC')) to use UTC", expr.QuoteColumn(e.Name), zone)
		}
	}
}

// mayDefineColumn reports whether the value of a step's name= would also be valid for a column called name. A step may
// be named after a column that it reads or writes.
func mayDefineColumn(b *graph.Block, value string) bool {
	switch b.Properties().Exprs {
	case operator.ExprsCast:
		return b.InSchema.Field("name") != nil && cast.IsColumnType(value)
	case operator.ExprsRenamed, operator.ExprsComputed:
		return b.InSchema.Field(value) != nil && len(b.Step.Exprs) > 0 && !slices.ContainsFunc(b.Step.Exprs, func(e plan.Named) bool {
			return e.Name == "name" || e.Name == value || slices.ContainsFunc(b.FromFields[e.Name], func(r graph.Ref) bool { return r.Field == value })
		})
	}
	return false
}
