package syntax

import (
	"slices"
	"strings"
)

// precedence follows table 4.2 of PostgreSQL's manual.
type precedence int

const (
	precedenceNone precedence = iota
	precedenceOr
	precedenceAnd
	precedenceNot
	precedenceIs
	precedenceComparison
	precedenceRange // BETWEEN, IN and LIKE
	precedenceOther
	precedenceSum
	precedenceProduct
	precedencePower
	precedenceZone
	precedenceSign
)

func (p *parser) expr() Expr { return p.exprAbove(precedenceNone) }

// exprAfter parses the expression that follows some keywords. It returns nil if they are absent.
func (p *parser) exprAfter(words ...string) Expr {
	if !p.accept(words...) {
		return nil
	}
	return p.expr()
}

// exprAbove parses an expression whose operators bind more tightly than floor.
func (p *parser) exprAbove(floor precedence) Expr {
	p.enter()
	defer p.leave()
	start := p.peek(0).start
	for x := p.prefixed(); ; x = p.infix(x) {
		p.written[x] = p.text[start:p.peek(-1).end]
		if p.infixPrecedence() <= floor {
			return x
		}
	}
}

func (p *parser) infixPrecedence() precedence {
	word := p.word(0)
	if word == "isnull" || word == "notnull" {
		return precedenceIs
	}
	if (p.depth == p.targetDepth || word == "not") && p.isLabel(0) && p.endsItem(1) { // It is an alias, as in SELECT count(*) like FROM t.
		return precedenceNone
	}
	switch word {
	case "or":
		return precedenceOr
	case "and":
		return precedenceAnd
	case "is":
		return precedenceIs
	case "=", "<>", "<", "<=", ">", ">=":
		return precedenceComparison
	case "between", "in", "like", "ilike", "similar", "not":
		return precedenceRange
	case "+", "-":
		return precedenceSum
	case "*", "/", "//", "%":
		return precedenceProduct
	case "^":
		return precedencePower
	}
	p.refuseIf("compare lower(x) to ignore case", "collate")
	p.refuseIf("compare the bounds", "overlaps")
	switch {
	case p.is("at", "time"):
		return precedenceZone
	case p.peek(0).kind == tokenOperator, p.is("operator", "("):
		return precedenceOther
	}
	return precedenceNone
}

func (p *parser) prefixed() Expr {
	at := p.at()
	switch {
	case p.accept("not"):
		return &Unary{at, "not", p.exprAbove(precedenceNot)}
	case p.accept("-"):
		return negative(at, p.exprAbove(precedenceSign))
	case p.accept("+"):
		return &Unary{at, "+", p.exprAbove(precedenceSign)}
	case p.is("operator", "("), p.peek(0).kind == tokenOperator && p.infixPrecedence() == precedenceOther:
		return &Unary{at, p.operator(), p.exprAbove(precedenceOther)}
	}
	return p.postfixed(p.primary())
}

// negative makes the sign a part of a number, because the smallest integer has no positive counterpart.
func negative(at At, x Expr) Expr {
	digits, isNumber := LiteralText(x, Number)
	if !isNumber {
		return &Unary{at, "-", x}
	}
	return &Literal{at, Number, strings.TrimPrefix("-"+digits, "--")}
}

func negatedIf(negate bool, x Expr) Expr {
	if negate {
		return &Unary{At(x.Pos()), "not", x}
	}
	return x
}

// operator parses a symbol, or OPERATOR(pg_catalog.+).
func (p *parser) operator() string {
	if !p.accept("operator", "(") {
		return p.next().text
	}
	p.accept("pg_catalog", ".")
	if p.peek(0).kind != tokenOperator {
		panic(p.unexpected("an operator"))
	}
	op := p.next().text
	p.expect(")")
	return op
}

func (p *parser) infix(left Expr) Expr {
	at := p.at()
	level := p.infixPrecedence()
	switch level {
	case precedenceOr, precedenceAnd:
		return p.logical(left, level)
	case precedenceIs:
		return p.postfixed(p.test(left))
	case precedenceRange:
		return p.postfixed(p.rangeTest(left))
	case precedenceZone:
		p.expect("at", "time", "zone")
		return &Call{At: at, Name: "timezone", Args: []Expr{p.exprAbove(level), left}}
	}
	op := p.operator()
	if p.isQuantifier() {
		return p.postfixed(p.quantified(at, left, op))
	}
	right := p.exprAbove(level)
	if level == precedenceComparison && p.infixPrecedence() == level {
		panic(p.unexpected("AND between two comparisons"))
	}
	return &Binary{at, op, left, right}
}

func (p *parser) logical(left Expr, level precedence) Expr {
	chain, ok := left.(*Logical)
	if !ok || chain.Op != p.word(0) {
		chain = &Logical{p.at(), p.word(0), []Expr{left}}
	}
	p.next()
	chain.Args = append(chain.Args, p.exprAbove(level))
	return chain
}

