package syntax

// isQuery reports whether a query without brackets comes next, in a place where a value or a table could too.
func (p *parser) isQuery() bool {
	switch p.word(0) {
	case "select", "with", "table", "from":
		return true
	case "describe", "summarize":
		return p.word(1) == "select" || p.word(1) == "from" || p.peek(1).kind == tokenString || p.isName(1) && p.word(2) == ")"
	case "pivot", "unpivot":
		return p.word(1) == "(" || p.word(2) == "on"
	}
	return p.is("values", "(")
}

func (p *parser) query() *Query {
	p.enter()
	defer p.leave()
	if !p.accept("with") {
		return p.queryAfter(p.simpleQuery())
	}
	recursive := p.isName(1) && p.accept("recursive")
	with := list(p, func() *CommonTable { return p.commonTable(recursive) })
	q := p.queryAfter(p.simpleQuery())
	if q.With != nil {
		q = &Query{Body: q}
	}
	q.With = with
	return q
}

func (p *parser) commonTable(recursive bool) *CommonTable {
	t := &CommonTable{At: p.at(), Alias: p.aliasName(), Recursive: recursive}
	p.expect("as")
	if !p.accept("materialized") { // The optimizer decides.
		p.accept("not", "materialized")
	}
	t.Query = bracketed(p, p.query)
	return t
}

// queryAfter parses the rest of a query whose first operand is given.
func (p *parser) queryAfter(first *Query) *Query {
	q := p.intersections(first)
	for p.is("union") || p.is("except") {
		q = p.setOperation(q, func() *Query { return p.intersections(p.simpleQuery()) })
	}
	outer := &Query{Body: q, OrderBy: p.orderBy()}
	p.limits(outer)
	if p.is("for") && !p.accept("for", "read", "only") {
		refuse(p.at().Pos(), "remove it", "FOR UPDATE")
	}
	return merge(q, outer)
}

// merge moves the clauses that follow brackets into them unless they are repeated, as PostgreSQL does.
func merge(inner, outer *Query) *Query {
	if inner.OrderBy != nil && outer.OrderBy != nil || inner.Limit != nil && outer.Limit != nil || inner.Offset != nil && outer.Offset != nil {
		return outer
	}
	if outer.OrderBy != nil {
		inner.OrderBy = outer.OrderBy
	}
	if outer.Limit != nil {
		inner.Limit = outer.Limit
		inner.WithTies = outer.WithTies
	}
	if outer.Offset != nil {
		inner.Offset = outer.Offset
	}
	return inner
}

func (p *parser) intersections(q *Query) *Query {
	for p.is("intersect") {
		q = p.setOperation(q, p.simpleQuery)
	}
	return q
}

func (p *parser) setOperation(left *Query, right func() *Query) *Query {
	s := &SetOperation{At: At(left.Pos()), Op: p.next().text, Left: left}
	s.All = p.acceptOneOf("all", "distinct") == "all"
	s.ByName = s.Op == "union" && p.accept("by", "name")
	s.Right = right()
	return &Query{Body: s}
}

func (p *parser) simpleQuery() *Query {
	at := p.at()
	switch {
	case p.is("("):
		return bracketed(p, p.query)
	case p.is("select"), p.is("from"):
		return &Query{Body: p.selectBody()}
	case p.accept("values"):
		rows := list(p, func() []Expr { return bracketedList(p, p.expr) })
		return &Query{Body: &Values{At(rows[0][0].Pos()), rows}}
	case p.accept("table"):
		return selectAll(p.namedTable())
	case p.accept("describe"):
		return &Query{Body: &Describe{At: at, Query: p.queryOrTable()}}
	case p.accept("summarize"):
		return &Query{Body: &Describe{At: at, Query: p.queryOrTable(), Summary: true}}
	case p.accept("pivot"):
		return selectAll(p.pivotStatement(at))
	case p.accept("unpivot"):
		return selectAll(p.unpivotStatement(at))
	case startsOtherStatement(p.word(0)):
		refuse(at.Pos(), "start with SELECT, WITH or VALUES; a sink writes the result", "a statement that is not a query")
	}
	panic(p.unexpected("SELECT"))
}

func (p *parser) queryOrTable() *Query {
	if p.isQuery() || p.is("(") {
		return p.query()
	}
	return selectAll(p.table())
}

// AllColumns returns the select list *.
func AllColumns(at At) []*Target { return []*Target{{At: at, Value: &Star{At: at}}} }

func selectAll(t Table) *Query {
	at := At(t.Pos())
	return &Query{Body: &Select{At: at, Targets: AllColumns(at), From: []Table{t}}}
}

