package sql

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// valuesOf returns the results of a query as expressions. A literal stays one, because it has no type yet.
func valuesOf(at offset, q query) []*logical.Expr {
	values := make([]*logical.Expr, len(q.outputs))
	for i, o := range q.outputs {
		values[i] = logical.ColumnRef(o.column, at)
		if d, ok := q.rel.(*logical.Derive); ok {
			if k := slices.Index(d.Columns, o.column); k >= 0 && d.Values[k].Op == logical.OpText {
				values[i] = d.Values[k]
			}
		}
	}
	return values
}

// unionOf returns the union of some rows, whose columns it converts to common types.
func unionOf(at offset, what string, inputs []logical.Relation, rows [][]*logical.Expr) *logical.Union {
	u := &logical.Union{At: at}
	for _, row := range rows {
		if len(row) != len(rows[0]) {
			fail(row[0].At, "give them the same columns", "the parts of %s have %d and %d columns", what, len(rows[0]), len(row))
		}
	}
	for k := range rows[0] {
		var values []*logical.Expr
		for _, row := range rows {
			values = append(values, row[k])
		}
		values, typ := unify(at, what, values...)
		for i, v := range values {
			rows[i][k] = v
		}
		u.Columns = append(u.Columns, &logical.Column{Hint: "value", Type: typ, Nullable: slices.ContainsFunc(values, (*logical.Expr).Nullable)})
	}
	for i, row := range rows {
		in, sources := compute(inputs[i], row...)
		u.Inputs, u.Sources = append(u.Inputs, in), append(u.Sources, sources)
	}
	return u
}

func (b *binder) values(s *syntax.Values, outer *scope, with *withQuery) query {
	var rows [][]*logical.Expr
	e := &exprBinder{binder: b, scope: &scope{outer: outer}, with: with, clause: "VALUES"}
	for _, row := range s.Rows {
		rows = append(rows, e.bindAll(row))
	}
	inputs, rows := b.packRows(s.Pos(), rows)
	for i, row := range rows {
		rows[i] = b.asPostgresColumns(row, row)
	}
	u := unionOf(s.Pos(), "VALUES", inputs, rows)
	q := query{rel: u}
	for i, c := range u.Columns {
		q.outputs = append(q.outputs, output{name: "col" + strconv.Itoa(i), column: c})
	}
	return q
}

func (b *binder) setOperation(s *syntax.SetOperation, outer *scope, with *withQuery) query {
	at := s.Right.Pos()
	left := b.query(s.Left, outer, with)
	right, recursion := b.rightOfSetOperation(s, left, outer, with)
	if s.ByName {
		b.requireNames(s.Left)
		b.requireNames(s.Right)
		left, right = alignByName(at, left, right)
	}
	what := strings.ToUpper(s.Op)
	rows := [][]*logical.Expr{valuesOf(s.Pos(), left), valuesOf(at, right)}
	if len(rows[0]) != len(rows[1]) {
		fail(at, "give them the same columns", "the parts of %s have %d and %d columns", what, len(rows[0]), len(rows[1]))
	}
	if recursion != nil {
		return b.withPostgresWidths(at, recursion.result(at, right), left)
	}
	if s.Op != "union" { // Each row records which side it comes from.
		rows[0], rows[1] = append(rows[0], logical.IntLiteral(0, at)), append(rows[1], logical.IntLiteral(1, at))
	}
	u := unionOf(at, what, []logical.Relation{left.rel, right.rel}, rows)
	keys := u.Columns[:len(left.outputs)]
	q := query{rel: u}
	for i, o := range left.outputs {
		keys[i].Hint, q.outputs = o.name, append(q.outputs, output{name: o.name, column: keys[i]})
	}
	if s.Op == "union" {
		if !s.All {
			q.rel = &logical.Aggregate{In: u, Keys: groupable(at, keys), At: at}
		}
		return q
	}
	// With ALL, the nth copy of a row on one side is matched with the nth copy on the other side.
	groupable(at, keys)
	if s.All {
		var number *logical.Expr
		q.rel, number = numberRows(at, u, u.Columns, nil)
		keys = append(slices.Clip(keys), number.Column)
	}
	side := logical.Refs(at, u.Columns[len(left.outputs)])
	lowest, highest := logical.Result{Column: &logical.Column{Hint: "side", Type: types.Int64}, Function: "min", Args: side}, logical.Result{Column: &logical.Column{Hint: "side", Type: types.Int64}, Function: "max", Args: side}
	inRight := logical.IntLiteral(0, at)
	if s.Op == "intersect" {
		inRight = logical.IntLiteral(1, at)
	}
	q.rel = logical.Where(&logical.Aggregate{In: q.rel, Keys: keys, Calls: []logical.Result{lowest, highest}, At: at},
		compare(at, "=", logical.ColumnRef(lowest.Column, at), logical.IntLiteral(0, at)), compare(at, "=", logical.ColumnRef(highest.Column, at), inRight))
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
	own := map[string]*logical.Expr{}
	for i, value := range valuesOf(at, q) {
		name := strings.ToLower(q.outputs[i].name)
		if own[name] != nil {
			fail(at, "rename one of them", "a part of UNION BY NAME has two columns named %q", name)
		}
		own[name] = value
	}
	targets := slicesx.Map(names, func(name string) target {
		return target{name, cmp.Or(own[strings.ToLower(name)], null(types.Null, at))}
	})
	rel, columns := logical.Materialize(q.rel, valuesOfTargets(targets)...)
	return resultOf(rel, targets, columns)
}

// requireNames refuses the columns that BY NAME would match by their numbers.
func (b *binder) requireNames(q *syntax.Query) {
	s, ok := q.Body.(*syntax.Select)
	if !ok {
		return
	}
	e := &exprBinder{binder: b, scope: &scope{}}
	for _, t := range s.Targets {
		if _, isStar := t.Value.(*syntax.Star); !isStar && t.Alias == "" && e.defaultName(t.Value) == "" {
			fail(t.Pos(), "add AS and a name", "each column of UNION BY NAME needs a name")
		}
	}
}
