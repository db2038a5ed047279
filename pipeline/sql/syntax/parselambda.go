package syntax

import "strings"

// LambdaFunctions lists the functions whose second argument is a lambda. Elsewhere, -> is the operator of JSON.
var LambdaFunctions = strings.Fields(`list_transform array_transform list_apply array_apply apply
	list_filter array_filter filter list_reduce array_reduce reduce`)

func (p *parser) lambdaArgs() []Expr {
	args := []Expr{p.expr()}
	p.expect(",")
	args = append(args, p.lambda())
	if p.accept(",") && !p.is(")") {
		args = append(args, list(p, p.expr)...)
	}
	return args
}

func (p *parser) lambda() *Lambda {
	l := &Lambda{At: p.at()}
	switch {
	case p.accept("lambda"):
		l.Params = list(p, p.name)
		p.expect(":")
	case p.is("("), p.word(1) == "->":
		l.Params = oneOrList(p, p.name)
		p.expect("->")
	default:
		panic(p.unexpected("a lambda, such as x -> x + 1"))
	}
	l.Body = p.expr()
	return l
}

// listOrComprehension parses what follows an opening square bracket.
func (p *parser) listOrComprehension(at At) Expr {
	if p.accept("]") {
		return &List{At: at}
	}
	elements := list(p, p.expr)
	if len(elements) > 1 || !p.accept("for") {
		p.expect("]")
		return &List{at, elements}
	}
	c := &Comprehension{At: at, Value: elements[0], Params: list(p, p.name)}
	p.expect("in")
	c.List = p.expr()
	c.Condition = p.exprAfter("if")
	p.expect("]")
	return c
}
