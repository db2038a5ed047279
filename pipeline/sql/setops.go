package sql

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// valuesOf returns the results of a query as expressions. A literal stays one, because it has no type yet.
func valuesOf(at offset, q query) []*scalar {
	values := make([]*scalar, len(q.outputs))
	for i, o := range q.outputs {
		values[i] = columnRef(o.column, at)
		if d, ok := q.rel.(*derive); ok {
			if k := slices.Index(d.columns, o.column); k >= 0 && d.values[k].op == opText {
				values[i] = d.values[k]
			}
		}
	}
	return values
}

// unionOf returns the union of some rows, whose columns it converts to common types.
func unionOf(at offset, what string, inputs []relation, rows [][]*scalar) *union {
	u := &union{at: at}
	for _, row := range rows {
		if len(row) != len(rows[0]) {
			fail(row[0].at, "give them the same columns", "the parts of %s have %d and %d columns", what, len(rows[0]), len(row))
		}
	}
	for k := range rows[0] {
		var values []*scalar
		for _, row := range rows {
			values = append(values, row[k])
		}
		values, typ := unify(at, what, values...)
		for i, v := range values {
			rows[i][k] = v
		}
		u.columns = append(u.columns, &column{hint: "value", typ: typ, nullable: slices.ContainsFunc(values, (*scalar).nullable)})
	}
	for i, row := range rows {
		in, sources := compute(inputs[i], row...)
		u.inputs, u.sources = append(u.inputs, in), append(u.sources, sources)
	}
	return u
}

func (b *binder) values(s *syntax.Values, outer *scope, with *withQuery) query {
	var rows [][]*scalar
	e := &exprBinder{binder: b, scope: &scope{outer: outer}, with: with, clause: "VALUES"}
	for _, row := range s.Rows {
		rows = append(rows, e.bindAll(row))
	}
	inputs, rows := b.packRows(s.Pos(), rows)
	u := unionOf(s.Pos(), "VALUES", inputs, rows)
	q := query{rel: u}
	for i, c := range u.columns {
		q.outputs = append(q.outputs, output{name: "col" + strconv.Itoa(i), column: c})
	}
	return q
}

func (b *binder) setOperation(s *syntax.SetOperation, outer *scope, with *withQuery) query {
	at := s.Right.Pos()
	left, right := b.query(s.Left, outer, with), b.query(s.Right, outer, with)
	if s.ByName {
		left, right = alignByName(at, left, right)
	}
	what := strings.ToUpper(s.Op)
	rows := [][]*scalar{valuesOf(s.Pos(), left), valuesOf(at, right)}
	if len(rows[0]) != len(rows[1]) {
		fail(at, "give them the same columns", "the parts of %s have %d and %d columns", what, len(rows[0]), len(rows[1]))
	}
	if s.Op != "union" { // Each row records which side it comes from.
		rows[0], rows[1] = append(rows[0], intLiteral(0, at)), append(rows[1], intLiteral(1, at))
	}
	u := unionOf(at, what, []relation{left.rel, right.rel}, rows)
	keys := u.columns[:len(left.outputs)]
	q := query{rel: u}
	for i, o := range left.outputs {
		keys[i].hint, q.outputs = o.name, append(q.outputs, output{name: o.name, column: keys[i]})
	}
	if s.Op == "union" {
		if !s.All {
			q.rel = &aggregate{in: u, keys: groupable(at, keys), at: at}
		}
		return q
	}
	// With ALL, the nth copy of a row on one side is matched with the nth copy on the other side.
	groupable(at, keys)
	if s.All {
		var number *scalar
		q.rel, number = numberRows(at, u, u.columns, nil)
		keys = append(slices.Clip(keys), number.column)
	}
	side := refs(at, u.columns[len(left.outputs)])
	lowest, highest := result{&column{hint: "side", typ: types.Int64}, "min", side}, result{&column{hint: "side", typ: types.Int64}, "max", side}
	inRight := intLiteral(0, at)
	if s.Op == "intersect" {
		inRight = intLiteral(1, at)
	}
	q.rel = where(&aggregate{q.rel, keys, []result{lowest, highest}, at},
		compare(at, "=", columnRef(lowest.column, at), intLiteral(0, at)), compare(at, "=", columnRef(highest.column, at), inRight))
	return q
}

// alignByName gives two queries the same columns. Those that one lacks are null there.
func alignByName(at offset, left, right query) (_, _ query) {
	var names []string
	for _, o := range slices.Concat(left.outputs, right.outputs) {
		if !slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, o.name) }) {
			names = append(names, o.name)
		}
	}
	return withColumns(at, left, names), withColumns(at, right, names)
}

func withColumns(at offset, q query, names []string) query {
	own := map[string]*scalar{}
	for i, value := range valuesOf(at, q) {
		name := strings.ToLower(q.outputs[i].name)
		if own[name] != nil {
			fail(at, "rename one of them", "a part of UNION BY NAME has two columns named %q", name)
		}
		own[name] = value
	}
	targets := mapAll(names, func(name string) target {
		return target{name, cmp.Or(own[strings.ToLower(name)], null(types.Null, at))}
	})
	rel, columns := materialize(q.rel, valuesOfTargets(targets)...)
	return resultOf(rel, targets, columns)
}
