package differential

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/tools/duckdb"
)

// term is an expression in both the DSL and SQL. Its SQL follows SQL's null semantics and never raises an error.
type term struct {
	valueType
	dsl, value  string
	rejects     string // SQL condition under which the term rejects the row; empty means never
	caveats     []caveat
	widened     bool // an integer or decimal used where a float is expected
	returnsNull bool // contains nil or a function that can return null
}

func (x term) withCaveats(caveats ...caveat) term {
	x.caveats = slices.Concat(x.caveats, caveats)
	return x
}

// rejectsOrNull returns the rejection condition for a context that does not accept null.
func (x term) rejectsOrNull() string { return anyOf(x.rejects, x.value+" IS NULL") }

// scope generates expressions over the columns of a stream.
type scope struct {
	stream
	sqlNulls bool // operators return null for a null operand instead of rejecting the row
}

func (t *trial) scope(s stream) scope { return scope{s, t.sqlNulls} }

// condition generates a boolean expression. It prefers expressions that read a column, because a constant keeps
// either all rows or none.
func (s scope) condition(d partRand) term {
	x := s.root(d, boolean)
	for try := 0; try < 3 && !strings.Contains(x.dsl, "_"); try++ {
		x = s.root(d, boolean)
	}
	return x
}

// term generates an expression of kind k with at most depth levels of operators.
func (s scope) term(d partRand, k kind, depth int) term {
	d, ok := d.part()
	leaf := s.leaf(d.fork(), k)
	if !ok || depth == 0 || d.oneIn(5) {
		return leaf
	}
	switch d.IntN(10) {
	case 0:
		return s.choice(d, k, depth-1)
	case 1:
		return s.orElse(d, k, depth-1)
	case 2, 3, 4, 5:
		switch k {
		case boolean:
			return pick(d, s.logic, s.logic, s.nullTest, s.decimalComparison)(d, depth-1)
		case decimal:
			return s.decimalArithmetic(d, depth-1)
		}
	}
	forms := formsOf(k, false)
	f, alternative := pick(d, forms...), pick(d, forms...)
	if len(s.columnsOfKind(f.signature[:1])) == 0 { // no column has the argument's kind, so f would get mostly constants
		f = alternative
	}
	return s.call(d, f, depth-1)
}

// root generates the top-level expression for a new column. Unlike term, it may return an inexact expression.
func (s scope) root(d partRand, k kind) term {
	if d, ok := d.part(); ok && k == float && d.oneIn(3) {
		return s.call(d, pick(d, formsOf(k, true)...), 1)
	}
	return s.term(d, k, 1+d.IntN(3))
}

// constants holds pairs of equivalent DSL and SQL literals.
var constants = map[kind][][2]string{
	integer:   {{"0", "0::BIGINT"}, {"1", "1::BIGINT"}, {"2", "2::BIGINT"}, {"7", "7::BIGINT"}, {"2048", "2048::BIGINT"}, {"(-3)", "(-3)::BIGINT"}, {"4294967296", "4294967296"}},
	float:     {{"0.0", "0e0"}, {"1.5", "15e-1"}, {"0.1", "1e-1"}, {"(-2.5)", "(-25e-1)"}, {"100.0", "1e2"}},
	decimal:   {{"decimal('1.50', 2)", "1.50::DECIMAL(38,2)"}, {"decimal('-0.05', 2)", "(-0.05)::DECIMAL(38,2)"}},
	boolean:   {{"true", "true"}, {"false", "false"}},
	timestamp: {{"date('2024-02-29')", "TIMESTAMP '2024-02-29'"}, {"time('2024-02-29 18:05:30')", "TIMESTAMP '2024-02-29 18:05:30'"}},
	duration:  {{"duration('24h')", "86400000000"}, {"duration('-90m')", "(-5400000000)"}, {"duration('1us')", "1::BIGINT"}},
	textList:  {{"split('a;b', ';')", "['a', 'b']"}},
}

func constant(k kind, dsl, sql string) term {
	return term{valueType: valueType{kind: k}, dsl: dsl, value: sql}
}

func textConstant(s string) term { return constant(text, "'"+s+"'", duckdb.Quote(s)+"::VARCHAR") }

func (c column) term() term { return term{valueType: c.valueType, dsl: c.name, value: c.name} }

func (s scope) leaf(d partRand, k kind) term {
	if c, ok := d.column(s.columnsOfKind(string(k))); !d.oneIn(8) && ok {
		return c.term()
	}
	if k == text {
		return textConstant(pick(d, "", "a", "b", "ä", "12", "a,b"))
	}
	c := pick(d, constants[k]...)
	x := constant(k, c[0], c[1])
	if k == decimal {
		x.scale = 2
	}
	return x
}

