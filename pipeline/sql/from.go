package sql

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// source is a bound item of a FROM clause.
type source struct {
	rel     logical.Relation
	columns []namedColumn
}

// from binds a FROM clause.
func (b *binder) from(items []syntax.Table, at offset, outer *scope, with *withQuery) source {
	if len(items) == 0 {
		return source{rel: b.oneRow(at)}
	}
	all := b.fromItem(items[0], outer, with)
	for _, item := range items[1:] {
		all = b.join(&syntax.Join{Kind: syntax.Inner, Right: item}, all, outer, outer, with)
	}
	return all
}

func must(t *logical.Table, err error) *logical.Table {
	if err != nil {
		panic(bailout{err})
	}
	return t
}

func (b *binder) countRelation(at offset) {
	if b.relations++; b.relations > maxRelations {
		tooManyRelations(at)
	}
}

func (b *binder) newScan(at offset, t *logical.Table) *logical.Scan {
	b.tables = append(b.tables, t)
	s := &logical.Scan{Table: t, At: at}
	for i := range t.Fields {
		f := &t.Fields[i]
		s.Columns = append(s.Columns, &logical.Column{Hint: f.Name, Type: FieldType(f, t.SampledShape), Nullable: f.Nullable, Origin: logical.Origin{Table: t, Field: i}})
	}
	return s
}

func (b *binder) scanQuery(at offset, t *logical.Table) query {
	if v := b.viewOf(t); v != nil {
		return b.view(at, v)
	}
	s := b.newScan(at, t)
	q := query{rel: s}
	for _, c := range s.Columns {
		q.outputs = append(q.outputs, output{name: c.Hint, column: c, hidden: t.HidesOperation && c.Hint == t.Operation})
	}
	return q
}

func (b *binder) fromItem(item syntax.Table, outer *scope, with *withQuery) source {
	at := item.Pos()
	b.countRelation(at)
	switch n := item.(type) {
	case *syntax.NamedTable:
		return b.namedTable(n, with)
	case *syntax.File:
		stem, _, _ := strings.Cut(path.Base(n.URI), ".")
		return named(at, b.scanQuery(at, b.readFile(n.URI, nil, at)), stem, n.Alias)
	case *syntax.DerivedTable:
		return named(at, b.query(n.Query, outer, with), "", n.Alias)
	case *syntax.TableFunction:
		return b.tableFunction(n, outer, with)
	case *syntax.Pivot:
		return named(at, b.pivot(n, outer, with), "", n.Alias)
	case *syntax.Unpivot:
		return named(at, b.unpivot(n, outer, with), "", n.Alias)
	}
	return b.joinOperand(item, outer, outer, with)
}

// joinOperand binds a side of a join. lateral is outer with the columns of all the items before it.
func (b *binder) joinOperand(item syntax.Table, lateral, outer *scope, with *withQuery) source {
	if isLateral(item) {
		return b.fromItem(item, lateral, with)
	}
	j, ok := item.(*syntax.Join)
	if !ok {
		return b.fromItem(item, outer, with)
	}
	at := j.Pos()
	joined := b.join(j, b.joinOperand(j.Left, lateral, outer, with), lateral, outer, with)
	if j.As == "" {
		return joined
	}
	q := query{rel: joined.rel}
	for _, c := range (&scope{columns: joined.columns}).visible("") {
		q.outputs = append(q.outputs, c.output)
	}
	return named(at, q, "", j.Alias)
}

// tableFunction binds a function in FROM.
func (b *binder) tableFunction(f *syntax.TableFunction, outer *scope, with *withQuery) source {
	at := f.Pos()
	call := f.Call
	isSeries := call.Name == "generate_series" || call.Name == "range"
	switch name := call.Name; {
	case isUnnest(f):
		return b.unnestTable(f, outer, with)
	case isSeries && (f.Ordinality || !b.isConstantSeries(call, outer, with)):
		return b.unnestTable(asUnnest(f), outer, with)
	case f.Ordinality:
	case name == "read" || readerFormats[name] != "":
		return named(at, b.read(call), name, f.Alias)
	case isSeries:
		q := b.generateSeries(call, outer)
		if f.As != "" && name != "range" { // In PostgreSQL, the alias of a function also names its only column.
			q.outputs[0].name = f.As
		}
		return named(at, q, name, f.Alias)
	case timeWindowKeys[name] != nil:
		q, table := b.timeWindows(call, with)
		return named(at, q, table, f.Alias)
	}
	refuse(at, "the table functions are read, unnest, generate_series, range, tumble, hop and session", "this table function")
	return source{}
}

