package differential

import (
	"slices"
	"strings"
)

// form describes an operator or function. Its SQL must follow SQL's null semantics. The macros are defined in
// differences.go.
type form struct {
	// signature has one letter per argument, then ">" and a letter for the result. In addition to the kind letters,
	// I, D and N stand for an integer, a decimal and any number that is converted to a float; n is a small integer;
	// and c is a non-empty string constant.
	signature   string
	dsl, sql    string
	traits      traits
	unspecified string // SQL condition under which the docs allow more than one result
	scale       int    // scale of a decimal result; 0 means the first argument's scale
}

type traits int

const (
	canReject   traits = 1 << iota // rejects the row when its SQL yields null
	returnsNull                    // accepts and returns null
	inexact                        // the last digits depend on the math library
)

func (f form) result() kind { return kind(f.signature[len(f.signature)-1]) }

func formsOf(k kind, isInexact bool) []form {
	return slices.DeleteFunc(slices.Clone(forms), func(f form) bool { return f.result() != k || (f.traits&inexact != 0) != isInexact })
}

var comparisons = []string{"==", "!=", "<", "<=", ">", ">="}

const (
	zerosDiffer = "{0} = {1} AND signbit({0}) != signbit({1})"
	// Such an integer may have been rounded. The row is then rejected only if the value is the result of a derive.
	secondMayRound = "abs({1}) >= 9007199254740992"
	// The docs do not specify whether a decimal may be written as 007, .5, 5. or 1e3.
	unusualDecimal = "regexp_matches(trim_space({0}), '^[+-]?(0[0-9]|[.][0-9]|[0-9]+[.]$|[0-9.]+[eE][+-]?[0-9])')"
	// Time zone databases disagree about the distant past.
	zoneRulesDiffer = "year({0}) NOT BETWEEN 1969 AND 9998"
	// A duration is a 64-bit count of nanoseconds, and files support the years 1 to 9999.
	longDuration   = "abs(epoch_us({0}) - epoch_us({1})) > 2e15"
	timeOutOfRange = " NOT BETWEEN TIMESTAMP '0001-01-01' AND TIMESTAMP '9999-12-31 23:59:59.999999'"
)