// combine builds a term from args. In the templates, {0} is the first argument.
func combine(k kind, dsl, sql string, args ...term) term {
	x := term{valueType: valueType{kind: k}, dsl: fill(dsl, args, func(a term) string { return a.dsl }), value: fillSQL(sql, args)}
	for _, a := range args {
		x.caveats, x.returnsNull = append(x.caveats, a.caveats...), x.returnsNull || a.returnsNull
	}
	return x
}

func fillSQL(template string, args []term) string {
	return fill(template, args, func(a term) string { return a.value })
}

func fill(template string, args []term, side func(term) string) string {
	var pairs []string
	for i, a := range args {
		pairs = append(pairs, fmt.Sprintf("{%d}", i), side(a))
	}
	return strings.NewReplacer(pairs...).Replace(template)
}

// strict adds the rejection conditions of a strict operator to x. A strict operator evaluates all of its arguments,
// and is null if any argument is null. If canReject is set, a null result for non-null arguments means that the
// operator rejects the row.
func (s scope) strict(x term, canReject bool, args ...term) term {
	var present []string
	for _, a := range args {
		present = append(present, a.value+" IS NOT NULL")
		if s.sqlNulls || canReject {
			x.rejects = anyOf(x.rejects, a.rejects)
		} else {
			x.rejects = anyOf(x.rejects, a.rejectsOrNull())
		}
	}
	switch {
	case canReject && s.sqlNulls:
		x.rejects = anyOf(x.rejects, strings.Join(append(present, x.value+" IS NULL"), " AND "))
	case canReject:
		x.rejects = x.rejectsOrNull()
	}
	return x
}

// requiredOperand returns the rejection condition for an operand that must not be null.
func (s scope) requiredOperand(x term) string {
	if s.sqlNulls {
		return x.rejects
	}
	return x.rejectsOrNull()
}

// nullShortCircuit returns the caveat that, with SQL null semantics, an operator with a null operand may skip
// evaluating its other operands.
func (s scope) nullShortCircuit(x term) caveat {
	if !s.sqlNulls {
		return unspecifiedIf("")
	}
	nulls := []string{strconv.FormatBool(x.returnsNull)}
	for _, c := range s.columns {
		if strings.Contains(x.dsl, c.name) {
			nulls = append(nulls, c.name+" IS NULL")
		}
	}
	return unspecifiedIf(rejectsIf(anyOf(nulls...), x.rejects))
}

// rejectsIf restricts a rejection condition to the rows for which the operand is evaluated.
func rejectsIf(condition, rejects string) string {
	if rejects == "" {
		return ""
	}
	return "(" + condition + " AND " + rejects + ")"
}

func (s scope) logic(d partRand, depth int) term {
	a, b := s.term(d, boolean, depth), s.term(d, boolean, depth)
	op := pick(d, [3]string{"and", "AND", "FALSE"}, [3]string{"or", "OR", "TRUE"}, [3]string{"&&", "AND", "FALSE"}, [3]string{"||", "OR", "TRUE"})
	if d.oneIn(20) {
		b = constant(boolean, "fail('invalid')", "NULL::BOOLEAN")
		b.rejects = "true"
	}
	x := combine(boolean, "({0} "+op[0]+" {1})", "({0} "+op[1]+" {1})", a, b)
	x.rejects = anyOf(s.requiredOperand(a), rejectsIf(a.value+" IS NOT "+op[2], s.requiredOperand(b)))
	return x
}

func (s scope) choice(d partRand, k kind, depth int) term {
	c := s.term(d, boolean, depth)
	a, b := s.term(d, k, depth), s.term(d, k, depth)
	if d.oneIn(3) {
		b = term{valueType: valueType{kind: k, scale: a.scale, nullable: true}, dsl: "nil", value: "NULL", returnsNull: true}
	}
	a, b = sameScale(a, b)
	if d.oneIn(2) {
		a, b = b, a
	}
	x := combine(k, "({0} ? {1} : {2})", "CASE WHEN {0} THEN {1} ELSE {2} END", c, a, b)
	x.rejects = anyOf(s.requiredOperand(c), rejectsIf(c.value+" IS TRUE", a.rejects), rejectsIf(c.value+" IS NOT TRUE", b.rejects))
	x.scale, x.nullable = a.scale, a.nullable || b.nullable
	return x
}

