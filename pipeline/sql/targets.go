package sql

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// target is an item of the select list.
type target struct {
	name  string
	value *logical.Expr
}

func (e *exprBinder) targets(list []*syntax.Target) (targets []target) {
	for _, t := range list {
		if star, ok := t.Value.(*syntax.Star); ok {
			targets = append(targets, e.star(star)...)
			if len(targets) > maxColumns {
				fail(star.Pos(), "list the columns that you need", "the select list has too many columns; the limit is %d", maxColumns)
			}
			continue
		}
		if e.server != nil {
			targets = append(targets, e.servedTarget(t))
			continue
		}
		value := e.bind(t.Value)
		name := cmp.Or(t.Alias, e.defaultName(t.Value), "column_"+strconv.Itoa(len(targets)+1))
		targets = append(targets, target{name, value})
	}
	return targets
}

// star expands * with its clauses.
func (e *exprBinder) star(n *syntax.Star) []target {
	all := e.starColumns(n)
	targets := slices.Clone(all)
	for _, r := range n.Replace {
		ref := &syntax.Name{At: r.At, Path: []syntax.Ident{{Name: r.Alias, Spelling: r.Alias}}}
		for _, i := range e.placesOf(ref, all) {
			targets[i].value = e.bind(r.Value)
		}
	}
	for _, r := range n.Rename {
		for _, i := range e.placesOf(r.Value.(*syntax.Name), all) {
			targets[i].name = r.Alias
		}
	}
	for _, ref := range n.Exclude {
		for _, i := range e.placesOf(ref, all) {
			targets[i].value = nil
		}
	}
	return slices.DeleteFunc(targets, func(t target) bool { return t.value == nil })
}

// placesOf returns the indexes of the columns of * that a name refers to.
func (e *exprBinder) placesOf(ref *syntax.Name, all []target) (places []int) {
	name := ref.Path[len(ref.Path)-1].Spelling
	nameOf := func(t target) string { return t.name }
	found := matching(all, name, nameOf)
	for i, t := range all {
		if slices.Contains(found, t) && (len(ref.Path) == 1 || t.value.Equal(e.column(ref))) {
			places = append(places, i)
		}
	}
	if places == nil {
		fail(ref.Pos(), suggest(name, "columns", slicesx.Map(all, nameOf)), "* has no column %q", name)
	}
	return places
}

func (e *exprBinder) starColumns(n *syntax.Star) (targets []target) {
	at := n.Pos()
	table, isName := simpleName(n.Of)
	if n.Of != nil && !isName {
		return e.members(n.Of)
	}
	columns := e.scope.visible(table.Name)
	switch {
	case len(columns) > 0:
	case n.Of == nil:
		fail(at, "add FROM", "SELECT * has no table")
	case e.scope.find(at, "", table.Spelling) == nil:
		(&scope{columns: e.scope.columns}).unknownColumn(at, table.Name, "*")
	default:
		return e.members(n.Of)
	}
	for _, c := range columns {
		if !c.hidden {
			targets = append(targets, target{c.name, logical.ColumnRef(c.column, at)})
		}
	}
	return targets
}

// members expands .* for a struct.
func (e *exprBinder) members(of syntax.Expr) (targets []target) {
	whole := e.bind(of)
	for _, name := range memberNames(whole.Type) {
		targets = append(targets, target{name, settle(e.checkedPart(member(of.Pos(), whole, name)))})
	}
	if targets == nil {
		fail(of.Pos(), "use a table or a struct", "a value of type %s has no known members", typeName(whole.Type))
	}
	// A query that groups by the members has listed those that it wants.
	isPath := func(n syntax.Expr) bool {
		ref, ok := n.(*syntax.Name)
		return ok && len(ref.Path) > 1
	}
	isGuessed := logical.IsSampled(whole.Type) || e.reliesOn(logical.GuessedParts, whole)
	if isGuessed && !slices.ContainsFunc(e.stmt.GroupBy, isPath) {
		targets[0].value = settle(rejectOtherMembers(whole, targets[0].value))
	}
	return targets
}

// unnamedCalls lists the functions that do not give their name to a column.
var unnamedCalls = []string{"coalesce", "greatest", "grouping", "least", "nullif"}

// defaultName returns the name of a result without an alias, or "".
func (e *exprBinder) defaultName(node syntax.Expr) string {
	switch n := node.(type) {
	case *syntax.Name:
		table, path := e.scope.cutTable(n)
		if c := e.scope.find(n.Pos(), table, path[0].Spelling); c != nil && len(path) == 1 {
			return c.name // in its original case
		}
		return path[len(path)-1].Name
	case *syntax.Call:
		if !slices.Contains(unnamedCalls, n.Name) {
			return n.Name
		}
	case *syntax.Member:
		return n.Name.Name
	case *syntax.Index, *syntax.Slice:
		return e.defaultName(outermostValue(n))
	case *syntax.Cast:
		return e.defaultName(n.X)
	}
	return ""
}

// outermostValue returns the value from which a chain of subscripts and members selects.
func outermostValue(node syntax.Expr) syntax.Expr {
	switch n := node.(type) {
	case *syntax.Member:
		if !n.InBrackets {
			return outermostValue(n.X)
		}
	case *syntax.Index:
		return outermostValue(n.X)
	case *syntax.Slice:
		return outermostValue(n.X)
	}
	return node
}

func valuesOfTargets(targets []target) []*logical.Expr {
	return slicesx.Map(targets, func(t target) *logical.Expr { return t.value })
}
