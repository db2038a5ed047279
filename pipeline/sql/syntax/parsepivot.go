package syntax

// isPivot reports whether the clause PIVOT or UNPIVOT comes next, and not an alias of that name.
func (p *parser) isPivot() bool {
	if !p.is("pivot") && !p.is("unpivot") {
		return false
	}
	return p.word(1) == "(" && p.word(3) != "," && p.word(3) != ")" || p.isName(1) && p.word(2) == "nulls"
}

// pivotStatement parses the rest of PIVOT t ON year IN (2023, 2024) USING sum(x) GROUP BY city.
func (p *parser) pivotStatement(at At) Table {
	v := &Pivot{At: at, From: p.joins(p.table())}
	p.expect("on")
	v.On = list(p, p.pivotColumn)
	v.Aggregates = []*Target{{At: at, Value: &Call{At: at, Name: "count", Star: true}}}
	if p.accept("using") {
		v.Aggregates = list(p, p.target)
	}
	if p.accept("group", "by") {
		v.GroupBy = list(p, p.expr)
	}
	return v
}

// pivotClause parses PIVOT (sum(x) FOR year IN (2023, 2024) GROUP BY city).
func (p *parser) pivotClause(from Table) Table {
	v := &Pivot{At: p.at(), From: from}
	p.expect("pivot", "(")
	v.Aggregates = list(p, p.target)
	p.expect("for")
	for v.On == nil || !p.endsList(0) {
		v.On = append(v.On, p.pivotColumn())
	}
	if p.accept("group", "by") {
		v.GroupBy = list(p, p.expr)
	}
	p.expect(")")
	return v
}

func (p *parser) pivotColumn() PivotColumn {
	x := p.exprAbove(precedenceRange)
	if !p.accept("in") {
		return PivotColumn{X: x}
	}
	return PivotColumn{x, bracketedList(p, p.target)}
}

// unpivotStatement parses the rest of UNPIVOT t ON jan, feb INTO NAME month VALUE sales.
func (p *parser) unpivotStatement(at At) Table {
	u := &Unpivot{At: at, From: p.joins(p.table()), NameColumn: "name", ValueColumn: "value"}
	p.expect("on")
	u.On = list(p, p.unpivotColumn)
	if p.accept("into") {
		p.expect("name")
		u.NameColumn = p.name()
		p.expectOneOf("value", "values")
		u.ValueColumn = p.name()
	}
	return u
}

// unpivotClause parses UNPIVOT INCLUDE NULLS (sales FOR month IN (jan, feb)).
func (p *parser) unpivotClause(from Table) Table {
	u := &Unpivot{At: p.at(), From: from}
	p.expect("unpivot")
	u.IncludeNulls = !p.accept("exclude", "nulls") && p.accept("include", "nulls")
	p.expect("(")
	u.ValueColumn = p.name()
	p.expect("for")
	u.NameColumn = p.name()
	p.expect("in")
	u.On = bracketedList(p, p.unpivotColumn)
	p.expect(")")
	return u
}

// unpivotColumn is like target, but keeps the case of an alias, which becomes a value.
func (p *parser) unpivotColumn() *Target {
	return p.labelledTarget(func(alias Ident) string { return alias.Spelling })
}
