package sql

import (
	"cmp"
	"slices"
	"strings"

	pg "github.com/sqlc-dev/oliphant"
)

// source is a bound item of a FROM clause.
type source struct {
	rel     relation
	columns []namedColumn
}

// from binds a FROM clause.
func (b *binder) from(items []*pg.Node, at offset, outer *scope, with *withQuery) source {
	if len(items) == 0 {
		return source{rel: b.oneRow(at)}
	}
	all := b.fromItem(items[0], outer, with)
	for _, item := range items[1:] {
		all = b.join(&pg.JoinExpr{Jointype: pg.JoinType_JOIN_INNER, Rarg: item}, all, outer, with)
	}
	return all
}

func must(t *Table, err error) *Table {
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

func newScan(at offset, t *Table) *scan {
	s := &scan{table: t, at: at}
	for i := range t.Fields {
		f := &t.Fields[i]
		s.columns = append(s.columns, &column{hint: f.Name, typ: t.typeOf(f), nullable: f.Nullable, origin: origin{t, i}})
	}
	return s
}

func scanQuery(at offset, t *Table) query {
	s := newScan(at, t)
	q := query{rel: s}
	for _, c := range s.columns {
		q.outputs = append(q.outputs, output{name: c.hint, column: c, hidden: t.HidesOperation && c.hint == t.Operation})
	}
	return q
}

func (b *binder) fromItem(n *pg.Node, outer *scope, with *withQuery) source {
	at := positionOf(n)
	b.countRelation(at)
	switch n := n.Node.(type) {
	case *pg.Node_RangeVar:
		return named(at, b.table(n.RangeVar, with), n.RangeVar.Relname, n.RangeVar.Alias)
	case *pg.Node_RangeSubselect:
		sub := n.RangeSubselect.Subquery.GetSelectStmt()
		return named(startOf(sub), b.query(sub, outer, with), "", n.RangeSubselect.Alias)
	case *pg.Node_RangeFunction:
		if unnestOf(n.RangeFunction) != nil {
			return b.unnestTable(n.RangeFunction, outer, with)
		}
		return b.tableFunction(n.RangeFunction, outer, with)
	case *pg.Node_JoinExpr:
		joined := b.join(n.JoinExpr, b.fromItem(n.JoinExpr.Larg, outer, with), outer, with)
		if n.JoinExpr.Alias == nil {
			return joined
		}
		q := query{rel: joined.rel}
		for _, c := range (&scope{columns: joined.columns}).visible("") {
			q.outputs = append(q.outputs, c.output)
		}
		return named(at, q, "", n.JoinExpr.Alias)
	}
	refuse(at, seeManual, "this kind of table")
	return source{}
}

// tableFunction binds a function in FROM.
func (b *binder) tableFunction(f *pg.RangeFunction, outer *scope, with *withQuery) source {
	node := f.Functions[0].GetList().Items[0]
	at, call := positionOf(node), node.GetFuncCall()
	switch name := builtinName(call.GetFuncname()); {
	case f.Ordinality || f.IsRowsfrom || len(f.Coldeflist) > 0:
	case name == "read":
		return named(at, b.read(call), name, f.Alias)
	case name == "generate_series" || name == "range":
		q := b.generateSeries(call, outer)
		if f.Alias != nil && name != "range" { // In PostgreSQL, the alias of a function also names its only column.
			q.outputs[0].name = f.Alias.Aliasname
		}
		return named(at, q, name, f.Alias)
	case timeWindowKeys[name] != nil:
		q, table := b.timeWindows(call, with)
		return named(at, q, table, f.Alias)
	}
	refuse(at, "the table functions are read, unnest, generate_series, range, tumble, hop and session", "this table function")
	return source{}
}

// table binds a reference to a WITH query or a table.
func (b *binder) table(v *pg.RangeVar, with *withQuery) query {
	name := strings.Join(slices.DeleteFunc([]string{v.Catalogname, v.Schemaname, v.Relname}, func(part string) bool { return part == "" }), ".")
	var known []string
	for w := with; w != nil; w = w.earlier {
		if known = append(known, w.Ctename); strings.EqualFold(w.Ctename, name) {
			return b.withTable(w)
		}
	}
	t := must(b.catalog.Table(name, int(v.Location)))
	if t == nil {
		fail(v.Location, suggest(name, "tables", append(known, b.catalog.TableNames()...)), "unknown table %q", name)
	}
	return scanQuery(v.Location, t)
}

// read binds read('uri', key => value, …).
func (b *binder) read(f *pg.FuncCall) query {
	const hint = "write read('sales.csv', delimiter => ';'), with the keys of @source"
	if len(f.Args) == 0 || f.Args[0].GetAConst().GetSval() == nil {
		fail(f.Location, hint, "the first argument of read must be a string literal")
	}
	literal := func(n *pg.Node) string {
		if n.GetAConst() == nil || n.GetAConst().Isnull {
			fail(positionOf(n), hint, "an option of read must be a literal, or an array of literals")
		}
		s := literalOf(n.GetAConst())
		if s.op == opText {
			return s.literal
		}
		return cmp.Or(s.literal, s.template)
	}
	var options []Arg
	for _, n := range f.Args[1:] {
		arg := n.GetNamedArgExpr()
		if arg == nil {
			fail(positionOf(n), hint, "an option of read needs a name")
		}
		option := Arg{Key: arg.Name, IsList: arg.Arg.GetAArrayExpr() != nil}
		for _, element := range arg.Arg.GetAArrayExpr().GetElements() {
			option.List = append(option.List, literal(element))
		}
		if !option.IsList {
			option.Value = literal(arg.Arg)
		}
		options = append(options, option)
	}
	return scanQuery(f.Location, must(b.catalog.Read(literal(f.Args[0]), options, int(f.Location))))
}

func renamed(at offset, q query, columnNames []*pg.Node) query {
	if len(columnNames) > len(q.outputs) {
		fail(at, "remove the extra names", "%d column names are given for %d columns", len(columnNames), len(q.outputs))
	}
	q.outputs = slices.Clone(q.outputs)
	for i, name := range names(columnNames) {
		q.outputs[i].name = name
	}
	return q
}

func named(at offset, q query, table string, alias *pg.Alias) source {
	if alias != nil {
		table, q = alias.Aliasname, renamed(at, q, alias.Colnames)
	}
	// The grammar would take the first word of DuckDB's POSITIONAL JOIN for an alias, and run an inner join.
	if alias != nil && table == "positional" {
		refuse(at, "join on row_number(), or choose another alias", "POSITIONAL JOIN, or the alias positional,")
	}
	s := source{rel: q.rel}
	for _, o := range q.outputs {
		s.columns = append(s.columns, namedColumn{table: table, output: o})
	}
	return s
}

// join binds the right side and the condition of a join.
func (b *binder) join(j *pg.JoinExpr, left source, outer *scope, with *withQuery) source {
	at, rightScope := tableStart(j.Rarg), outer
	if j.JoinUsingAlias != nil {
		refuse(at, "remove the alias", "an alias after USING")
	}
	if j.Rarg.GetRangeSubselect().GetLateral() || j.Rarg.GetRangeFunction() != nil {
		rightScope = &scope{left.columns, outer}
	}
	right := b.fromItem(j.Rarg, rightScope, with)
	for _, c := range right.columns {
		if c.table != "" && len((&scope{columns: left.columns}).visible(c.table)) > 0 {
			fail(at, "give one of them an alias", "table name %q is used twice", c.table)
		}
	}
	all := source{columns: slices.Concat(left.columns, right.columns)}
	using := mergedColumns(at, j, left, right)
	var conditions []*scalar
	for _, pair := range using {
		conditions = append(conditions, compare(at, "=", columnRef(pair[0].column, at), columnRef(pair[1].column, at)))
	}
	if j.Quals != nil {
		e := &exprBinder{binder: b, scope: &scope{all.columns, outer}, with: with, clause: "ON"}
		conditions = operands(opAnd, condition("ON", e.bind(j.Quals)))
	}
	if all.rel = joinInPlace(j, left.rel, right.rel, conditions); all.rel != nil && (j.Larg == nil || b.joinWordOf(j).kind == "") {
		return merge(at, j.Jointype, all, using)
	}
	if correlated := setOf(outputs(left.rel)).among(freeColumns(right.rel)); len(correlated) > 0 {
		if j.Jointype != pg.JoinType_JOIN_INNER && j.Jointype != pg.JoinType_JOIN_LEFT {
			fail(at, "use an inner or a left join", "a LATERAL subquery cannot refer to the left side of a right or full join")
		}
		var matches []*scalar
		right.rel, matches = decorrelate(at, left.rel, correlated, right.rel)
		conditions = append(conditions, matches...)
	}
	if word := b.joinWordOf(j); j.Larg != nil && word.kind != "" {
		if all.rel = word.join(j, left.rel, right.rel, conditions); word.kind.onlyFilters() {
			return source{all.rel, left.columns}
		}
		return merge(at, j.Jointype, all, using)
	}
	switch j.Jointype {
	case pg.JoinType_JOIN_INNER:
		all.rel = restrict(newJoin(at, innerJoin, left.rel, right.rel), conditions)
	case pg.JoinType_JOIN_LEFT:
		all.rel = outerJoin(at, leftJoin, left.rel, right.rel, conditions)
	case pg.JoinType_JOIN_RIGHT:
		all.rel = outerJoin(at, leftJoin, right.rel, left.rel, conditions)
	default:
		all.rel = outerJoin(at, fullJoin, left.rel, right.rel, conditions)
	}
	return merge(at, j.Jointype, all, using)
}

// mergedColumns returns the pairs of columns that USING or NATURAL names.
func mergedColumns(at offset, j *pg.JoinExpr, left, right source) (pairs [][2]namedColumn) {
	sides, using := [2]*scope{{columns: left.columns}, {columns: right.columns}}, names(j.UsingClause)
	for _, c := range sides[0].visible("") {
		if !j.IsNatural || c.hidden {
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
		if !slices.Contains(pairs, pair) {
			pairs = append(pairs, pair)
		}
	}
	return pairs
}

// merge replaces each pair of columns with one column, in the place of the left one.
func merge(at offset, kind pg.JoinType, s source, pairs [][2]namedColumn) source {
	for _, pair := range pairs {
		merged := namedColumn{output: pair[0].output}
		switch kind {
		case pg.JoinType_JOIN_RIGHT:
			merged.column = pair[1].column
		case pg.JoinType_JOIN_FULL:
			var added []*column
			s.rel, added = extend(s.rel, coalesce(at, refs(at, pair[0].column, pair[1].column)...))
			merged.column = added[0]
		default:
		}
		place := slices.Index(s.columns, pair[0])
		s.columns[place].qualifiedOnly, s.columns[slices.Index(s.columns, pair[1])].qualifiedOnly = true, true
		s.columns = slices.Insert(s.columns, place, merged)
	}
	return s
}
