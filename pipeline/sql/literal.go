package sql

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/logical"
)

func boolLiteral(v bool, at offset) *logical.Expr {
	return logical.Constant(strconv.FormatBool(v), types.Boolean, at)
}

func textLiteral(v string, at offset) *logical.Expr {
	s := logical.Constant(logical.Quoted(v), types.Text, at).With(logical.OpText)
	s.Literal = v
	return s
}

func parameter(name string, typ types.Type, at offset) *logical.Expr {
	return logical.Constant("${"+name+"}", typ, at).With(logical.OpParam)
}

func null(typ types.Type, at offset) *logical.Expr {
	s := logical.Constant("(false ? "+zero(typ, at).Spelling+" : nil)", typ, at).With(logical.OpNull)
	s.ReturnsNull = true
	return s
}

// zero returns a constant that the engine holds like the values of a type.
func zero(typ types.Type, at offset) *logical.Expr {
	switch shape := logical.DeclaredShape(typ); {
	case registry.IsHeldAsDecimal(typ):
		return logical.Constant(fmt.Sprintf("decimal(0, %d)", typ.Scale), typ, at)
	case typ == types.Date:
		return logical.Constant(`date("1970-01-01")`, typ, at)
	case typ == types.Binary:
		return logical.Constant(`sql_to_binary("")`, typ, at)
	case shape != "":
		return logical.Constant("sql_as("+emptyList+", "+logical.Quoted(shape)+")", typ, at)
	}
	return logical.Constant(zeros[expr.KindFor(typ)], typ, at)
}

var zeros = map[types.Kind]string{
	expr.Bool: "false", expr.Int: "0", expr.Float: "0.0", expr.String: `""`, expr.Time: `time("1970-01-01")`, expr.Duration: `duration("0s")`, expr.JSON: emptyList,
}

const timeHint = "write a date as 2024-05-31, and a timestamp as 2024-05-31 18:05:00"

// parseLiteral returns the value of a string literal that stands for another type.
func parseLiteral(s *logical.Expr, t types.Type) types.Value {
	v, err := t.Parse(s.Literal)
	switch {
	case err == nil:
	case t.HasDate():
		fail(s.At, timeHint, "%q is not a valid %s", s.Literal, typeName(t))
	case t == types.Interval:
		fail(s.At, intervalHint, "%q is not a valid interval", s.Literal)
	default:
		fail(s.At, seeTypes, "%v", err)
	}
	return v
}

var decimalPattern = regexp.MustCompile(`^(?:(-)|\+)?0*(\d*)\.?(\d*)$`)

var notFinite = lazyregexp.New(`(?i)^\s*(nan|[-+]?inf(inity)?)\s*$`)

// numberLiteral returns the number with the given digits. It is exact unless it has an exponent or too many digits.
func numberLiteral(digits string, at offset) *logical.Expr {
	digits = strings.ReplaceAll(digits, "_", "")
	if v, err := strconv.ParseInt(digits, 10, 64); err == nil && v != -1<<63 {
		return logical.IntLiteral(v, at)
	}
	v, err := strconv.ParseFloat(digits, 64)
	if err != nil || strings.ContainsAny(digits, "xXnN") {
		fail(at, "write a decimal number, such as 12, 0.5 or 1e6", "%q is not a valid number", digits)
	}
	m := decimalPattern.FindStringSubmatch(digits)
	if m == nil || len(m[2])+len(m[3]) > plan.WideDigits {
		return logical.Constant("("+strconv.FormatFloat(v, 'e', -1, 64)+")", types.Float64, at)
	}
	sign, whole, fraction := m[1], m[2], m[3]
	digits = strings.TrimSuffix(sign+cmp.Or(whole, "0")+"."+fraction, ".")
	typ := types.Decimal(min(max(len(whole), 1)+len(fraction), types.MaxDigits), len(fraction))
	s := logical.Constant(fmt.Sprintf("decimal(%q, %d)", digits, len(fraction)), typ, at)
	s.Op, s.Literal = logical.OpNumber, digits
	s.PlanType = plan.DecimalOf(max(len(whole)+len(fraction), 1), len(fraction))
	return s
}

// shortLiteral returns s as a bare number if it is a decimal literal that is compared with a column of decimals or
// floats. The engine gives such a number the type of the column, and can check it against a file's statistics.
func shortLiteral(s, other *logical.Expr) *logical.Expr {
	const exactDigits = 15
	kind := expr.KindFor(other.Type)
	if s.Op != logical.OpNumber || s.Type.Kind != types.DecimalKind || other.Constant || kind != expr.Float && (kind != expr.Decimal || len(s.Literal) > exactDigits) {
		return s
	}
	v, _ := strconv.ParseFloat(s.Literal, 64) // numberLiteral has parsed it
	return logical.Constant("("+strconv.FormatFloat(v, 'e', -1, 64)+")", other.Type, s.At)
}

var longInteger = lazyregexp.New(`^-?[1-9]\d{38,}$`)
