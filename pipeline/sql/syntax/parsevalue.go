package syntax

// primary parses an expression that has no operator outside brackets.
func (p *parser) primary() Expr {
	at := p.at()
	switch kind := p.peek(0).kind; {
	case kind == tokenNumber:
		return &Literal{at, Number, p.next().text}
	case kind == tokenString:
		return &Literal{at, String, p.next().text}
	case kind == tokenParam:
		return &Param{at, p.next().text}
	case p.accept("null"):
		return &Literal{At: at, Kind: Null}
	case p.is("true"), p.is("false"):
		return &Literal{at, Bool, p.next().text}
	case p.accept("current_schema", "(", ")"):
		return &SessionValue{at, "current_schema"}
	case isSessionValue(p.word(0)):
		return &SessionValue{at, p.next().text}
	case p.is("("):
		values := p.valuesOrQuery()
		if len(values) == 1 && p.word(-2) != "," {
			return values[0]
		}
		return &Row{at, values}
	case p.accept("row", "("):
		return &Row{at, listUntil(p, ")", p.expr)}
	case p.accept("["), p.accept("array", "["):
		return p.listOrComprehension(at)
	case p.accept("{"):
		return &Call{At: at, Name: "struct_pack", Args: listUntil(p, "}", p.structMember)}
	case p.accept("map", "{"):
		return p.mapEntries(at)
	case p.is("exists", "("):
		p.next()
		return &Subquery{at, Exists, bracketed(p, p.query)}
	case p.is("array", "("):
		p.next()
		return &Subquery{at, Array, bracketed(p, p.query)}
	case p.accept("case"):
		return p.caseExpr(at)
	case p.is("cast"), p.is("try_cast", "("):
		return p.cast()
	case p.isTypedLiteral():
		return p.typedLiteral()
	case p.is("interval", "("), p.is("interval") && p.peek(1).kind == tokenNumber:
		return p.countedInterval()
	case p.isCall():
		return p.call()
	case p.isName(0):
		return p.columnName()
	case p.isLabel(0) && !p.endsList(0):
		panic(p.unexpected("a value; put a column with this name in double quotes"))
	}
	panic(p.unexpected("a value"))
}

// valuesOrQuery parses brackets around values, or around a query, which it returns as the only value.
func (p *parser) valuesOrQuery() []Expr {
	at := p.at()
	return bracketed(p, func() []Expr {
		if p.isQuery() {
			return []Expr{&Subquery{at, Scalar, p.query()}}
		}
		values := list(p, p.expr)
		// Only now does ((SELECT 1) UNION SELECT 2) differ from ((SELECT 1) + 2).
		if first := ScalarQuery(values[0]); first != nil && len(values) == 1 {
			return []Expr{&Subquery{at, Scalar, p.queryAfter(first)}}
		}
		return values
	})
}

func (p *parser) columnName() *Name {
	n := &Name{p.at(), []Ident{p.label()}}
	for p.is(".") && p.isLabel(1) {
		p.next()
		n.Path = append(n.Path, p.label())
	}
	return n
}

func (p *parser) structMember() Expr {
	m := &NamedArg{At: p.at()}
	if p.isLabel(0) {
		m.Name = p.label().Spelling
	} else {
		m.Name = p.stringLiteral()
	}
	p.expect(":")
	m.X = p.expr()
	return m
}

func (p *parser) caseExpr(at At) Expr {
	c := &Case{At: at}
	if !p.is("when") {
		c.Subject = p.expr()
	}
	for len(c.Arms) == 0 || p.is("when") {
		p.expect("when")
		when := p.expr()
		p.expect("then")
		c.Arms = append(c.Arms, CaseArm{when, p.expr()})
	}
	c.Else = p.exprAfter("else")
	p.expect("end")
	return c
}

func (p *parser) cast() Expr {
	c := &Cast{At: p.at(), Try: p.next().text == "try_cast"}
	p.expect("(")
	c.X = p.expr()
	p.expect("as")
	c.Type = p.typeName()
	p.expect(")")
	return c
}

// star parses the clauses that follow *.
func (p *parser) star(at At, of Expr) *Star {
	s := &Star{At: at, Of: of}
	if p.endsItem(1) { // PostgreSQL ignores an alias here.
		return s
	}
	if p.is("except", "(") && p.isName(2) && p.word(2) != "values" || p.is("exclude") {
		p.next()
		s.Exclude = oneOrList(p, p.columnName)
	}
	if p.accept("replace") {
		s.Replace = oneOrList(p, func() *Target { return p.withAlias(p.at(), p.expr()) })
	}
	if p.accept("rename") {
		s.Rename = oneOrList(p, func() *Target { return p.withAlias(p.at(), p.columnName()) })
	}
	return s
}

func (p *parser) withAlias(at At, value Expr) *Target {
	p.expect("as")
	return &Target{at, value, p.label().Name}
}

// mapEntries parses the rest of MAP {key: value} as a call of map with two lists.
func (p *parser) mapEntries(at At) Expr {
	keys := &List{At: at}
	values := listUntil(p, "}", func() Expr {
		keys.Elements = append(keys.Elements, p.expr())
		p.expect(":")
		return p.expr()
	})
	return &Call{At: at, Name: "map", Args: []Expr{keys, &List{at, values}}}
}
