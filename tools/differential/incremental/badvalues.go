package incremental

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// badValue is an assignment that stops the pipeline, and the condition that finds the rows with that value.
type badValue struct{ column, assignment, condition string }

// The sinks of a trial with bad values have smallint columns.
var refusedBySinks = []badValue{
	{"b", "b = 100000", "b = 100000"},
	{"id", "id = id + 100000, b = 0", "abs(id) > 50000"},
}

// checkedColumns is a step that computes with d, so that the source rejects NaN, and that itself rejects a = 777.
const checkedColumns = `"derive", d="d ?? 0", a="(a ?? 0) + 0 % ((a ?? 0) - 777)"`

var rejectedBeforeSinks = []badValue{
	{"d", "d = 'NaN'", "d = 'NaN'"},
	{"a", "a = 777", "a = 777"},
}

// newTrialWithBadValues returns a trial that copies its tables. Its history stores values that the source, a step or a
// sink rejects, and removes them a few transactions later.
func newTrialWithBadValues(seed uint64) trial {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 1)), rows: 12}
	t := trial{setup: createClock()}
	values := map[*table][]badValue{}
	for len(g.tables) < 2 {
		statements := g.createTable()
		last := g.tables[len(g.tables)-1]
		if last.keyless {
			g.tables = g.tables[:len(g.tables)-1]
			continue
		}
		t.setup = append(t.setup, statements...)
		queries, bad := g.copies(last)
		t.queries, values[last] = append(t.queries, queries...), bad
	}
	t.history = g.history()
	for round := range slices.Chunk(t.history[6:], 6) {
		in := pick(g, g.tables...)
		g.addBadValue(round, in, pick(g, values[in]...))
	}
	return t
}

// copies returns the queries that read a table, and the values that stop them.
func (g *generator) copies(t *table) (queries []query, bad []badValue) {
	columns, source := append(columnNames(), "id"), &relation{name: t.name}
	through := func(in *relation, step, sql string) *relation {
		return &relation{name: g.name("r"), step: step, sql: sql, inputs: []*relation{in}, separate: true}
	}
	add := func(root *relation, isCopy bool) {
		queries = append(queries, query{name: g.name("q"), root: root, columns: columns, key: []string{"id"}, unique: "UNIQUE", isCopy: isCopy, isNarrow: true})
	}
	root, bad := source, refusedBySinks
	if !g.oneIn(3) {
		root = through(root, checkedColumns, "SELECT id, coalesce(a, 0) AS a, b, coalesce(d, 0) AS d, f, s, t FROM $1")
		bad = slices.Concat(rejectedBeforeSinks, rejectedBeforeSinks, bad)
	}
	if g.oneIn(3) {
		root = through(root, `"filter", where="(b ?? 0) != 1"`, "SELECT * FROM $1 WHERE coalesce(b, 0) <> 1")
	}
	if root == source {
		root = through(root, `"select", fields=[id, `+allColumns+", op]", "SELECT * FROM $1")
	}
	add(root, true)
	if g.oneIn(4) {
		add(through(source, "", "SELECT id, "+allColumns+" FROM $1"), false)
	}
	return queries, bad
}

// addBadValue makes one transaction of a round store a bad value, and a later one remove it.
func (g *generator) addBadValue(round []transaction, t *table, v badValue) {
	first := g.IntN(len(round) - 1)
	last := first + 1 + g.IntN(len(round)-first-1)
	store := fmt.Sprintf("%s; UPDATE %s SET %s WHERE id <= 3", g.insert(t, 1, 3), t.name, v.assignment)
	round[first].statements = append(round[first].statements, store)
	if !g.oneIn(3) {
		round[first].then = awaitFailure
	}
	remove := fmt.Sprintf("DELETE FROM %s WHERE %s", t.name, v.condition)
	if v.column != "id" && !g.oneIn(3) {
		remove = fmt.Sprintf("UPDATE %s SET %s = 2 WHERE %s AND id %% 2 = 1; %s", t.name, v.column, v.condition, remove)
	}
	round[last].statements = append(round[last].statements, remove)
	for i := first; i < last; i++ {
		round[i].hasBadValues = true
	}
}
