package matrix

import (
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/tools/differential/values"
)

// call is an expression whose arguments have types, but no values.
type call struct {
	op       *operation // the outermost one
	types    []string   // the names of the domains of op's arguments
	template values.Value
	shape    shape
	args     []argument // one for each placeholder, including those of nested calls
	// A nested call consists of these two.
	outer, inner *call
}

type argument struct {
	*domain
	isColumn bool
}

// input is a case: rows that have a value for each argument. If a call has columns, each of its constants has the same
// value in all cases.
type input [][]values.Value

// dialect selects the SQL for one database.
type dialect func(values.Value) string

func inDuckDB(v values.Value) string   { return portable.Replace(v.DuckDB) }
func inPostgres(v values.Value) string { return v.Postgres }

func columnName(arg int) string { return fmt.Sprint("x", arg) }

// readsTable reports whether the cases are rows of a table. Otherwise they are the items of a select list.
func (c *call) readsTable() bool {
	return c.shape != scalar || slices.ContainsFunc(c.args, func(a argument) bool { return a.isColumn })
}

// existsIn reports whether the dialect has all types of the call.
func (c *call) existsIn(d dialect) bool {
	return d(c.template) != "" && !slices.ContainsFunc(c.args, func(a argument) bool { return d(a.Values[0]) == "" })
}

func fill(template string, args []string) string {
	var pairs []string
	for i, arg := range args {
		pairs = append(pairs, placeholder(i), arg)
	}
	return strings.NewReplacer(pairs...).Replace(template)
}

func (c *call) expression(d dialect, in input) string {
	args := make([]string, len(c.args))
	for i, a := range c.args {
		args[i] = columnName(i)
		if !a.isColumn {
			args[i] = d(in[0][i])
		}
	}
	return fill(d(c.template), args)
}

// table returns an item for FROM that has the rows of the cases.
func (c *call) table(d dialect, cases []input) string {
	columns := func(text func(arg int) string) string {
		var list strings.Builder
		for i, a := range c.args {
			if a.isColumn {
				list.WriteString(", " + text(i))
			}
		}
		return list.String()
	}
	var rows []string
	for id, in := range cases {
		for n, row := range in {
			rows = append(rows, fmt.Sprintf("(%d, %d%s)", id, n, columns(func(i int) string { return d(row[i]) })))
		}
	}
	return fmt.Sprintf("(VALUES %s) t(id, n%s)", strings.Join(rows, ", "), columns(columnName))
}

// query returns a query whose cells, read column by column, are the results of the cases.
func (c *call) query(d dialect, cases []input) string {
	return c.queryFrom(c.table(d, cases), d, cases)
}

func (c *call) queryFrom(table string, d dialect, cases []input) string {
	if !c.readsTable() {
		var items []string
		for i, in := range cases {
			items = append(items, fmt.Sprintf("%s AS r%d", c.expression(d, in), i))
		}
		return "SELECT " + strings.Join(items, ", ")
	}
	query := "SELECT " + c.expression(d, cases[0]) + " AS r0 FROM " + table
	if c.shape == aggregate {
		return query + " GROUP BY id ORDER BY id"
	}
	return query + " ORDER BY id, n"
}

// around returns the call with inner as its first argument. The arguments of inner come first in the result.
func (c *call) around(inner *call) *call {
	template := func(d dialect) string {
		if d(inner.template) == "" {
			return ""
		}
		args := []string{"(" + d(inner.template) + ")"}
		for i := range c.args[1:] {
			args = append(args, placeholder(len(inner.args)+i))
		}
		return fill(d(c.template), args)
	}
	nested := *c
	nested.outer = c
	nested.inner = inner
	nested.template = values.Value{DuckDB: template(inDuckDB), Postgres: template(inPostgres)}
	nested.args = slices.Concat(inner.args, c.args[1:])
	return &nested
}
