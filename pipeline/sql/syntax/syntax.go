// Package syntax parses SQL queries, and the other statements of a read-only session.
//
// The grammar is that of PostgreSQL's SELECT, with DuckDB's extensions. A word that only DuckDB reserves, such as
// QUALIFY, stays a name wherever PostgreSQL reads it as one. The exceptions are ASOF, SEMI, ANTI and POSITIONAL before
// JOIN.
//
// Parsing takes linear time. The package resolves no names, and knows only the functions that have a syntax of their own.
package syntax

import (
	"strings"
	"unicode/utf8"
)

// Limits on a query. They also bound the recursion of the code that walks its tree.
const (
	MaxBytes  = 1 << 20
	maxTokens = 100_000
	maxDepth  = 1_000
)

const shortenHint = "put long lists of values in a file, and join it"

// Error is a mistake in a query, or a feature that is not supported.
type Error struct {
	Offset, Width int // in bytes
	Message, Hint string
}

func (e *Error) Error() string { return e.Message }

// Parse parses a text with one query.
//
// Errors: *Error.
func Parse(text string) (*Query, error) {
	return parse(text, func(p *parser) *Query {
		q := p.statement()
		q.written = p.written
		return q
	})
}

// ParseInPlace is like Parse for a query that stands in for a part of another. All its nodes get the position of that part.
func ParseInPlace(text string, place At) (*Query, error) {
	return parse(text, func(p *parser) *Query {
		p.place = &place
		q := p.statement()
		q.written = p.written
		return q
	})
}

// ParseExpression parses an expression that stands in for a part of a query. All its nodes get the position of that part.
//
// Errors: *Error.
func ParseExpression(text string, place At) (Expr, error) {
	return parse(text, func(p *parser) Expr {
		p.place = &place
		x := p.expr()
		if p.peek(0).kind != tokenEnd {
			panic(p.unexpected("the end of the expression"))
		}
		return x
	})
}

func parse[T any](text string, content func(*parser) T) (_ T, err error) {
	defer func() {
		switch v := recover().(type) {
		case nil:
		case *Error:
			err = v
		default:
			panic(v)
		}
	}()
	if len(text) > MaxBytes {
		fail(0, shortenHint, "the query has %d bytes, but the limit is %d", len(text), MaxBytes)
	}
	if at := strings.IndexByte(text, 0); at >= 0 || !utf8.ValidString(text) {
		fail(max(at, 0), "save the query as UTF-8", "the query is not valid text")
	}
	return content(&parser{text: text, tokens: scan(text), written: map[Expr]string{}}), nil
}

func (p *parser) statement() *Query {
	p.skipSemicolons()
	if p.peek(0).kind == tokenEnd {
		fail(0, "write a query, such as SELECT * FROM orders", "the query is empty")
	}
	q := p.query()
	isEnded := p.is(";")
	p.skipSemicolons()
	if p.peek(0).kind == tokenEnd {
		return q
	}
	if isEnded {
		fail(p.at().Pos(), "use WITH to name intermediate results", "there is more than one statement")
	}
	panic(p.unexpected("the end of the query"))
}

func (p *parser) skipSemicolons() {
	for p.is(";") {
		p.next()
	}
}
