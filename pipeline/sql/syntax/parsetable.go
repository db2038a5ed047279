package syntax

// from parses an optional FROM.
func (p *parser) from() []Table {
	if !p.accept("from") {
		return nil
	}
	return list(p, func() Table { return p.joins(p.table()) })
}

// joins parses the joins and pivots that follow a table.
func (p *parser) joins(t Table) Table {
	p.enter()
	defer p.leave()
	for {
		switch {
		case p.isJoin():
			t = p.join(t)
		case p.isPivot() && p.is("pivot"):
			t = p.aliased(p.pivotClause(t))
		case p.isPivot():
			t = p.aliased(p.unpivotClause(t))
		default:
			return t
		}
	}
}

func (p *parser) isJoin() bool {
	switch p.word(0) {
	case "join", "inner", "left", "right", "full", "cross", "natural":
		return true
	case "semi", "anti", "positional":
		return p.word(1) == "join"
	case "asof":
		return p.word(p.indexAfter(1, "inner", "left", "right", "full", "outer")) == "join"
	}
	return false
}

func (p *parser) join(left Table) *Join {
	p.refuseIf("join on row_number()", "positional", "join")
	j := &Join{At: At(left.Pos()), Kind: Inner, Left: left}
	j.Natural = p.accept("natural")
	j.AsOf = p.accept("asof")
	isCross := !j.Natural && p.accept("cross")
	if !isCross {
		j.Kind = p.joinKind()
	}
	j.Keyword = p.at()
	p.expect("join")
	j.Right = p.table()
	if isCross || j.Natural {
		return j
	}
	j.Right = p.joins(j.Right) // as in a JOIN b JOIN c ON … ON …
	if p.expectOneOf("on", "using") == "on" {
		j.On = p.expr()
		return j
	}
	j.Using = bracketedList(p, p.name)
	if p.is("as") {
		refuse(p.at().Pos(), "remove the alias", "an alias after USING")
	}
	return j
}

func (p *parser) joinKind() JoinKind {
	switch {
	case p.accept("semi"), p.accept("left", "semi"):
		return Semi
	case p.accept("anti"), p.accept("left", "anti"):
		return Anti
	case p.is("left"), p.is("right"), p.is("full"):
		kind := JoinKind(p.next().text)
		p.accept("outer")
		return kind
	}
	p.accept("inner")
	return Inner
}

// table parses an item of FROM that has no join outside brackets.
func (p *parser) table() Table {
	p.enter()
	defer p.leave()
	lateral := p.accept("lateral")
	t := p.aliased(p.tableWithoutAlias())
	if derived, ok := t.(*DerivedTable); ok && lateral {
		derived.Lateral = true
	}
	p.refuseIf("use the sample step", "tablesample")
	return t
}

func (p *parser) tableWithoutAlias() Table {
	at := p.at()
	p.refuseIf("pass several lists to unnest", "rows", "from")
	switch {
	case p.is("("):
		return bracketed(p, p.tableInBrackets)
	case p.is("values", "("):
		return derivedTable(p.simpleQuery())
	case p.peek(0).kind == tokenString:
		return &File{At: at, URI: p.stringLiteral()}
	case p.isCall():
		return &TableFunction{At: at, Call: p.plainCall(), Ordinality: p.accept("with", "ordinality")}
	}
	return p.namedTable()
}

func derivedTable(q *Query) Table { return &DerivedTable{At: At(q.Pos()), Query: q} }

func (p *parser) tableInBrackets() Table {
	if p.isQuery() {
		return derivedTable(p.query())
	}
	t := p.table()
	if first, ok := t.(*DerivedTable); ok && first.As == "" && continuesQuery(p.word(0)) {
		return derivedTable(p.queryAfter(first.Query))
	}
	return p.joins(t)
}

// namedTable accepts ONLY and *, which have no effect because tables do not inherit.
func (p *parser) namedTable() Table {
	if p.accept("only") && p.is("(") {
		return bracketed(p, p.tableName)
	}
	t := p.tableName()
	p.accept("*")
	return t
}

func (p *parser) tableName() Table {
	t := &NamedTable{At: p.at(), Path: []string{p.name()}}
	for p.accept(".") {
		t.Path = append(t.Path, p.label().Name)
	}
	p.tables = append(p.tables, t.Path)
	return t
}

// aliased parses the optional alias of t.
func (p *parser) aliased(t Table) Table {
	if p.accept("as") || p.isName(0) && !p.isJoin() && !p.isPivot() && !p.isQualify() {
		*t.alias() = p.aliasName()
	}
	return t
}

func (p *parser) aliasName() Alias {
	a := Alias{As: p.name()}
	if p.is("(") {
		a.Columns = bracketedList(p, p.name)
	}
	return a
}
