package paths

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// equivalence is a case of the second generator.
type equivalence struct {
	base      path
	variation *variation
}

// variation is a change that must not affect a result.
type variation struct {
	name   string
	tier   tier
	limits *store // must hold the values too; may be nil
	// apply changes two equal jobs, or reports false if it cannot.
	apply func(a, b *job) bool
	// beyondSample means that the change hides values from schema inference.
	beyondSample bool
}

func (q equivalence) label() (group, member string) {
	group, member = q.base.label()
	return group + ", " + q.variation.name, member
}

func (q equivalence) tier() tier { return max(q.base.tier(), q.variation.tier) }

func (q equivalence) simpler() []testCase {
	return each(q.base.simplerPaths(), func(p path) testCase { return equivalence{p, q.variation} })
}

func (q equivalence) check(e *env) error {
	a, err := q.base.prepare(e, q.variation.limits, parquet)
	if err != nil {
		return err
	}
	b := a
	// Only Parquet shows the types of both results.
	if a.sink != parquet || !q.variation.apply(&a, &b) {
		return errImpossible
	}
	want, errA := a.result(e)
	got, errB := b.result(e)
	err = eitherFault(errA, errB)
	if err == nil {
		err = e.db.compare(got, want, q.variation.limits != nil && q.variation.limits.untyped)
	}
	if q.variation.beyondSample && a.source.untyped {
		return excuseBeyondSample(err)
	}
	return b.excuse(e, err)
}

// eitherFault combines the errors of two runs that must agree.
func eitherFault(first, second error) error {
	if first != nil && second == nil {
		return fmt.Errorf("only without the change: %w", first)
	}
	return cmp.Or(first, second)
}

func variations() []*variation {
	return slices.Concat([]*variation{split, reversed, afterNulls, secondReader, tinyFiles, asBuiltinSteps}, copies(), each(batchRoutes, along))
}

// writtenAs reads the same texts from another format.
func writtenAs(s *store) *variation {
	return &variation{name: "written as " + s.name, tier: s.tier, limits: s, apply: func(a, b *job) bool {
		b.source = s
		return a.source != s && s.provides(b.column)
	}}
}

func along(r *route) *variation {
	return &variation{name: "via " + r.name, apply: func(a, b *job) bool {
		rows := slices.Clone(a.input.Rows)
		for i := 0; len(rows) < r.rows; i++ {
			rows = append(rows, row{len(rows) + 1, rows[i].V})
		}
		a.input.Rows = rows
		b.input.Rows = rows
		b.route = r
		return r.reads(b.source)
	}}
}

// split computes the column, or the first level of its part, in a step of its own.
var split = &variation{name: "split", apply: func(_, b *job) bool {
	first := "CASE WHEN id > 0 THEN v END"
	second := *b.probe
	if strings.Contains(second.sql, "$part") {
		levels := accessors(b.column.typ, b.column.values[0])
		first = access(levels[:1])
		second.sql = strings.ReplaceAll(second.sql, "$part", access(levels[1:]))
	}
	b.steps = []string{
		sqlBlock("half", "SELECT id, "+first+" AS v FROM t"),
		sqlBlock("q", "WITH t AS (SELECT * FROM half) "+second.query(b.column)),
	}
	return true
}}

var reversed = &variation{name: "reversed", apply: func(_, b *job) bool {
	b.input.Rows = slices.Clone(b.input.Rows)
	slices.Reverse(b.input.Rows)
	return true
}}

// afterNulls moves the values behind rows that reveal little of their type. Inference examines 1,000 nested values.
var afterNulls = &variation{name: "after nulls", beyondSample: true, apply: func(a, b *job) bool {
	var blank *value
	if t := a.input.Type; t.nested() {
		blank = &value{Parts: make([]*value, len(t.Fields))}
	}
	rows := a.input.Rows
	var padding []row
	for i := range 1505 {
		padding = append(padding, row{len(rows) + 1 + i, blank})
	}
	a.input.Rows = slices.Concat(rows, padding)
	b.input.Rows = slices.Concat(padding, rows)
	return true
}}

// secondReader prevents pushdown, early stop and late reading, which never pass a stream that has two readers.
var secondReader = &variation{name: "second reader", apply: func(_, b *job) bool {
	b.steps = append([]string{`@sink("file://all.parquet", from=t)`}, b.steps...)
	return b.column.typ.replace(parquet.substitutes) != nil
}}

// tinyFiles puts two rows in each file, so that their statistics decide which rows are read.
var tinyFiles = &variation{name: "tiny files", apply: func(a, b *job) bool {
	b.source = new(*parquet)
	b.source.write = func(e *env, t table) (string, error) {
		for rows := range slices.Chunk(t.Rows, 2) {
			if err := e.writeParquet(fmt.Sprintf("in%d.parquet", rows[0].ID), table{t.Type, rows}); err != nil {
				return "", err
			}
		}
		return `"file://in*.parquet"`, nil
	}
	return a.source == parquet
}}
