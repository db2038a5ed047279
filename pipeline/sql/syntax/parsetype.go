package syntax

import (
	"slices"
	"strconv"
	"strings"
)

func (p *parser) typeName() *Type {
	p.enter()
	defer p.leave()
	t := p.baseType()
	if t.Name == "interval" {
		p.intervalFields(t)
	}
	if p.accept("array") && !p.is("[") {
		return &Type{At: t.At, Name: "list", Of: []*Type{t}}
	}
	for p.accept("[") {
		t = &Type{At: t.At, Name: "list", Of: []*Type{t}, HasLength: t.HasLength}
		if !p.is("]") { // PostgreSQL ignores the length too.
			p.integer()
			t.HasLength = true
		}
		p.expect("]")
	}
	return t
}

func (p *parser) baseType() *Type {
	t := &Type{At: p.at()}
	p.accept("pg_catalog", ".")
	p.accept("national")
	t.Name = p.shortTypeName(strings.ToLower(p.label().Name))
	switch {
	case !p.is("("):
	case t.Name == "struct":
		t.Of = bracketedList(p, func() *Type {
			t.Labels = append(t.Labels, p.label().Spelling)
			return p.typeName()
		})
	case t.Name == "map":
		t.Of = bracketedList(p, p.typeName)
	case t.Name == "enum":
		t.Labels = bracketedList(p, p.stringLiteral)
	default:
		t.Modifiers = bracketedList(p, p.integer)
	}
	switch t.Name {
	case "time", "timestamp":
		if !p.accept("without", "time", "zone") && p.accept("with", "time", "zone") {
			t.Name += "tz"
		}
	case "char":
		t.Name = "bpchar"
		t.Modifiers = append(t.Modifiers, 1)[:1]
	case "float":
		const singleBits = 24
		t.Name = "float8"
		if len(t.Modifiers) > 0 && t.Modifiers[0] <= singleBits {
			t.Name = "float4"
		}
		t.Modifiers = nil
	}
	return t
}

// shortTypeName parses the rest of a name that starts with the given word.
func (p *parser) shortTypeName(word string) string {
	switch word {
	case "smallint":
		return "int2"
	case "int", "integer":
		return "int4"
	case "bigint":
		return "int8"
	case "real":
		return "float4"
	case "double":
		p.accept("precision")
		return "float8"
	case "decimal", "dec":
		return "numeric"
	case "boolean":
		return "bool"
	case "char", "character", "nchar":
		if p.accept("varying") {
			return "varchar"
		}
		return "char"
	}
	return word
}

func (p *parser) integer() int {
	n, err := strconv.Atoi(p.peek(0).text)
	if err != nil || p.peek(0).kind != tokenNumber {
		panic(p.unexpected("a whole number"))
	}
	p.next()
	return n
}

// isTypedLiteral reports whether a type and a string come next.
func (p *parser) isTypedLiteral() bool {
	if !p.isName(0) {
		return false
	}
	i := 1
	if p.is("pg_catalog", ".") {
		i = 3
	}
	i = p.indexAfter(i, "char", "character", "varying", "precision")
	if p.word(i) == "(" && p.peek(i+1).kind == tokenNumber {
		for i++; p.peek(i).kind == tokenNumber || p.word(i) == ","; {
			i++
		}
		if p.word(i) != ")" {
			return false
		}
		i++
	}
	return p.peek(p.indexAfter(i, "with", "without", "time", "zone")).kind == tokenString
}

// indexAfter looks ahead over optional words, which must be in the given order.
func (p *parser) indexAfter(ahead int, words ...string) int {
	for _, word := range words {
		if p.word(ahead) == word {
			ahead++
		}
	}
	return ahead
}

func (p *parser) typedLiteral() Expr {
	t := p.baseType()
	value := &Literal{p.at(), String, p.stringLiteral()}
	if t.Name == "interval" {
		p.intervalFields(t)
		// In INTERVAL '2 days' days, the last word is an alias.
		if _, err := strconv.ParseFloat(value.Text, 64); err == nil && t.Unit == "" && p.isUnit() {
			t.Unit = p.unit()
		}
	}
	return &Cast{At: t.At, X: value, Type: t}
}

// countedInterval parses INTERVAL 5 DAYS or INTERVAL (n) DAYS.
func (p *parser) countedInterval() Expr {
	at := p.at()
	p.next()
	count := p.primary()
	if digits, ok := LiteralText(count, Number); ok {
		return &Cast{At: at, X: &Literal{At(count.Pos()), String, digits}, Type: &Type{At: at, Name: "interval", Unit: p.unit()}}
	}
	return &Call{At: at, Name: "to_" + p.unit() + "s", Args: []Expr{count}}
}

var (
	standardUnits = []string{"year", "month", "day", "hour", "minute", "second"}
	otherUnits    = []string{"millennium", "century", "decade", "quarter", "week", "millisecond", "microsecond"}
)

func (p *parser) isUnit() bool {
	singular := strings.TrimSuffix(p.word(0), "s")
	return slices.Contains(standardUnits, singular) || slices.Contains(otherUnits, singular)
}

func (p *parser) unit() string {
	if !p.isUnit() {
		panic(p.unexpected("a unit, such as DAY"))
	}
	return strings.TrimSuffix(p.next().text, "s")
}

// intervalFields parses the standard's optional DAY, DAY TO SECOND(3) and so on.
func (p *parser) intervalFields(t *Type) {
	t.Unit = p.acceptOneOf(standardUnits...)
	if t.Unit != "" && p.accept("to") {
		t.Unit += " to " + p.expectOneOf(standardUnits...)
	}
	if t.Unit != "" && p.is("(") {
		t.Modifiers = bracketedList(p, p.integer)
	}
}
