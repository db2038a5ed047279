package syntax

import (
	"fmt"
	"slices"
	"strings"
)

// parser is a recursive descent parser. Like go/parser, it leaves the recursion with a panic, which Parse recovers.
type parser struct {
	text   string
	tokens []token
	index  int
	depth  int
	// targetDepth is the depth of the item of the select list that is being parsed.
	targetDepth int
	written     map[Expr]string
	tables      [][]string // the paths of the named tables so far
	// place, if set, is the position of all nodes.
	place *At
}

func fail(at int, hint, format string, args ...any) {
	panic(&Error{Offset: at, Message: fmt.Sprintf(format, args...), Hint: hint})
}

func refuse(at int, hint, feature string) {
	panic(&Error{Offset: at, Message: feature + " is not supported", Hint: hint})
}

// refuseIf refuses a feature that starts with the given words.
func (p *parser) refuseIf(hint string, words ...string) {
	if p.is(words...) {
		refuse(p.at().Pos(), hint, strings.ToUpper(strings.Join(words, " ")))
	}
}

// unexpected returns the error for the current token.
func (p *parser) unexpected(expected string) *Error {
	t := p.peek(0)
	e := &Error{Offset: t.start, Message: fmt.Sprintf("syntax error at or near %.60q", p.text[t.start:t.end]), Hint: "expected " + expected}
	switch {
	case t.kind == tokenEnd:
		e.Message = "syntax error at end of input"
	case p.is("`"):
		e.Hint = `quote a name with "`
	case t.kind == tokenNumber && p.index > 0 && p.word(-1) == "top":
		e.Hint = "use LIMIT"
	}
	return e
}

func (p *parser) enter() {
	p.depth++
	if p.depth > maxDepth {
		fail(p.at().Pos(), "use WITH to name parts of the query", "the query is nested too deeply")
	}
}

func (p *parser) leave() { p.depth-- }

func (p *parser) peek(ahead int) token { return p.tokens[min(p.index+ahead, len(p.tokens)-1)] }

func (p *parser) at() At {
	if p.place != nil {
		return *p.place
	}
	return At(p.peek(0).start)
}

func (p *parser) next() token {
	p.index++
	return p.peek(-1)
}

// word returns the keyword or symbol ahead, or "" for any other token.
func (p *parser) word(ahead int) string {
	t := p.peek(ahead)
	if t.kind != tokenWord && t.kind != tokenOperator && t.kind != tokenPunctuation {
		return ""
	}
	return t.text
}

// is reports whether a sequence of keywords or symbols comes next.
func (p *parser) is(words ...string) bool {
	for i, word := range words {
		if p.word(i) != word {
			return false
		}
	}
	return true
}

func (p *parser) accept(words ...string) bool {
	if !p.is(words...) {
		return false
	}
	p.index += len(words)
	return true
}

func (p *parser) expect(words ...string) {
	for _, word := range words {
		p.expectOneOf(word)
	}
}

// acceptOneOf returns the word that it has consumed, or "".
func (p *parser) acceptOneOf(words ...string) string {
	if !slices.Contains(words, p.word(0)) {
		return ""
	}
	return p.next().text
}

func (p *parser) expectOneOf(words ...string) string {
	word := p.acceptOneOf(words...)
	if word == "" {
		panic(p.unexpected(strings.ReplaceAll(strings.ToUpper(strings.Join(words, " ")), " ", " or ")))
	}
	return word
}

// isLabel reports whether a token is a name or any keyword.
func (p *parser) isLabel(ahead int) bool {
	kind := p.peek(ahead).kind
	return kind == tokenWord || kind == tokenQuotedName
}

func (p *parser) isName(ahead int) bool { return p.isLabel(ahead) && !isReserved(p.word(ahead)) }

// label parses a name in a place where no word is reserved.
func (p *parser) label() Ident {
	if !p.isLabel(0) {
		panic(p.unexpected("a name"))
	}
	at := p.at()
	t := p.next()
	if t.kind == tokenQuotedName {
		return Ident{at, t.text, t.text}
	}
	return Ident{at, t.text, p.text[t.start:t.end]}
}

func (p *parser) name() string {
	if isReserved(p.word(0)) {
		panic(p.unexpected("a name; put a reserved word in double quotes"))
	}
	return p.label().Name
}

func (p *parser) stringLiteral() string {
	if p.peek(0).kind != tokenString {
		panic(p.unexpected("a string"))
	}
	return p.next().text
}

// endsList reports whether a token cannot start an item of a list.
func (p *parser) endsList(ahead int) bool {
	switch word := p.word(ahead); word {
	case ")", "]", "}", ";":
		return true
	default:
		return p.peek(ahead).kind == tokenEnd || startsClause(word) && p.word(ahead+1) != ":="
	}
}

func (p *parser) endsItem(ahead int) bool { return p.word(ahead) == "," || p.endsList(ahead) }

// list parses one or more items with commas between them, and an optional comma after them.
func list[T any](p *parser, item func() T) []T {
	items := []T{item()}
	for p.accept(",") && !p.endsList(0) && (!p.is("select") || p.word(1) == ":=") {
		items = append(items, item())
	}
	return items
}

// listUntil parses a list that may be empty, and its closing bracket.
func listUntil[T any](p *parser, closing string, item func() T) []T {
	if p.accept(closing) {
		return nil
	}
	items := list(p, item)
	p.expect(closing)
	return items
}

func bracketed[T any](p *parser, content func() T) T {
	p.expect("(")
	value := content()
	p.expect(")")
	return value
}

func bracketedList[T any](p *parser, item func() T) []T {
	return bracketed(p, func() []T { return list(p, item) })
}

// oneOrList parses one item, or a list in brackets.
func oneOrList[T any](p *parser, item func() T) []T {
	if p.is("(") {
		return bracketedList(p, item)
	}
	return []T{item()}
}
