package compile

import (
	"cmp"
	"reflect"
	"slices"
	"strings"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/pipeline/sql"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// markExcluding sets the query's graph.Block.Excluding. It examines the syntax, because the steps no longer show an
// exclusion: NOT IN may have become counts and a left join, and EXCEPT a union and an aggregate.
func (x *expansion) markExcluding(steps []sql.Step) {
	q, err := syntax.Parse(x.text)
	if err != nil || x.b.MeasuresRule { // The translation has reported any error.
		return
	}
	e := &exclusions{offsets: map[int]bool{}, tables: map[string]bool{}, uris: map[string]bool{}, visited: map[commonTableUse]bool{}}
	e.visit(q, querySide{})
	for _, step := range steps {
		if e.offsets[step.At] {
			x.b.Excluding = append(x.b.Excluding, x.s.ByName[step.Name])
		}
	}
	for name, block := range mapsx.Sorted(x.blocks) {
		if e.tables[strings.ToLower(name)] {
			x.b.Excluding = append(x.b.Excluding, block)
		}
	}
	for _, b := range x.s.Blocks {
		if b.Query == x.b && e.uris[strings.TrimSuffix(b.URI, "/")] {
			x.b.Excluding = append(x.b.Excluding, b)
		}
	}
}

// exclusions collects what is on the excluding sides of a query.
type exclusions struct {
	offsets      map[int]bool
	tables, uris map[string]bool
	visited      map[commonTableUse]bool
}

type commonTableUse struct {
	table    *syntax.CommonTable
	excludes bool
}

// querySide describes a place in a query.
type querySide struct {
	excludes bool                  // fewer rows here can mean more rows in the result
	negated  bool                  // the condition is inside NOT
	with     []*syntax.CommonTable // those in scope, innermost last
	where    syntax.Expr           // of the innermost SELECT
}

func (s querySide) oppositeIf(opposite bool) querySide {
	s.excludes = s.excludes != opposite
	return s
}

func (e *exclusions) visit(node any, side querySide) {
	switch n := node.(type) {
	case syntax.At:
		e.offsets[n.Pos()] = e.offsets[n.Pos()] || side.excludes
	case *syntax.CommonTable: // It is visited where it is used.
		return
	case *syntax.Query:
		side.negated = false
		if len(n.With) > 0 {
			side.with = slices.Concat(side.with, n.With)
		}
	case *syntax.Select:
		side.where = n.Where
	case *syntax.Unary:
		side.negated = side.negated != (n.Op == "not")
	case *syntax.Is:
		side.negated = side.negated != (n.Test == "false")
	case *syntax.Subquery:
		side = side.oppositeIf(n.Kind == syntax.Exists && side.negated)
	case *syntax.Quantified:
		e.visit(n.At, side)
		e.visit(n.X, side)
		e.visit(n.Of, side.oppositeIf(syntax.ScalarQuery(n.Of) != nil && side.negated != n.All))
		return
	case *syntax.SetOperation:
		e.visit(n.Left, side)
		e.visit(n.Right, side.oppositeIf(n.Op == "except"))
		return
	case *syntax.Join:
		left := side.oppositeIf(n.Kind == syntax.Right && testsForNull(side.where, n.Left))
		right := side.oppositeIf(n.Kind == syntax.Anti || n.Kind == syntax.Left && testsForNull(side.where, n.Right))
		e.visit(n.Left, left)
		e.visit(n.Right, right)
		e.visit(n.On, side.oppositeIf(left.excludes != right.excludes))
		return
	case *syntax.NamedTable:
		e.visitTable(strings.Join(n.Path, "."), side)
	case *syntax.File:
		e.visitFile(n.URI, side)
	case *syntax.TableFunction:
		e.visitTableFunction(n.Call, side)
	}
	e.visitChildren(reflect.Indirect(reflect.ValueOf(node)), side)
}

// visitChildren uses reflection, so that a new kind of node cannot hide a subquery.
func (e *exclusions) visitChildren(v reflect.Value, side querySide) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if field := v.Field(i); field.CanInterface() && !field.IsZero() {
				e.visit(field.Interface(), side)
			}
		}
	case reflect.Slice:
		for i := range v.Len() {
			e.visit(v.Index(i).Interface(), side)
		}
	}
}

func (e *exclusions) visitTable(name string, side querySide) {
	for i, t := range slices.Backward(side.with) {
		if !strings.EqualFold(t.As, name) {
			continue
		}
		if use := (commonTableUse{t, side.excludes}); !e.visited[use] {
			e.visited[use] = true
			e.visit(t.Query, querySide{excludes: side.excludes, with: side.with[:i]})
		}
		return
	}
	if side.excludes {
		e.tables[strings.ToLower(name)] = true
	}
}

func (e *exclusions) visitFile(location string, side querySide) {
	if side.excludes {
		e.uris[strings.TrimSuffix(uriOf(location), "/")] = true
	}
}

// visitTableFunction finds the table in read('uri') and in tumble(table, …).
func (e *exclusions) visitTableFunction(call *syntax.Call, side querySide) {
	if len(call.Args) == 0 {
		return
	}
	switch first := call.Args[0].(type) {
	case *syntax.Literal:
		e.visitFile(first.Text, side)
	case *syntax.Name:
		e.visitTable(first.Path[0].Name, side)
	}
}

// testsForNull reports whether a condition has table.column IS NULL, which makes an outer join an anti join.
func testsForNull(condition syntax.Expr, table syntax.Table) bool {
	switch n := condition.(type) {
	case *syntax.Logical:
		return slices.ContainsFunc(n.Args, func(arg syntax.Expr) bool { return testsForNull(arg, table) })
	case *syntax.Is:
		column, ok := n.X.(*syntax.Name)
		return ok && n.Test == "null" && len(column.Path) > 1 && strings.EqualFold(column.Path[0].Name, qualifierOf(table))
	}
	return false
}

func qualifierOf(table syntax.Table) string {
	switch t := table.(type) {
	case *syntax.NamedTable:
		return cmp.Or(t.As, t.Path[len(t.Path)-1])
	case *syntax.File:
		return cmp.Or(t.As, stem(t.URI))
	case *syntax.DerivedTable:
		return t.As
	case *syntax.TableFunction:
		return t.As
	}
	return ""
}