func (b *binder) namedTable(n *syntax.NamedTable, with *withQuery) source {
	last := len(n.Path) - 1
	s := named(n.Pos(), b.table(n.Pos(), strings.Join(n.Path, "."), with), n.Path[last], n.Alias)
	b.markObjectColumns(strings.Join(n.Path, "."), s)
	if last > 0 && n.As == "" {
		for i := range s.columns {
			s.columns[i].schema = n.Path[last-1]
		}
	}
	return s
}

// table binds a reference to a WITH query or a table.
func (b *binder) table(at offset, name string, with *withQuery) query {
	var known []string
	for w := with; w != nil; w = w.earlier {
		if strings.EqualFold(w.As, name) {
			return b.withTable(at, w)
		}
		known = append(known, w.As)
	}
	t := must(b.catalog.Table(name, at))
	if t == nil {
		fail(at, suggest(name, "tables", append(known, b.catalog.TableNames()...)), "unknown table %q", name)
	}
	return b.scanQuery(at, t)
}

// readerFormats holds DuckDB's names for read.
var readerFormats = map[string]string{"read_parquet": "parquet", "read_csv": "csv", "read_csv_auto": "csv", "read_json": "json", "read_json_auto": "json"}

// read binds read('uri', key => value, …).
func (b *binder) read(f *syntax.Call) query {
	const hint = "write read('sales.csv', delimiter => ';'), with the keys of @source"
	if len(f.Args) == 0 || !isString(f.Args[0]) {
		fail(f.Pos(), hint, "the first argument of read must be a string literal")
	}
	literal := func(n syntax.Expr) string {
		l, ok := n.(*syntax.Literal)
		if !ok || l.Kind == syntax.Null {
			fail(n.Pos(), hint, "an option of read must be a literal, or an array of literals")
		}
		return l.Text
	}
	var options []Arg
	if format := readerFormats[f.Name]; format != "" && !strings.Contains(literal(f.Args[0]), "."+format) { // The extension may choose a variant.
		options = append(options, Arg{Key: "format", Value: format})
	}
	for _, n := range f.Args[1:] {
		arg, ok := n.(*syntax.NamedArg)
		if !ok {
			fail(n.Pos(), hint, "an option of read needs a name")
		}
		key := strings.ToLower(arg.Name)
		if values, ok := arg.X.(*syntax.List); ok {
			options = append(options, list(key, slicesx.Map(values.Elements, literal)))
		} else {
			options = append(options, Arg{Key: key, Value: literal(arg.X)})
		}
	}
	return b.scanQuery(f.Pos(), b.readFile(literal(f.Args[0]), options, f.Pos()))
}

func (b *binder) readFile(uri string, options []Arg, at offset) *logical.Table {
	if b.server != nil {
		refuse(at, "load the data into a table with a pipeline", "reading a file or another system through the SQL endpoint")
	}
	return must(b.catalog.Read(uri, options, at))
}

func isString(n syntax.Expr) bool {
	_, ok := syntax.LiteralText(n, syntax.String)
	return ok
}

func renamed(at offset, q query, columnNames []string) query {
	if len(columnNames) > len(q.outputs) {
		fail(at, "remove the extra names", "%d column names are given for %d columns", len(columnNames), len(q.outputs))
	}
	q.outputs = slices.Clone(q.outputs)
	for i, name := range columnNames {
		q.outputs[i].name = name
	}
	return q
}

func named(at offset, q query, table string, alias syntax.Alias) source {
	s := source{rel: q.rel}
	for _, o := range renamed(at, q, alias.Columns).outputs {
		s.columns = append(s.columns, namedColumn{table: cmp.Or(alias.As, table), output: o})
	}
	return s
}

// isLateral reports whether an item of FROM can refer to the items before it.
func isLateral(item syntax.Table) bool {
	if t, ok := item.(*syntax.DerivedTable); ok {
		return t.Lateral
	}

	_, isFunction := item.(*syntax.TableFunction)
	return isFunction
}

