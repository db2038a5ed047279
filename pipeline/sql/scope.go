package sql

import (
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/spell"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// binder holds what the whole query shares.
type binder struct {
	logical.Settings
	statement *syntax.Query
	aliases   map[aliasUse]*logical.Expr
	catalog   Catalog
	server    Server // nil unless a client of the SQL endpoint has sent the query
	// arguments holds those of the server's function whose body is being bound.
	arguments []func() *logical.Expr
	text      string
	relations int
	tables    []*logical.Table // that have been scanned so far

	withUses map[*syntax.CommonTable]*withUse
	repeated map[*syntax.CommonTable]bool // the WITH queries that are computed once for several uses
}

// query is a bound query or subquery.
type query struct {
	rel     logical.Relation
	outputs []output
	order   []logical.SortKey // of its ORDER BY
}

// output is a column of a query's result. Several outputs may have the same name or the same column.
type output struct {
	name   string
	column *logical.Column
	hidden bool // from * and NATURAL JOIN, like a system column of PostgreSQL
}

// namedColumn is a column that a FROM clause provides.
type namedColumn struct {
	table  string // "" for the merged column of USING
	schema string // the name before that of a table without an alias, or ""
	output
	// qualifiedOnly is true for the columns that USING has merged.
	qualifiedOnly bool
	objectType    string // see Server.ObjectType
}

// scope holds the columns that an expression can refer to.
type scope struct {
	columns  []namedColumn
	outer    *scope // the scope of the enclosing query, or nil
	isLambda bool   // the columns are the parameters of a lambda
	// grouping collects the aggregates of these columns that a subquery calls. It is nil where they are not allowed.
	grouping *grouping
}

// withQuery is a common table expression, and a link to those that were defined before it.
type withQuery struct {
	*syntax.CommonTable
	scope   *scope
	earlier *withQuery
	isSelf  bool            // the entry stands for a recursive query inside that query
	union   *recursiveUnion // set in such an entry where the query may refer to itself
}

// matching returns the items whose name equals name. If there are none, it ignores case.
func matching[T any](items []T, name string, nameOf func(T) string) []T {
	found := slicesx.Filter(items, func(item T) bool { return strings.EqualFold(nameOf(item), name) })
	if exact := slicesx.Without(found, func(item T) bool { return nameOf(item) != name }); len(exact) > 0 {
		return exact
	}
	return found
}

// visible returns the columns of a table, or all columns that need no table name if table is empty.
func (s *scope) visible(table string) (columns []namedColumn) {
	for _, c := range s.columns {
		if c.isIn(table) {
			columns = append(columns, c)
		}
	}
	return columns
}

func (c *namedColumn) isIn(table string) bool {
	if table == "" {
		return !c.qualifiedOnly
	}
	return strings.EqualFold(c.table, table)
}

// find returns the column with a name, or nil. It searches the enclosing queries too.
func (s *scope) find(at offset, table, name string) *namedColumn {
	for ; s != nil; s = s.outer {
		var found []namedColumn
		for _, c := range s.columns {
			if c.isIn(table) && strings.EqualFold(c.name, name) {
				found = append(found, c)
			}
		}
		if len(found) > 1 && !slices.ContainsFunc(found, func(c namedColumn) bool { return c.table != found[0].table }) {
			found = matching(found, name, func(c namedColumn) string { return c.name }) // a table with both id and ID
		}
		switch {
		case len(found) > 1:
			fail(at, "put the table's name or alias before it", "column %q is ambiguous", name)
		case len(found) == 1:
			return &found[0]
		case table != "" && len(s.visible(table)) > 0:
			return nil
		}
	}
	return nil
}

func (s *scope) unknownColumn(at offset, table, name string) {
	var tables, columns []string
	for outer := s; outer != nil; outer = outer.outer {
		for _, c := range outer.columns {
			if c.table != "" && !slices.Contains(tables, c.table) {
				tables = append(tables, c.table)
			}
		}
		for _, c := range outer.visible(table) {
			columns = append(columns, c.name)
		}
	}
	if table != "" && len(tables) == 0 {
		fail(at, "add FROM; a subquery in FROM needs LATERAL to read the tables before it", "unknown table %q", table)
	}
	if table != "" && len(columns) == 0 {
		fail(at, suggest(table, "tables", tables), "unknown table %q", table)
	}
	fail(at, suggest(name, "columns", columns), "unknown column %q", name)
}

// suggest returns the hint for an unknown name.
func suggest(name, what string, known []string) string {
	const maxListed = 20
	switch nearest := spell.Nearest(name, known); {
	case nearest != "":
		return fmt.Sprintf("did you mean %q?", nearest)
	case len(known) == 0:
		return "there are no " + what + " here"
	case len(known) > maxListed:
		return "the first " + what + " are " + strings.Join(known[:maxListed], ", ")
	}
	return "the " + what + " are " + strings.Join(known, ", ")
}

// cutTable splits a name into its table, which may be empty, and the column with its members.
func (s *scope) cutTable(ref *syntax.Name) (table string, rest []syntax.Ident) {
	path := ref.Path
	for l := s; l != nil && l.isLambda; l = l.outer { // A parameter hides a table.
		if (&scope{columns: l.columns}).find(ref.Pos(), "", path[0].Spelling) != nil {
			return "", path
		}
	}
	if len(path) > 2 && s.hasTable(path[0].Name, path[1].Name) && s.find(ref.Pos(), path[1].Name, path[2].Spelling) != nil {
		return path[1].Name, path[2:]
	}
	if len(path) > 1 && (s.find(ref.Pos(), path[0].Name, path[1].Spelling) != nil || s.find(ref.Pos(), "", path[0].Spelling) == nil) {
		return path[0].Name, path[1:]
	}
	return "", path
}

// hasTable reports whether the nearest table with a name is in a schema.
func (s *scope) hasTable(schema, table string) bool {
	for ; s != nil; s = s.outer {
		if columns := s.visible(table); len(columns) > 0 {
			return strings.EqualFold(columns[0].schema, schema)
		}
	}
	return false
}

// isReadBy reports whether some values use a column of this scope.
func (s *scope) isReadBy(values []*logical.Expr) bool {
	return logical.SetOf(slicesx.Map(s.columns, func(c namedColumn) *logical.Column { return c.column })).Touches(values...)
}

// simpleName returns the name that n consists of, unless it has a dot.
func simpleName(n syntax.Expr) (syntax.Ident, bool) {
	ref, ok := n.(*syntax.Name)
	if !ok || len(ref.Path) > 1 {
		return syntax.Ident{}, false
	}
	return ref.Path[0], true
}

// wholeRow returns the columns of a table as a struct, or nil if there is no such table.
func (s *scope) wholeRow(at offset, table string) *logical.Expr {
	for ; s != nil; s = s.outer {
		if columns := slices.DeleteFunc(s.visible(table), func(c namedColumn) bool { return c.hidden }); len(columns) > 0 {
			return structOfTargets(at, slicesx.Map(columns, func(c namedColumn) target { return target{c.name, logical.ColumnRef(c.column, at)} }))
		}
	}
	return nil
}

// nameOf returns the name by which the query knows a column.
func (s *scope) nameOf(column *logical.Column) string {
	for _, c := range s.columns {
		if c.column == column {
			return c.name
		}
	}
	return column.Hint
}