var forms = slices.Concat(operators(), []form{
	{signature: "i>i", dsl: "(-{0})", sql: "try(-({0}))", traits: canReject},
	{signature: "f>f", dsl: "(-{0})", sql: "(-({0}))"},
	{signature: "d>d", dsl: "(-{0})", sql: "(-({0}))"},
	{signature: "ii>i", dsl: "({0} % {1})", sql: "(({0})::HUGEINT % {1})::BIGINT", traits: canReject},
	{signature: "NN>f", dsl: "({0} / {1})", sql: "({0} / {1})"},
	{signature: "NN>f", dsl: "({0} ** {1})", sql: "pow({0}, {1})", traits: inexact},
	{signature: "fD>f", dsl: "(abs({0}) * {1})", sql: "(abs({0}) * {1})"},
	{signature: "ss>s", dsl: "({0} + {1})", sql: "({0} || {1})"},
	{signature: "b>b", dsl: "(not {0})", sql: "(NOT {0})"},
	{signature: "bb>b", dsl: "({0} == {1})", sql: "({0} = {1})"},
	{signature: "i>b", dsl: "({0} in [1, 7, -3, 9223372036854775807])", sql: "({0} IN (1, 7, -3, 9223372036854775807))"},
	{signature: "f>b", dsl: "({0} not in [0, 1.5])", sql: "({0} NOT IN (0e0, 15e-1))"},
	{signature: "d>b", dsl: "({0} in [1, 0.25])", sql: "({0} IN (1, 0.25))", unspecified: "abs({0}) > 1e15"},
	{signature: "s>b", dsl: "({0} in ['a', '', '12'])", sql: "({0} IN ('a', '', '12'))"},
	{signature: "sl>b", dsl: "({0} in {1})", sql: "list_contains({1}, {0})"},
	{signature: "ss>b", dsl: "({0} contains {1})", sql: "contains({0}, {1})"},
	{signature: "ss>b", dsl: "({0} startsWith {1})", sql: "starts_with({0}, {1})"},
	{signature: "ss>b", dsl: "({0} not endsWith {1})", sql: "(NOT ends_with({0}, {1}))"},
	{signature: "s>b", dsl: "({0} matches '^.$')", sql: "regexp_matches({0}, '^.$')"},
	{signature: "s>b", dsl: "({0} not matches 'a.*b')", sql: "(NOT regexp_matches({0}, 'a.*b'))"},
	{signature: "s>b", dsl: "({0} matches '(?i)^a|[0-9]$')", sql: "regexp_matches({0}, '(?i)^a|[0-9]$')"},

	{signature: "s>i", dsl: "len({0})", sql: "length({0})"},
	{signature: "s>s", dsl: "lower({0})", sql: "lower({0})"},
	{signature: "s>s", dsl: "upper({0})", sql: "upper({0})"},
	{signature: "s>s", dsl: "trim({0})", sql: "trim_space({0})"},
	{signature: "ss>s", dsl: "trimPrefix({0}, {1})", sql: "substr({0}, starts_with({0}, {1})::INTEGER * length({1}) + 1)"},
	{signature: "ss>s", dsl: "trimSuffix({0}, {1})", sql: "left({0}, length({0}) - ends_with({0}, {1})::INTEGER * length({1}))"},
	{signature: "ss>b", dsl: "hasPrefix({0}, {1})", sql: "starts_with({0}, {1})"},
	{signature: "ss>b", dsl: "hasSuffix({0}, {1})", sql: "ends_with({0}, {1})"},
	{signature: "ss>i", dsl: "indexOf({0}, {1})", sql: "(instr({0}, {1}) - 1)"},
	{signature: "sn>s", dsl: "substring({0}, {1})", sql: "text_from({0}, {1})"},
	{signature: "snn>s", dsl: "substring({0}, {1}, abs({2}))", sql: "left(text_from({0}, {1}), abs({2}))"},
	{signature: "scn>s", dsl: "splitPart({0}, {1}, {2})", sql: "text_part({0}, {1}, {2})"},
	{signature: "scs>s", dsl: "replace({0}, {1}, {2})", sql: "replace({0}, {1}, {2})"},
	{signature: "snc>s", dsl: "padLeft({0}, {1}, {2})", sql: "lpad({0}, strict_max({1}, length({0}))::INTEGER, {2})"},
	{signature: "snc>s", dsl: "padRight({0}, {1}, {2})", sql: "rpad({0}, strict_max({1}, length({0}))::INTEGER, {2})"},
	{signature: "s>s", dsl: "extract({0}, '[0-9]+')", sql: "nullif(regexp_extract({0}, '[0-9]+'), '')", traits: returnsNull},
	{signature: "s>s", dsl: "extract({0}, '(.)[,;](.)', 2)", sql: "nullif(regexp_extract({0}, '(.)[,;](.)', 2), '')", traits: returnsNull},
	{signature: "s>s", dsl: "replacePattern({0}, '([ab])(.)', '$2-$1')", sql: `regexp_replace({0}, '([ab])(.)', '\2-\1', 'g')`},

	{signature: "i>i", dsl: "abs({0})", sql: "try(abs({0}))", traits: canReject},
	{signature: "f>f", dsl: "abs({0})", sql: "abs({0})"},
	{signature: "d>d", dsl: "abs({0})", sql: "abs({0})"},
	{signature: "nn>i", dsl: "div({0}, {1})", sql: "(({0})::BIGINT // {1})", traits: canReject},
	{signature: "i>i", dsl: "sign({0})", sql: "sign({0})::BIGINT"},
	{signature: "d>i", dsl: "sign({0})", sql: "sign({0})::BIGINT"},
	{signature: "f>f", dsl: "sign({0})", sql: "unless_nan({0}, sign({0})::DOUBLE)"},
	{signature: "ii>i", dsl: "min({0}, {1})", sql: "strict_min({0}, {1})"},
	{signature: "ii>i", dsl: "max({0}, {1})", sql: "strict_max({0}, {1})"},
	{signature: "ff>f", dsl: "min({0}, {1})", sql: "(-strict_max(-({0}), -({1})))", unspecified: zerosDiffer},
	{signature: "fI>f", dsl: "max({0}, {1})", sql: "strict_max({0}, {1})", unspecified: zerosDiffer + " OR " + secondMayRound},
	{signature: "f>f", dsl: "floor({0})", sql: "floor({0})"},
	{signature: "f>f", dsl: "ceil({0})", sql: "ceil({0})"},
	{signature: "f>f", dsl: "round({0})", sql: "round({0})"},
	{signature: "fn>f", dsl: "round({0}, {1})", sql: "round({0}, ({1})::INTEGER)", traits: inexact, unspecified: "abs({0}) > 1e300"},
	{signature: "d>d", dsl: "round(-{0}, 1)", sql: "round(-({0}), 1)", traits: canReject, scale: 1},
	{signature: "N>f", dsl: "sqrt({0})", sql: "ieee_sqrt({0})"},
	{signature: "N>f", dsl: "exp({0})", sql: "exp({0})", traits: inexact},
	{signature: "N>f", dsl: "log({0})", sql: "ieee_log({0})", traits: inexact},
	{signature: "N>f", dsl: "log10({0})", sql: "(ieee_log({0}) / ln(10))", traits: inexact},

	{signature: "tu>t", dsl: "({0} + {1})", sql: "({0} + to_microseconds({1}))", unspecified: "{0} + to_microseconds({1})" + timeOutOfRange},
	{signature: "tu>t", dsl: "({0} - {1})", sql: "({0} - to_microseconds({1}))", unspecified: "{0} - to_microseconds({1})" + timeOutOfRange},
	{signature: "tt>u", dsl: "({0} - {1})", sql: "(epoch_us({0}) - epoch_us({1}))", unspecified: longDuration},
	{signature: "uu>u", dsl: "({0} + {1})", sql: "({0} + {1})"},
	{signature: "n>u", dsl: "(duration('90m') * {0})", sql: "(5400000000 * {0})"},
	{signature: "u>u", dsl: "duration(string({0}))", sql: "{0}"},
	{signature: "n>u", dsl: "(tryDuration(string({0}) + 's') ?? duration('1h'))", sql: "coalesce(1000000 * {0}, 3600000000)"},
	{signature: "t>i", dsl: "year({0})", sql: "year({0})"},
	{signature: "t>i", dsl: "month({0})", sql: "month({0})"},
	{signature: "t>i", dsl: "day({0})", sql: "day({0})"},
	{signature: "t>i", dsl: "weekday({0})", sql: "isodow({0})"},
	{signature: "t>i", dsl: "week({0})", sql: "week({0})"},
	{signature: "t>i", dsl: "weekYear({0})", sql: "isoyear({0})"},
	{signature: "t>i", dsl: "toUnix({0})", sql: "epoch(date_trunc('second', {0}))::BIGINT"},
	{signature: "t>t", dsl: "fromUnix(toUnix({0}))", sql: "date_trunc('second', {0})"},
	{signature: "t>i", dsl: "hour({0})", sql: "hour({0})"},
	{signature: "t>i", dsl: "minute({0})", sql: "minute({0})"},
	{signature: "t>i", dsl: "second({0})", sql: "second({0})"},
	{signature: "t>s", dsl: "format({0}, '02.01.2006 15:04')", sql: "strftime({0}, '%d.%m.%Y %H:%M')"},
	{signature: "t>t", dsl: "local({0}, 'Europe/Berlin')", sql: "timezone('Europe/Berlin', timezone('UTC', {0}))", unspecified: zoneRulesDiffer},
	{signature: "t>t", dsl: "utc({0}, 'America/New_York')", sql: "timezone('UTC', timezone('America/New_York', {0}))", unspecified: zoneRulesDiffer},
	{signature: "tn>t", dsl: "addMonths({0}, {1})", sql: "({0} + to_months(({1})::INTEGER))", unspecified: "{0} + to_months(({1})::INTEGER)" + timeOutOfRange},
	{signature: "tt>i", dsl: "monthsBetween({0}, {1})", sql: "date_diff('month', {0}, {1})"},
	{signature: "tt>i", dsl: "daysBetween({0}, {1})", sql: "(({1})::DATE - ({0})::DATE)"},
	{signature: "u>f", dsl: "hours({0})", sql: "({0} / 36e8)", traits: inexact},
	{signature: "u>f", dsl: "minutes({0})", sql: "({0} / 6e7)", traits: inexact},
	{signature: "u>f", dsl: "seconds({0})", sql: "({0} / 1e6)", traits: inexact},

	{signature: "sc>l", dsl: "split({0}, {1})", sql: "text_parts({0}, {1})"},
	{signature: "lc>s", dsl: "join({0}, {1})", sql: "CASE WHEN len({0}) = 0 THEN '' ELSE array_to_string({0}, {1}) END"},
	{signature: "l>i", dsl: "count({0})", sql: "len({0})"},
	{signature: "l>i", dsl: "count(values({0}))", sql: "len({0})"},
	{signature: "l>s", dsl: "get({0}, '1')", sql: "({0})[2]", traits: returnsNull},
	{signature: "i>s", dsl: "(get(json('[0, ' + string({0}) + ']'), '1') ?? '')", sql: "coalesce(({0})::VARCHAR, '')"},

	{signature: "f>i", dsl: "int({0})", sql: "try_cast(trunc({0}) AS BIGINT)", traits: canReject},
	{signature: "d>i", dsl: "int({0})", sql: "try_cast(trunc({0}) AS BIGINT)", traits: canReject},
	{signature: "s>i", dsl: "int({0})", sql: "text_integer({0})", traits: canReject},
	{signature: "s>i", dsl: "tryInt({0})", sql: "text_integer({0})", traits: returnsNull},
	{signature: "N>f", dsl: "float({0})", sql: "{0}"},
	{signature: "s>f", dsl: "float({0})", sql: "text_float({0})", traits: canReject},
	{signature: "s>f", dsl: "tryFloat({0})", sql: "text_float({0})", traits: returnsNull},
	{signature: "f>f", dsl: "float(string({0}))", sql: "finite({0})", traits: canReject},
	{signature: "i>s", dsl: "string({0})", sql: "({0})::VARCHAR"},
	{signature: "d>s", dsl: "string({0})", sql: "({0})::VARCHAR"},
	{signature: "b>s", dsl: "string({0})", sql: "({0})::VARCHAR"},
	{signature: "t>s", dsl: "string({0})", sql: "time_text({0})"},
	{signature: "i>d", dsl: "decimal({0} + 0, 2)", sql: "{0}", traits: canReject, scale: 2},
	{signature: "f>d", dsl: "decimal({0}, 2)", sql: "float_decimal({0})", traits: canReject, scale: 2, unspecified: "abs({0}) BETWEEN 1e28 AND 1e36"},
	{signature: "s>d", dsl: "decimal({0}, 1)", sql: "text_decimal({0})", traits: canReject, scale: 1, unspecified: unusualDecimal},
	{signature: "s>d", dsl: "tryDecimal({0}, 1)", sql: "text_decimal({0})", traits: returnsNull, scale: 1, unspecified: unusualDecimal + " OR regexp_matches({0}, '[0-9]{18}')"},
	{signature: "t>t", dsl: "time(string({0}))", sql: "{0}"},
	{signature: "t>t", dsl: "date({0})", sql: "({0})::DATE::TIMESTAMP"},
	{signature: "s>t", dsl: "tryTime({0}, '2006-01-02')", sql: "text_date({0})", traits: returnsNull},
})