func (p *parser) selectBody() *Select {
	s := &Select{At: p.at(), Targets: AllColumns(p.at())}
	s.From = p.from()
	if p.accept("select") {
		p.selectList(s)
	}
	p.refuseIf("remove it; a sink writes the result", "into")
	if s.From == nil {
		s.From = p.from()
	}
	s.Where = p.exprAfter("where")
	p.groupBy(s)
	s.Having = p.exprAfter("having")
	if p.accept("window") {
		s.Windows = list(p, p.namedWindow)
	}
	s.Qualify = p.exprAfter("qualify")
	p.refuseIf("use the sample step", "using", "sample")
	return s
}

func (p *parser) selectList(s *Select) {
	if p.accept("distinct", "on") {
		s.DistinctOn = bracketedList(p, p.expr)
	} else {
		s.Distinct = p.acceptOneOf("distinct", "all") == "distinct"
	}
	if p.endsList(0) {
		s.Targets = nil
		return
	}
	s.At = p.at()
	s.Targets = list(p, p.selectItem)
}

func (p *parser) selectItem() *Target {
	if p.isName(0) && p.word(1) == ":" {
		return &Target{At: p.at(), Alias: p.name(), Value: p.exprAfter(":")}
	}
	enclosing := p.targetDepth
	p.targetDepth = p.depth + 1
	t := p.target()
	p.targetDepth = enclosing
	if t.Alias == "" && p.isLabel(0) && !p.endsList(0) && p.endsItem(1) { // Here, even a reserved word needs no AS.
		t.Alias = p.label().Name
	}
	return t
}

func (p *parser) target() *Target {
	return p.labelledTarget(func(alias Ident) string { return alias.Name })
}

func (p *parser) labelledTarget(name func(alias Ident) string) *Target {
	t := &Target{At: p.at()}
	if p.accept("*") {
		t.Value = p.star(t.At, nil)
		return t
	}
	t.Value = p.expr()
	switch {
	case p.is("as") && p.peek(1).kind == tokenString:
		p.next()
		t.Alias = p.stringLiteral()
	case p.accept("as"), p.isName(0) && !p.isQualify():
		t.Alias = name(p.label())
	}
	return t
}

// isQualify reports whether the clause QUALIFY comes next, and not an alias of that name.
func (p *parser) isQualify() bool {
	if !p.is("qualify") || p.endsItem(1) {
		return false
	}
	switch p.word(1) {
	case "not", "case", "cast", "true", "false":
		return true
	case "(":
		return !p.isName(2) || !p.endsItem(3) // These would be the aliases of columns.
	}
	return !isReserved(p.word(1))
}

func (p *parser) groupBy(s *Select) {
	if !p.accept("group") {
		return
	}
	p.expect("by")
	if p.accept("all") {
		s.GroupAll = true
		return
	}
	s.GroupDistinct = p.accept("distinct")
	s.GroupBy = list(p, p.groupItem)
}

func (p *parser) groupItem() Expr {
	p.enter()
	defer p.leave()
	at := p.at()
	switch {
	case p.accept("(", ")"):
		return &Row{At: at}
	case p.is("rollup", "("), p.is("cube", "("):
		return &GroupingSets{at, p.next().text, bracketedList(p, p.expr)}
	case p.accept("grouping", "sets"):
		return &GroupingSets{at, "sets", bracketedList(p, p.groupItem)}
	}
	return p.expr()
}

func (p *parser) namedWindow() *Window {
	name := p.name()
	p.expect("as")
	w := p.window()
	w.Name = name
	return w
}

// orderBy parses an optional ORDER BY.
func (p *parser) orderBy() []Ordering {
	if !p.accept("order") {
		return nil
	}
	p.expect("by")
	at := p.at()
	if p.accept("all") {
		return []Ordering{p.direction(&Star{At: at})}
	}
	return list(p, func() Ordering { return p.direction(p.expr()) })
}

func (p *parser) direction(value Expr) Ordering {
	o := Ordering{Value: value}
	if p.accept("using") {
		o.Descending = p.expectOneOf("<", ">") == ">"
	} else {
		o.Descending = p.acceptOneOf("asc", "desc") == "desc"
	}
	if p.accept("nulls") {
		o.NullsFirst = p.expectOneOf("first", "last") == "first"
		o.NullsLast = !o.NullsFirst
	}
	return o
}

func (p *parser) limits(q *Query) {
	for {
		at := p.at()
		switch {
		case q.Offset == nil && p.accept("offset"):
			q.Offset = p.expr()
			p.acceptOneOf("row", "rows")
		case q.Limit != nil:
			return
		case p.accept("limit", "all"):
			q.Limit = &Literal{At: at, Kind: Null}
		case p.accept("limit"):
			q.Limit = p.expr()
		case p.accept("fetch"):
			p.fetch(q)
		default:
			return
		}
	}
}

func (p *parser) fetch(q *Query) {
	p.expectOneOf("first", "next")
	q.Limit = &Literal{p.at(), Number, "1"}
	if !p.is("row") && !p.is("rows") {
		q.Limit = p.expr()
	}
	p.expectOneOf("row", "rows")
	q.WithTies = p.accept("with", "ties")
	if !q.WithTies {
		p.expect("only")
	}
}