// join binds the right side and the condition of a join.
func (b *binder) join(j *syntax.Join, left source, lateral, outer *scope, with *withQuery) source {
	at := j.Right.Pos()
	right := b.joinOperand(j.Right, &scope{columns: left.columns, outer: lateral}, outer, with)
	for _, c := range right.columns {
		if c.table != "" && len((&scope{columns: left.columns}).visible(c.table)) > 0 {
			fail(at, "give one of them an alias", "table name %q is used twice", c.table)
		}
	}
	all := source{columns: slices.Concat(left.columns, right.columns)}
	using := mergedColumns(at, j, left, right)
	var conditions []*logical.Expr
	for _, pair := range using {
		conditions = append(conditions, b.comparison(at, "=", logical.ColumnRef(pair[0].column, at), logical.ColumnRef(pair[1].column, at)))
	}
	if j.On != nil {
		e := &exprBinder{binder: b, scope: &scope{columns: all.columns, outer: outer}, with: with, clause: "ON"}
		conditions = logical.Operands(logical.OpAnd, condition("ON", e.bind(j.On)))
	}
	if all.rel = joinInPlace(j, left.rel, right.rel, conditions); all.rel != nil {
		return merge(at, j.Kind, all, using)
	}
	if correlated := logical.SetOf(logical.Outputs(left.rel)).Among(logical.FreeColumns(right.rel)); len(correlated) > 0 {
		if j.Kind == syntax.Right || j.Kind == syntax.Full {
			fail(at, "use an inner or a left join", "a LATERAL subquery cannot refer to the left side of a right or full join")
		}
		var matches []*logical.Expr
		right.rel, matches = decorrelate(at, left.rel, correlated, right.rel)
		conditions = append(conditions, matches...)
	}
	if j.AsOf {
		all.rel = joinAsOf(j, left.rel, right.rel, conditions)
		return merge(at, j.Kind, all, using)
	}
	switch j.Kind {
	case syntax.Semi, syntax.Anti:
		return source{outerJoin(j.Keyword.Pos(), logical.JoinKind(j.Kind), left.rel, right.rel, conditions), left.columns}
	case syntax.Inner:
		all.rel = restrict(logical.NewJoin(at, logical.InnerJoin, left.rel, right.rel), conditions)
	case syntax.Left:
		all.rel = outerJoin(at, logical.LeftJoin, left.rel, right.rel, conditions)
	case syntax.Right:
		all.rel = outerJoin(at, logical.LeftJoin, right.rel, left.rel, conditions)
	default:
		all.rel = outerJoin(at, logical.FullJoin, left.rel, right.rel, conditions)
	}
	return merge(at, j.Kind, all, using)
}

// mergedColumns returns the pairs of columns that USING or NATURAL names.
func mergedColumns(at offset, j *syntax.Join, left, right source) (pairs [][2]namedColumn) {
	sides, using := [2]*scope{{columns: left.columns}, {columns: right.columns}}, slices.Clone(j.Using)
	for _, c := range sides[0].visible("") {
		if !j.Natural || c.hidden {
			continue
		}
		if other := sides[1].find(at, "", c.name); other != nil && !other.hidden {
			using = append(using, c.name)
		}
	}
	for _, name := range using {
		var pair [2]namedColumn
		for i, side := range sides {
			c := side.find(at, "", name)
			if c == nil {
				side.unknownColumn(at, "", name)
			}
			pair[i] = *c
		}
		pairs = slicesx.AppendNew(pairs, pair)
	}
	return pairs
}

// merge replaces each pair of columns with one column, in the place of the left one.
func merge(at offset, kind syntax.JoinKind, s source, pairs [][2]namedColumn) source {
	for _, pair := range pairs {
		merged := namedColumn{output: pair[0].output}
		switch kind {
		case syntax.Right:
			merged.column = pair[1].column
		case syntax.Full:
			var added []*logical.Column
			s.rel, added = logical.Extend(s.rel, coalesce(at, logical.Refs(at, pair[0].column, pair[1].column)...))
			merged.column = added[0]
		default:
		}
		place := slices.Index(s.columns, pair[0])
		s.columns[place].qualifiedOnly, s.columns[slices.Index(s.columns, pair[1])].qualifiedOnly = true, true
		s.columns = slices.Insert(s.columns, place, merged)
	}
	return s
}

func tooManyRelations(at offset) {
	fail(at, "split it into several steps", "the query has too many tables and subqueries, counting each use of a WITH query")
}

// checkSize enforces the limit on the size of a tree, which can grow exponentially when subqueries are replaced.
func checkSize(at offset, r logical.Relation) {
	const nodesPerRelation = 10
	if logical.HasMoreNodes(r, nodesPerRelation*maxRelations) {
		tooManyRelations(at)
	}
}