// nullable tries to generate an expression that can be null, and reports whether it succeeded.
func (s scope) nullable(d partRand, k kind, depth int) (term, bool) {
	c, ok := d.column(slices.DeleteFunc(s.columnsOfKind(string(k)), func(c column) bool { return !c.nullable }))
	if x := s.term(d, k, depth); x.nullable || !ok {
		return x, x.nullable
	}
	return c.term(), true
}

func (s scope) orElse(d partRand, k kind, depth int) term {
	a, ok := s.nullable(d, k, depth)
	if !ok {
		return a
	}
	a, b := sameScale(a, s.term(d, k, depth))
	// Whether coalesce returns null depends on whether b is nullable, which is not always known.
	x := combine(k, "({0} ?? {1})", "coalesce({0}, {1})", a, b)
	if d.oneIn(2) && b.nullable {
		x = combine(k, "coalesce({0}, {1})", "coalesce({0}, {1})", a, b)
		x.returnsNull = true
	}
	x.rejects = anyOf(a.rejects, rejectsIf(a.value+" IS NULL", b.rejects))
	x.scale, x.nullable = a.scale, b.nullable
	return x
}

func (s scope) nullTest(d partRand, depth int) term {
	a, ok := s.nullable(d, pick(d, integer, float, decimal, text, boolean, timestamp), depth)
	if !ok {
		return s.leaf(d, boolean)
	}
	test := pick(d, [2]string{"({0} == nil)", "IS"}, [2]string{"isNull({0})", "IS"}, [2]string{"({0} != nil)", "IS NOT"})
	x := combine(boolean, test[0], "({0} "+test[1]+" NULL)", a)
	x.rejects = a.rejects
	return x
}

// call generates a call of an operator or function from the table in functions.go.
func (s scope) call(d partRand, f form, depth int) term {
	var args []term
	letters, _, _ := strings.Cut(f.signature, ">")
	for _, letter := range letters {
		args = append(args, s.argument(d.fork(), letter, depth))
	}
	x := combine(f.result(), f.dsl, f.sql, args...)
	x.inexact = f.traits&inexact != 0
	if x.kind == decimal {
		x.scale = cmp.Or(f.scale, args[0].scale)
	}
	if f.unspecified != "" {
		x = x.withCaveats(unspecifiedIf(fillSQL(f.unspecified, args)))
	}
	if constant := func(a term) bool { return !strings.Contains(a.dsl, "_") }; f.signature == "ff>b" && constant(args[0]) != constant(args[1]) {
		x = x.withCaveats(unspecifiedIf(fillSQL("({0} <> {1} AND try_cast({0} AS FLOAT) = try_cast({1} AS FLOAT))", args))) // the column may be a float32
	}
	if x.kind == decimal && f.traits&(canReject|returnsNull) != 0 {
		x = withScale(x, x.scale)
	}
	// If float() is applied to a widened nullable value, it is treated as a function that can return null.
	if f.traits&returnsNull != 0 || f.dsl == "float({0})" && args[0].widened && args[0].returnsNull && args[0].nullable { // it also accepts null
		x.rejects, x.nullable, x.returnsNull = args[0].rejects, true, true
		return x
	}
	return s.strict(x, f.traits&canReject != 0, args...)
}

// argument generates an argument for one letter of a signature.
func (s scope) argument(d partRand, letter rune, depth int) term {
	switch letter {
	case 'I':
		return asFloat(s.term(d, integer, depth))
	case 'D':
		return asFloat(s.term(d, decimal, depth))
	case 'N':
		return asFloat(s.term(d, pick(d, integer, float, float, decimal), depth))
	case 'c':
		return textConstant(pick(d, "a", ",", ";", "ab", "ä", " "))
	case 'n':
		if a := s.term(d, integer, min(depth, 1)); d.oneIn(3) {
			return s.strict(combine(integer, "({0} % 5)", "({0} % 5)", a), false, a)
		}
		n := fmt.Sprint("(", d.IntN(9)-3, ")")
		return constant(integer, n, n+"::BIGINT")
	}
	return s.term(d, kind(letter), depth)
}

// asFloat converts a number for use where a float is expected.
func asFloat(x term) term {
	if x.kind == decimal { // DuckDB converts the integer and fractional parts separately
		x = x.withCaveats(unspecifiedIf(fmt.Sprintf("abs(%s) > 9e%d", x.value, 15-x.scale)))
	}
	x.widened = x.kind != float
	x.kind, x.scale, x.value = float, 0, "("+x.value+")::DOUBLE"
	return x
}
