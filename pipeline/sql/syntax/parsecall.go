package syntax

import (
	"slices"
	"strings"
)

// isCall reports whether the name of a function and its opening bracket come next.
func (p *parser) isCall() bool {
	if !p.isName(0) && !isReservedExceptInCalls(p.word(0)) {
		return false
	}
	return p.word(1) == "(" || p.word(1) == "." && p.isLabel(2) && p.word(3) == "("
}

func (p *parser) call() *Call {
	c := p.plainCall()
	if p.accept("within", "group") {
		if c.OrderBy != nil || c.Distinct {
			fail(c.Pos(), "remove it from the arguments", "WITHIN GROUP cannot be combined with ORDER BY or DISTINCT")
		}
		c.WithinGroup = true
		c.OrderBy = bracketed(p, p.orderBy)
	}
	if p.accept("filter", "(") {
		p.accept("where")
		c.Filter = p.expr()
		p.expect(")")
	}
	p.nullTreatment(c)
	if p.is("over", "(") {
		p.next()
		c.Over = p.window()
	} else if p.accept("over") {
		c.Over = &Window{At: p.at(), Base: p.name()}
	}
	return c
}

// plainCall parses a call up to its closing bracket.
func (p *parser) plainCall() *Call {
	c := &Call{At: p.at()}
	keyword := p.word(0)
	c.Name = p.label().Name
	if p.accept(".") {
		c.Name += "." + p.label().Name
	}
	c.Name = strings.TrimPrefix(strings.ToLower(c.Name), "pg_catalog.")
	p.expect("(")
	switch {
	case p.is(")"):
	case p.accept("*"):
		c.Star = true
	case keyword == "extract" && p.word(1) == "from":
		part := &Literal{p.at(), String, p.next().text}
		c.Args = []Expr{part, p.exprAfter("from")}
	case keyword == "position":
		sought := p.exprAbove(precedenceRange)
		p.expect("in")
		c.Args = []Expr{p.expr(), sought}
	case slices.Contains(LambdaFunctions, c.Name):
		c.Args = p.lambdaArgs()
	case keyword == "trim":
		p.trimArgs(c)
	case keyword == "substring" || keyword == "overlay":
		c.Args = p.substringArgs()
	case p.word(1) == ":=":
		c.Args = list(p, p.argument)
	default:
		c.Distinct = p.acceptOneOf("distinct", "all") == "distinct"
		c.Args = list(p, p.argument)
		c.OrderBy = p.orderBy()
		p.nullTreatment(c)
	}
	p.expect(")")
	return c
}

func (p *parser) argument() Expr {
	if p.word(1) != ":=" {
		p.refuseIf("list the arguments", "variadic")
		return p.expr()
	}
	name := p.label()
	return &NamedArg{name.At, name.Spelling, p.exprAfter(":=")}
}

func (p *parser) nullTreatment(c *Call) {
	if !p.accept("respect", "nulls") && p.accept("ignore", "nulls") {
		c.IgnoreNulls = true
	}
}

// trimArgs parses LEADING 'x' FROM text and its shorter forms.
func (p *parser) trimArgs(c *Call) {
	switch p.acceptOneOf("leading", "trailing", "both") {
	case "leading":
		c.Name = "ltrim"
	case "trailing":
		c.Name = "rtrim"
	default:
		c.Name = "btrim"
	}
	if !p.is("from") {
		c.Args = list(p, p.expr)
	}
	if p.accept("from") {
		c.Args = append(list(p, p.expr), c.Args...)
	}
}

// substringArgs parses plain arguments, or text [PLACING other] FROM start FOR length.
func (p *parser) substringArgs() []Expr {
	args := list(p, p.expr)
	if len(args) > 1 {
		return args
	}
	if p.accept("placing") {
		args = append(args, p.expr())
	}
	at := p.at()
	start := p.exprAfter("from")
	length := p.exprAfter("for")
	switch {
	case start == nil && length == nil:
		return args
	case length == nil:
		return append(args, start)
	case start != nil:
		return append(args, start, length)
	case p.accept("from"):
		return append(args, p.expr(), length)
	}
	return append(args, &Literal{at, Number, "1"}, &Cast{At: at, X: length, Type: &Type{At: at, Name: "int4"}})
}

func (p *parser) window() *Window {
	w := &Window{At: p.at()}
	p.expect("(")
	if p.isName(0) && !p.is("partition") && !p.isFrame() {
		w.Base = p.name()
	}
	if p.accept("partition") {
		p.expect("by")
		w.PartitionBy = list(p, p.expr)
	}
	w.OrderBy = p.orderBy()
	if p.isFrame() {
		w.Frame = p.frame()
	}
	p.expect(")")
	return w
}

func (p *parser) isFrame() bool { return p.is("rows") || p.is("range") || p.is("groups") }

func (p *parser) frame() *Frame {
	at := p.at()
	f := &Frame{Unit: p.next().text, End: Bound{Kind: CurrentRow}}
	hasEnd := p.accept("between")
	f.Start = p.bound()
	if hasEnd {
		p.expect("and")
		f.End = p.bound()
	}
	if f.Start.Kind > f.End.Kind || f.Start.Kind == UnboundedFollowing || f.End.Kind == UnboundedPreceding {
		fail(at.Pos(), "write the earlier bound first, as in BETWEEN 2 PRECEDING AND CURRENT ROW", "the frame ends before it starts")
	}
	switch {
	case p.accept("exclude", "no", "others"):
	case p.accept("exclude", "current", "row"):
		f.Exclude = "current"
	case p.accept("exclude"):
		f.Exclude = p.expectOneOf("group", "ties")
	}
	return f
}

func (p *parser) bound() Bound {
	switch {
	case p.accept("unbounded", "preceding"):
		return Bound{Kind: UnboundedPreceding}
	case p.accept("unbounded", "following"):
		return Bound{Kind: UnboundedFollowing}
	case p.accept("current", "row"):
		return Bound{Kind: CurrentRow}
	}
	distance := p.expr()
	if p.expectOneOf("preceding", "following") == "preceding" {
		return Bound{Preceding, distance}
	}
	return Bound{Following, distance}
}
