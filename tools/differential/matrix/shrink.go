package matrix

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/runink/runink/tools/differential/exceptions"
	"github.com/runink/runink/tools/differential/values"
	"github.com/runink/runink/tools/duckdb"
)

// examine puts further questions to the databases if a case has failed.
func (r *runner) examine(ctx context.Context, o outcome) (outcome, error) {
	o, err := r.shrink(ctx, o)
	if err != nil {
		return o, err
	}
	switch o.verdict {
	case wrongValue:
		return r.askAlone(ctx, o)
	case wrongRefusal, wrongRejection:
		return r.askWithoutNulls(ctx, o)
	}
	return o, nil
}

// askAlone finds out whether DuckDB's answer has depended on the other cases of its query. Some of its functions take an
// option for all rows from the first. Runink's answer remains the one that it gave among those cases.
func (r *runner) askAlone(ctx context.Context, o outcome) (outcome, error) {
	alone, err := r.meaning.answers(ctx, o.call, []input{o.in})
	if err != nil {
		return o, err
	}
	if newOutcome(o.call, o.in, comparison{got: o.got, meaning: alone[0], other: o.other}).verdict.isFailure() {
		return o, nil
	}
	return o.exceptedBy(exceptions.OracleFault), nil
}

// askWithoutNulls finds out whether the databases answer a call only because its nulls let them skip their checks.
func (r *runner) askWithoutNulls(ctx context.Context, o outcome) (outcome, error) {
	comparisons, err := r.compare(ctx, o.call, []input{withoutNulls(o.call, o.in)})
	if err != nil {
		return o, err
	}
	if x := comparisons[0]; x.got.status == o.got.status && !x.judge().isFailure() {
		return o.exceptedBy(exceptions.UncheckedCall), nil
	}
	return o, nil
}

// withoutNulls returns a case that has ordinary values in place of those that are or contain a null.
func withoutNulls(c *call, in input) (filled input) {
	for _, row := range in {
		row = slices.Clone(row)
		for i, a := range c.args {
			if strings.Contains(row[i].DuckDB, "NULL") {
				row[i] = a.Values[0]
			}
			if row[i].DuckDB == "NULL" { // It fits most parameters.
				row[i] = values.Value{DuckDB: "'1'", Postgres: "'1'"}
			}
		}
		filled = append(filled, row)
	}
	return filled
}

// shrink replaces the inner call of a failure with its values, if Runink and DuckDB then answer as before. The example gets
// shorter, and PostgreSQL has a say even if it lacks the inner function.
func (r *runner) shrink(ctx context.Context, o outcome) (outcome, error) {
	inner := o.call.inner
	if !o.verdict.isFailure() || inner == nil {
		return o, nil
	}
	var flat input
	resultDomain := *o.call.outer.args[0].domain
	for _, row := range o.in {
		results, err := r.meaning.answers(ctx, inner, []input{{row[:len(inner.args)]}})
		if err != nil || len(results[0].values) != 1 {
			return o, err
		}
		resultDomain.DuckDB = results[0].typ // Some types must pass through Parquet as text.
		value := literalOf(results[0].column, o.call.outer.args[0].domain)
		flat = append(flat, slices.Concat([]values.Value{value}, row[len(inner.args):]))
	}
	outer := *o.call.outer
	outer.args = slices.Clone(outer.args)
	outer.args[0] = argument{&resultDomain, inner.readsTable()}
	comparisons, err := r.compare(ctx, &outer, []input{flat})
	if err != nil {
		return o, err
	}
	flatOutcome := newOutcome(&outer, flat, comparisons[0])
	switch {
	case !repeats(flatOutcome.got, o.got):
		return o, nil
	case repeats(flatOutcome.meaning, o.meaning):
		return flatOutcome, nil
	case flatOutcome.verdict == right: // DuckDB contradicts itself, usually because it folds a null and loses its type.
		return o.exceptedBy(exceptions.OracleFault), nil
	}
	return o, nil
}

func repeats(a, b answer) bool {
	return a.status == b.status && withoutWidths(a.typ) == withoutWidths(b.typ) && same(a, b, values.Equal)
}

// longClock matches the time of an interval that DuckDB prints, but cannot read.
var longClock = regexp.MustCompile(`(-?)(\d{10,}):(\d\d):([\d.]+)`)

// literalOf writes the only value of a column, whose type is similar to that of d.
func literalOf(c column, d *domain) values.Value {
	text := "NULL"
	if c.values[0] != nil {
		text = duckdb.Quote(*c.values[0])
	}
	if c.typ == "INTERVAL" {
		text = longClock.ReplaceAllString(text, "$1$2 hours $1$3 minutes $1$4 seconds")
	}
	inPostgres := text
	if d.Kind == "list" {
		inPostgres = strings.NewReplacer("[", "{", "]", "}", "''", `"`).Replace(text)
	}
	return values.Value{DuckDB: "CAST(" + text + " AS " + c.typ + ")", Postgres: "CAST(" + inPostgres + " AS " + withoutDetails(d.Postgres) + ")"}
}
