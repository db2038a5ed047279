package matrix

import (
	"math"
	"slices"
	"strings"

	"github.com/runink/runink/tools/differential/exceptions"
)

// Under PostgreSQL's dialect, an answer must have PostgreSQL's value. Types are judged in the default dialect.

// postgresOutcome is like newOutcome, for a query in PostgreSQL's dialect.
func postgresOutcome(c *call, in input, x comparison) outcome {
	failsAlone := x.got.status != answered && alike(x.meaning, x.other) && !matches(`division by zero|in PostgreSQL|a computed format|out of range for DECIMAL\(38`, x.got.message)
	if x.got.status == crashed || failsAlone {
		return newOutcome(c, in, x)
	}
	if x.got.typ == "INTERVAL" || x.got.typ == "INTERVAL[]" && x.other.typ == x.got.typ { // It has passed through a cast to text.
		x.got.column = respellIntervals(x.got.column)
	}
	o := outcome{comparison: comparison{got: x.got, meaning: x.other, other: x.meaning}, call: c, in: in}
	switch {
	case x.got.status != answered || x.other.status != answered || x.got.typ == "BLOB[]" || x.got.typ == "JSON[]": // Their notation is not compared.
		o.verdict = open
	case alike(x.got, x.other):
		o.verdict = right
	default:
		o.verdict = wrongValue
		o = o.exceptedBy(failure{o.comparison, o.verdict, c.op, c.types, o.query()}.excuseInPostgres())
	}
	return o
}

func respellIntervals(c column) column {
	respelled := column{typ: c.typ}
	for _, v := range c.values {
		if v != nil {
			v = new(intervalWords.Replace(*v))
		}
		respelled.values = append(respelled.values, v)
	}
	return respelled
}

// excuseInPostgres is like excuse, where meaning is PostgreSQL's answer.
func (f failure) excuseInPostgres() exceptions.Exception {
	switch {
	case f.isUnspecified(), f.is("ntile") && matches(`ntile\([^)]*\bx\d`, f.query), f.is("op_shift") && !alike(f.meaning, f.other):
		return exceptions.Unspecified
	case f.is("right") && strings.Contains(f.query, "-2147483648"), f.is("age") && strings.Contains(f.query, "infinity"), f.roundsShareOfMonth(), f.passesThroughDouble(), f.roundsOneSideOfIn():
		return exceptions.OracleFault
	case f.changesDepth(), f.is("unnest|op_contains|subscript") && strings.Contains(f.query, "[][]"):
		return exceptions.ListDepth
	case f.isFloatStatistic():
		return exceptions.FloatStatistics
	case f.isAlikeInBothDialects():
		return exceptions.InBothDialects
	case f.is("lower|upper|initcap|like|regex.*") && matches(`[^[:ascii:]]`, f.query): // The server has the locale C.
		return exceptions.Characters
	case f.roundsDown() || strings.Contains(f.query, ":59.9999999'"):
		return exceptions.Nanoseconds
	case f.printsJSON():
		return exceptions.JSONText
	case f.is("to_char") && strings.Contains(f.query, "''"), strings.Contains(f.query, "TRY_CAST") && (f.got.isNull() || strings.Contains(f.got.String(), "NULL")) && matches(`NaN|Infinity|0x1F|'\.5'`, f.query+f.meaning.String()):
		return exceptions.StrictFormat
	}
	return exceptions.None
}

func (f failure) isAlikeInBothDialects() bool {
	hasStructOfNulls := strings.Contains(f.query, "NULL}") && f.is("op_null|op_case|op_in")
	isInexact := matches(`\b(pow|power|exp|ln|log|log10|sqrt|degrees|stddev\w*|var\w*)\(| \^ `, f.query) && (f.meaning.typ == "DECIMAL" || strings.HasSuffix(f.types[0], "()"))
	indexesScalar := f.is("json_arrow") && f.got.isNull() && !matches(`'[[{]`, f.query)
	hasOtherScale := f.meaning.typ == "DECIMAL" && f.is("op_divide|op_multiply|avg|quotient_of_sum") && f.differsByAtMost(max(lastDigit(f.got.typ), lastDigitOf(f.meaning)))
	isSingle := strings.Contains(f.query, "REAL") && strings.HasPrefix(f.got.typ, "DOUBLE")
	hasNoParts := f.is("extract|date_part") && strings.Contains(f.query, "infinity") && f.got.isNull()
	keepsStructs := f.is("unnest") && strings.Contains(f.query, "STRUCT")
	return hasStructOfNulls || indexesScalar || keepsStructs || hasNoParts || isInexact || hasOtherScale || isSingle
}

// passesThroughDouble reports whether PostgreSQL has lost the last microsecond of a time that it computes with doubles.
func (f failure) passesThroughDouble() bool {
	return f.is("op_multiply|make_interval") && f.got.typ == "INTERVAL" && matches(`\d{12}|\d{7}\.\d`, f.query) && f.differsByAtMost(0.1) ||
		f.is("avg") && f.got.typ == "INTERVAL" && matches(`\d{6} days`, f.got.String()) && f.differsByAtMost(1e-4) ||
		f.is("to_timestamp") && f.differsOnlyIn(func(text string) string { return text[:min(len(text), len("1970-01-01 00:00:00.0000"))] })
}

// roundsOneSideOfIn reports whether PostgreSQL has made a list with a REAL into an array of that type, and has compared
// it with a double. A value then differs from itself.
func (f failure) roundsOneSideOfIn() bool {
	return f.is("op_in") && strings.Contains(f.query, "REAL") && alike(f.got, f.other)
}

// printsJSON reports whether a text differs only in how it spaces and orders JSON.
func (f failure) printsJSON() bool {
	return matches("(?i)json", f.query) && f.differsOnlyIn(func(text string) string {
		return string(slices.Sorted(slices.Values([]byte(strings.ReplaceAll(text, " ", "")))))
	})
}

// lastDigitOf returns the greatest value that the last digit has in some numbers.
func lastDigitOf(a answer) (unit float64) {
	for _, v := range a.values {
		if v != nil {
			_, fraction, _ := strings.Cut(*v, ".")
			unit = max(unit, math.Pow10(-len(fraction)))
		}
	}
	return unit
}

// quotientOfSum shows whether a sum is an integer or a decimal.
func quotientOfSum() *operation {
	return untyped("quotient_of_sum", aggregate, "sum({0}) / count(*)", "sum({0} + 1) / count(*)")
}