// operators returns the forms that differ only in their operator or unit.
func operators() []form {
	var out []form
	for _, op := range []string{"+", "-", "*"} {
		template := "({0} " + op + " {1})"
		out = append(out, form{signature: "ii>i", dsl: template, sql: "try_cast(({0})::HUGEINT " + op + " {1} AS BIGINT)", traits: canReject})
		out = append(out, out[len(out)-1], form{signature: "ff>f", dsl: template, sql: template}, form{signature: "If>f", dsl: template, sql: template})
	}
	for _, op := range comparisons {
		template := "({0} " + op + " {1})"
		floats := "without_nan(" + template + ", {0}, {1})"
		if op == "!=" {
			floats = "(NOT " + strings.Replace(floats, "!=", "=", 1) + ")"
		}
		for _, signature := range []string{"ii>b", "ii>b", "ss>b", "tt>b", "uu>b"} {
			out = append(out, form{signature: signature, dsl: template, sql: template})
		}
		out = append(out, form{signature: "ff>b", dsl: template, sql: floats}, form{signature: "fI>b", dsl: template, sql: floats})
	}
	for _, unit := range []string{"millisecond", "second", "minute", "hour", "day", "week", "month", "quarter", "year"} {
		out = append(out, form{signature: "t>t", dsl: "truncate({0}, '" + unit + "')", sql: "date_trunc('" + unit + "', {0})::TIMESTAMP"})
	}
	return out
}
