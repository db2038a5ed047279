package matrix

import (
	"regexp"
	"slices"
	"strings"

	"github.com/runink/runink/tools/differential/exceptions"
)

var (
	narrowType     = regexp.MustCompile(`^(U?(TINYINT|SMALLINT|INTEGER)|FLOAT)$`)
	narrowOverflow = regexp.MustCompile(`Overflow in \w+ of U?INT(8|16|32)\b|(smallint|integer) out of range`)
)

// excuse returns the exception that explains a failure, or None. Each condition is as narrow as possible, so that it
// hides no bug.
func excuse(op *operation, c comparison, v verdict) exceptions.Exception {
	is := func(names ...string) bool { return slices.Contains(names, op.name) }
	isArithmetic := is("op_add", "op_subtract", "op_multiply", "op_divide", "op_modulo", "op_sign", "op_bits", "op_shift", "mod", "abs", "xor")
	isWide := c.got.typ == "BIGINT" || c.got.typ == "DOUBLE"
	differsOnlyIn := func(normalize func(string) string) bool {
		return v == wrongValue && same(c.got, c.meaning, func(_ string, x, y *string) bool {
			return x != nil && y != nil && normalize(*x) == normalize(*y)
		})
	}
	switch {
	case v == crash:
		return exceptions.None
	case c.meaning.status == crashed:
		return exceptions.OracleFault
	case op.volatile && v == wrongValue, is("list_distinct") && differsOnlyIn(sortTokens):
		return exceptions.Unspecified
	case isArithmetic && isWide && (v == wrongType && narrowType.MatchString(c.meaning.typ) || v == wrongAnswer && narrowOverflow.MatchString(c.meaning.message+c.other.message)):
		return exceptions.WideArithmetic
	case is("op_modulo", "mod") && strings.Contains(c.got.message, "by zero") && c.meaning.isNull():
		return exceptions.DivisionByZero
	case is("substring", "substr") && (v == wrongValue && alike(c.got, c.other) || strings.Contains(c.got.message, "must not be negative")):
		return exceptions.SubstringBounds
	case is("regex_search") && v == wrongValue && alike(c.got, c.other):
		return exceptions.RegexpSearch
	case is("corr") && v == wrongValue && alike(c.got, c.other):
		return exceptions.ConstantCorrelation
	case is("upper", "ucase") && differsOnlyIn(strings.NewReplacer("ẞ", "ß").Replace):
		return exceptions.SharpS
	default:
		return exceptions.None
	}
}

func sortTokens(text string) string {
	return strings.Join(slices.Sorted(slices.Values(tokens(text))), " ")
}
