package matrix

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// runner generates calls, and records how their cases compare.
type runner struct {
	duckDB   *duckDB
	postgres postgres
	// meaning is the database that Runink follows by default where the two differ.
	meaning, other engine
	subject        func(expectedType string) engine
	inPostgres     bool // the queries have PostgreSQL's dialect

	domains      []*domain
	outer        []*operation // the operations that are put around other calls
	casesPerCall int
	report       report
}

// run checks one call of an operation, and sometimes calls around it.
func (r *runner) run(ctx context.Context, op *operation, seed uint64, required requirement) error {
	g := newGenerator(r.domains, op.name, seed)
	attempts := 40
	switch {
	case required.others != nil:
		attempts = 1
	case required.domain != nil: // Most functions accept few types.
		attempts = 5
	}
	c, result, err := r.find(ctx, attempts, func() *call { return g.call(op, required) })
	if err != nil {
		return err
	}
	if result.status != answered { // Runink must fail too.
		_, err := r.check(ctx, c, []input{ordinaryCase(c, 0)})
		return err
	}
	var inner []input
	for result.status == answered {
		inner, err = r.check(ctx, c, g.cases(c, inner, r.casesPerCall))
		if err != nil || len(inner) == 0 || c.shape != scalar || c.op.volatile || op.write != nil || required.isMixed || g.IntN(2) == 0 {
			return err
		}
		c, result, err = r.nest(ctx, g, c, result.typ)
		if err != nil {
			return err
		}
	}
	return nil
}

// find draws calls until a database answers one for ordinary values. It returns the last call and its answer.
func (r *runner) find(ctx context.Context, attempts int, draw func() *call) (*call, answer, error) {
	var c *call
	for attempt := range attempts {
		c = draw()
		for _, database := range r.oracles() {
			answers, err := database.answers(ctx, c, []input{ordinaryCase(c, attempt)})
			if err != nil {
				return nil, answer{}, err
			}
			// TRY_CAST gives null even for types that have no conversion.
			isVacuous := strings.HasPrefix(c.template.DuckDB, "TRY_CAST") && answers[0].isNull()
			if answers[0].status == answered && !isVacuous {
				r.report.answered[c.op] = true
				return c, answers[0], nil
			}
		}
	}
	return c, answer{status: refused}, nil
}

func (r *runner) oracles() []engine {
	if r.inPostgres {
		return []engine{r.other}
	}
	return []engine{r.meaning, r.other}
}

// nest is like find, for a call around inner, whose result has the given type.
func (r *runner) nest(ctx context.Context, g generator, inner *call, typ string) (*call, answer, error) {
	i := slices.IndexFunc(r.domains, func(d *domain) bool { return d.DuckDB == typ })
	if i < 0 {
		i = slices.IndexFunc(r.domains, func(d *domain) bool { return d.fits(typ) })
	}
	if i < 0 || inner.template.Postgres == "" || inner.op.name == deepNesting {
		return nil, answer{status: absent}, nil
	}
	const attempts = 5
	return r.find(ctx, attempts, func() *call {
		for {
			outer := g.call(pick(g, r.outer), requirement{domain: r.domains[i]})
			if len(outer.args) > 0 && !outer.op.takesSize() && outer.op.name != deepNesting {
				outer.types[0] = inner.op.name + "()"
				return outer.around(inner)
			}
		}
	})
}

// check records the verdicts of the cases, and returns those that are undisputed and right to the last digit. Only they are used in
// nested calls, so that a failure is reported for the smallest expression.
func (r *runner) check(ctx context.Context, c *call, cases []input) ([]input, error) {
	comparisons, err := r.compare(ctx, c, cases)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.query(inDuckDB, cases), err)
	}
	var exact []input
	for i, x := range comparisons {
		o, err := r.judge(ctx, c, cases[i], x)
		if err != nil {
			return nil, err
		}
		r.report.add(o)
		if o.verdict == right && x.isUndisputed() {
			exact = append(exact, cases[i])
		}
	}
	return exact, nil
}

func (r *runner) judge(ctx context.Context, c *call, in input, x comparison) (outcome, error) {
	if !r.inPostgres {
		return r.examine(ctx, newOutcome(c, in, x))
	}
	o := postgresOutcome(c, in, x)
	if o.verdict == wrongValue {
		return o, nil
	}
	return r.examine(ctx, o)
}

func (r *runner) compare(ctx context.Context, c *call, cases []input) ([]comparison, error) {
	meanings, err := r.meaning.answers(ctx, c, cases)
	if err != nil {
		return nil, err
	}
	others, err := r.other.answers(ctx, c, cases)
	if err != nil {
		return nil, err
	}
	// The cases that must fail have no type, so they do not interrupt the query of the others.
	byType := map[string][]int{}
	all := make([]comparison, len(cases))
	isBasic := strings.HasPrefix(c.op.name, "op_") && len(slices.Compact(slices.Clone(c.types))) == 1
	isBasic = isBasic && (c.op.name != "op_logic" || c.types[0] == "boolean") // A nested call need not give a boolean.
	for i := range all {
		all[i] = comparison{meaning: meanings[i], other: others[i], isBasic: isBasic}
		typ := all[i].want().typ
		byType[typ] = append(byType[typ], i)
	}
	for _, typ := range slices.Sorted(maps.Keys(byType)) {
		var group []input
		for _, i := range byType[typ] {
			group = append(group, cases[i])
		}
		got, err := r.subject(typ).answers(ctx, c, group)
		if err != nil {
			return nil, err
		}
		for k, i := range byType[typ] {
			all[i].got = got[k]
		}
	}
	return all, nil
}
