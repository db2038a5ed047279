package matrix

import (
	"context"
	"slices"
	"strings"

	"github.com/runink/runink/tools/differential/values"
	"github.com/runink/runink/tools/duckdb"
)

// shrink replaces the inner call of a failure with its values, if Runink and DuckDB then answer as before. The example gets
// shorter, and PostgreSQL has a say even if it lacks the inner function.
func (r *runner) shrink(ctx context.Context, o outcome) (outcome, error) {
	inner := o.call.inner
	if !o.verdict.isFailure() || inner == nil {
		return o, nil
	}
	var flat input
	for _, row := range o.in {
		results, err := r.meaning.answers(ctx, inner, []input{{row[:len(inner.args)]}})
		if err != nil || len(results[0].values) != 1 {
			return o, err
		}
		value := literalOf(results[0].column, o.call.outer.args[0].domain)
		flat = append(flat, slices.Concat([]values.Value{value}, row[len(inner.args):]))
	}
	outer := *o.call.outer
	outer.args = slices.Clone(outer.args)
	outer.args[0].isColumn = inner.readsTable()
	comparisons, err := r.compare(ctx, &outer, []input{flat})
	if err != nil {
		return o, err
	}
	if x := comparisons[0]; repeats(x.got, o.got) && repeats(x.meaning, o.meaning) {
		return newOutcome(&outer, flat, x), nil
	}
	return o, nil
}

func repeats(a, b answer) bool {
	return a.status == b.status && withoutWidths(a.typ) == withoutWidths(b.typ) && same(a, b, values.Equal)
}

// literalOf writes the only value of a column, whose type is similar to that of d.
func literalOf(c column, d *domain) values.Value {
	text := "NULL"
	if c.values[0] != nil {
		text = duckdb.Quote(*c.values[0])
	}
	inPostgres := text
	if d.Kind == "list" {
		inPostgres = strings.NewReplacer("[", "{", "]", "}", "''", `"`).Replace(text)
	}
	return values.Value{DuckDB: "CAST(" + text + " AS " + c.typ + ")", Postgres: "CAST(" + inPostgres + " AS " + withoutDetails(d.Postgres) + ")"}
}
