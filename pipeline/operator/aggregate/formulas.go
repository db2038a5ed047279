package aggregate

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// A formula is an expression around aggregates, such as sum(a) / sum(b). Each of its calls becomes a hidden result
// whose name is the call's text, so a stream keeps the call's state when only the formula changes.

// checkFormula adds a formula and its calls to the step. keys are the other columns that it may read. It returns nil
// after an error.
func checkFormula(c *operator.Call, a *lang.Arg, keys []plan.Field, mayBeEmpty bool) *operator.Expr {
	src, text, _ := c.SubstituteParams(a.Value)
	var formula strings.Builder
	e, fields, stored, end := &operator.Expr{}, slices.Clone(keys), expr.FindAggregates(text), 0
	for i, syntax := range expr.FindAggregates(src) {
		call := checkCall(c, a, syntax)
		if call == nil {
			return nil
		}
		name := stored[i].Text
		call.Text, call.Field.Name, call.Field.Nullable = name, name, call.Field.Nullable || mayBeEmpty && !call.NeverNull()
		if !slices.ContainsFunc(c.Step.Exprs, func(e plan.Named) bool { return e.Name == name && e.Expr == name }) {
			addCall(c, &call.Expr)
		}
		formula.WriteString(text[end:stored[i].At] + expr.QuoteColumn(name))
		fields, end = append(fields, call.Field), stored[i].At+len(name)
		e.Reads, e.CanFail, e.KeepsExact = append(e.Reads, call.Reads...), e.CanFail || call.CanFail, e.KeepsExact || call.Expr.KeepsExact
	}
	e.Text = formula.String() + text[end:]
	n, err := expr.Parse(e.Text, fields, c.Params())
	if err != nil {
		c.ErrorAt(lang.CodeExpr, a.Value, "expression: %v", err).WithHint("outside the aggregate calls, an expression can read only the keys")
		return nil
	}
	for _, name := range n.Fields() {
		if slices.Contains(c.Step.Key, name) {
			e.Reads = append(e.Reads, name)
		}
	}
	e.CanFail, e.KeepsExact = e.CanFail || n.FailsOnValues(), n.KeepExact() || e.KeepsExact
	e.Field = plan.Field{Name: a.Key, Type: n.PlanType(), Layout: n.Layout(), Nullable: expr.PropagateNulls(n).Nullable}
	if n.Field != nil && !c.Step.SQL {
		e.Field.Stored = n.Field.Stored
	}
	if n.HasDecimalProduct() {
		e.Field.Type = plan.Widened(e.Field.Type)
	}
	c.CanReject(e.CanFail)
	c.Step.Formulas = append(c.Step.Formulas, plan.Named{Name: a.Key, Expr: e.Text, Type: e.Field.Type})
	return e
}

// bindFormulas makes the Grouping compute the hidden results too, and derive its output from them.
func (g *Grouping) bindFormulas() error {
	st, out := g.Block.Step, g.Out()
	results := slices.Concat(st.Exprs, st.Formulas)
	g.fields = slicesx.Without(out, func(f plan.Field) bool {
		return slices.ContainsFunc(results, func(e plan.Named) bool { return e.Name == f.Name })
	})
	for _, e := range st.Exprs {
		f := plan.Field{Name: e.Name, Type: e.Type, Nullable: true}
		if i := plan.FieldIndex(out, e.Name); i >= 0 {
			f = out[i]
		}
		g.fields = append(g.fields, f)
	}
	g.formulas = &operator.Compute{Projection: operator.Project(g.fields, out)}
	for _, e := range st.Formulas {
		n, err := g.Parse(e.Name, e.Expr, g.fields)
		if err != nil {
			return err
		}
		columns, err := operator.Columns(out, e.Name)
		if err != nil {
			return err
		}
		n.KeepExact()
		n = expr.PropagateNulls(n)
		f := &out[columns[0]]
		g.formulas.Columns = append(g.formulas.Columns, operator.Computed{Column: columns[0], Value: func() eval.Value {
			return eval.WithFieldName(f.Name, eval.Fit(g.Compiler(g.fields).Value(n, f.Nullable), n, f.Type))
		}})
	}
	return nil
}

// emitFormulas computes the output from the results in b, with which scope has begun.
func (g *Grouping) emitFormulas(scope *eval.Scope, b *vector.Batch, out operator.Output) error {
	var results, valid vector.Batch
	rows := vector.Rows(b.Len)
	g.formulas.Apply(&results, b)
	out.SetOrigins(&results, b.From.Seq) // A dead letter has the columns of the output.
	for _, formula := range g.formulas.Columns {
		results.Own(formula.Column).Pick(formula.Value()(scope, rows), rows)
	}
	kept := valid.Keep(&results, scope.ValidRows(rows), nil)
	for row, err := range scope.Errors() {
		for i := 0; err != nil && i < len(g.formulas.Columns); i++ { // These values are undefined.
			results.Cols[g.formulas.Columns[i].Column].SetNull(row)
		}
	}
	if err := operator.RejectEach(out, &results, scope.Errors()); err != nil {
		return err
	}
	return out.Emit(kept)
}