// test parses IS and what follows it.
func (p *parser) test(x Expr) Expr {
	at := p.at()
	if word := p.next().text; word != "is" {
		return negatedIf(word == "notnull", &Is{at, x, "null"})
	}
	negated := p.accept("not")
	test := p.expectOneOf("null", "true", "false", "unknown", "distinct")
	if test != "distinct" {
		return negatedIf(negated, &Is{at, x, test})
	}
	p.expect("from")
	return negatedIf(!negated, &NotDistinct{at, x, p.exprAbove(precedenceIs)})
}

func (p *parser) rangeTest(x Expr) Expr {
	at := p.at()
	negated := p.accept("not")
	switch p.expectOneOf("between", "in", "like", "ilike", "similar") {
	case "between":
		return negatedIf(negated, p.between(at, x))
	case "in":
		return negatedIf(negated, p.in(at, x))
	case "like":
		return p.like(at, x, "~~", negated)
	case "ilike":
		return p.like(at, x, "~~*", negated)
	}
	p.expect("to")
	return negatedIf(negated, p.match(at, x, "similar"))
}

func (p *parser) between(at At, x Expr) Expr {
	b := &Between{At: at, X: x}
	b.Symmetric = p.acceptOneOf("symmetric", "asymmetric") == "symmetric"
	b.Low = p.exprAbove(precedenceNot)
	p.expect("and")
	b.High = p.exprAbove(precedenceRange)
	return b
}

func (p *parser) in(at At, x Expr) Expr {
	if !p.is("(") {
		return containment(at, x, p.exprAbove(precedenceRange))
	}
	values := p.valuesOrQuery()
	if len(values) == 1 && ScalarQuery(values[0]) != nil {
		return &Quantified{At: at, Op: "=", X: x, Of: values[0]}
	}
	return &In{at, x, values}
}

// containment is DuckDB's IN without round brackets, which ignores the nulls of a list.
func containment(at At, x, whole Expr) Expr {
	mayBeNull := func(element Expr) bool {
		l, ok := element.(*Literal)
		return !ok || l.Kind == Null
	}
	if l, ok := whole.(*List); ok && len(l.Elements) > 0 && !slices.ContainsFunc(l.Elements, mayBeNull) {
		return &In{at, x, l.Elements}
	}
	return &Call{At: at, Name: "contains", Args: []Expr{whole, x}}
}

func (p *parser) like(at At, x Expr, op string, negated bool) Expr {
	if !p.isQuantifier() {
		return negatedIf(negated, p.match(at, x, op))
	}
	if negated {
		op = "!" + op
	}
	return p.quantified(at, x, op)
}

func (p *parser) match(at At, x Expr, op string) Expr {
	m := &Match{At: at, Op: op, X: x, Pattern: p.exprAbove(precedenceRange)}
	if p.accept("escape") {
		m.Escape = p.exprAbove(precedenceRange)
	}
	return m
}

func (p *parser) isQuantifier() bool {
	return slices.Contains([]string{"any", "some", "all"}, p.word(0))
}

func (p *parser) quantified(at At, x Expr, op string) Expr {
	all := p.next().text == "all"
	values := p.valuesOrQuery()
	if len(values) > 1 {
		fail(values[1].Pos(), "write ANY ([a, b])", "ANY and ALL take one list or one subquery")
	}
	return &Quantified{at, op, x, values[0], all}
}

// byteCollations holds the names of the order that all text has.
var byteCollations = []string{"c", "posix", "ucs_basic", "binary", "default"}

func (p *parser) acceptByteCollation() bool {
	name := 1
	if p.is("collate", "pg_catalog", ".") {
		name = 3
	}
	if !p.is("collate") || !p.isLabel(name) || !slices.Contains(byteCollations, strings.ToLower(p.peek(name).text)) {
		return false
	}
	p.index += name + 1
	return true
}

// postfixed parses the casts, subscripts and members that follow x.
func (p *parser) postfixed(x Expr) Expr {
	for {
		at := p.at()
		switch {
		case p.accept("::"):
			x = &Cast{At: at, X: x, Type: p.typeName()}
		case p.acceptByteCollation():
		case p.accept("["):
			x = p.subscript(x)
			p.expect("]")
		case p.accept(".", "*"):
			return p.star(At(x.Pos()), x)
		case p.accept("."):
			x = &Member{At: At(x.Pos()), X: x, Name: p.label(), InBrackets: p.is(")")}
		default:
			return x
		}
	}
}

func (p *parser) subscript(x Expr) Expr {
	s := &Slice{At: At(x.Pos()), X: x}
	if !p.is(":") {
		s.From = p.expr()
	}
	if !p.accept(":") {
		return &Index{s.At, x, s.From}
	}
	if !p.is("]") && !p.is(":") {
		s.To = p.expr()
	}
	s.Step = p.exprAfter(":")
	return s
}
