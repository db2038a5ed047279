package sql

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/registry"
)

func constant(spelling string, typ types.Type, at offset) *scalar {
	return &scalar{op: opConstant, spelling: spelling, typ: typ, constant: true, size: 1, at: at}
}

func boolLiteral(v bool, at offset) *scalar {
	return constant(strconv.FormatBool(v), types.Boolean, at)
}

func intLiteral(v int64, at offset) *scalar {
	s := constant(strconv.FormatInt(v, 10), types.Int64, at).with(opNumber)
	s.literal = s.spelling
	if v < 0 {
		s.spelling = "(" + s.spelling + ")"
	}
	return s
}

func textLiteral(v string, at offset) *scalar {
	s := constant(quoted(v), types.Text, at).with(opText)
	s.literal = v
	return s
}

// quoted returns the spelling of a text.
func quoted(text string) string {
	var b strings.Builder
	for _, r := range text {
		switch {
		case r == '"' || r == '\\':
			b.WriteString(`\` + string(r))
		case r < ' ' || r == '$': // A string must not look like a reference to a parameter.
			fmt.Fprintf(&b, `\u%04x`, r)
		default:
			b.WriteRune(r)
		}
	}
	return `"` + b.String() + `"`
}

func parameter(name string, typ types.Type, at offset) *scalar {
	return constant("${"+name+"}", typ, at).with(opParam)
}

func null(typ types.Type, at offset) *scalar {
	s := constant("(false ? "+zero(typ, at).spelling+" : nil)", typ, at).with(opNull)
	s.returnsNull = true
	return s
}

// zero returns a constant that the engine holds like the values of a type.
func zero(typ types.Type, at offset) *scalar {
	switch shape := declaredShape(typ); {
	case registry.IsHeldAsDecimal(typ):
		return constant(fmt.Sprintf("decimal(0, %d)", typ.Scale), typ, at)
	case typ == types.Date:
		return constant(`date("1970-01-01")`, typ, at)
	case typ == types.Binary:
		return constant(`sql_to_binary("")`, typ, at)
	case shape != "":
		return constant("sql_as("+emptyList+", "+quoted(shape)+")", typ, at)
	}
	return constant(zeros[expr.KindFor(typ)], typ, at)
}

var zeros = map[expr.Kind]string{
	expr.Bool: "false", expr.Int: "0", expr.Float: "0.0", expr.String: `""`, expr.Time: `time("1970-01-01")`, expr.Duration: `duration("0s")`, expr.JSON: emptyList,
}

const timeHint = "write a date as 2024-05-31, and a timestamp as 2024-05-31 18:05:00"

// parseLiteral returns the value of a string literal that stands for another type.
func parseLiteral(s *scalar, t types.Type) types.Value {
	v, err := t.Parse(s.literal)
	switch {
	case err == nil:
	case t.HasDate():
		fail(s.at, timeHint, "%q is not a valid %s", s.literal, typeName(t))
	case t == types.Interval:
		fail(s.at, intervalHint, "%q is not a valid interval", s.literal)
	default:
		fail(s.at, seeTypes, "%v", err)
	}
	return v
}

var decimalPattern = regexp.MustCompile(`^(?:(-)|\+)?0*(\d*)\.?(\d*)$`)

var notFinite = regexp.MustCompile(`(?i)^\s*(nan|[-+]?inf(inity)?)\s*$`)

// numberLiteral returns the number with the given digits. It is exact unless it has an exponent or too many digits.
func numberLiteral(digits string, at offset) *scalar {
	digits = strings.ReplaceAll(digits, "_", "")
	if v, err := strconv.ParseInt(digits, 10, 64); err == nil && v != -1<<63 {
		return intLiteral(v, at)
	}
	v, err := strconv.ParseFloat(digits, 64)
	if err != nil || strings.ContainsAny(digits, "xXnN") {
		fail(at, "write a decimal number, such as 12, 0.5 or 1e6", "%q is not a valid number", digits)
	}
	m := decimalPattern.FindStringSubmatch(digits)
	if m == nil || len(m[2])+len(m[3]) > plan.WideDigits {
		return constant("("+strconv.FormatFloat(v, 'e', -1, 64)+")", types.Float64, at)
	}
	sign, whole, fraction := m[1], m[2], m[3]
	digits = strings.TrimSuffix(sign+cmp.Or(whole, "0")+"."+fraction, ".")
	typ := types.Decimal(min(max(len(whole), 1)+len(fraction), types.MaxDigits), len(fraction))
	s := constant(fmt.Sprintf("decimal(%q, %d)", digits, len(fraction)), typ, at)
	s.op, s.literal = opNumber, digits
	s.planType = plan.DecimalOf(max(len(whole)+len(fraction), 1), len(fraction))
	return s
}

// shortLiteral returns s as a bare number if it is a decimal literal that is compared with a column of decimals or
// floats. The engine gives such a number the type of the column, and can check it against a file's statistics.
func shortLiteral(s, other *scalar) *scalar {
	const exactDigits = 15
	kind := expr.KindFor(other.typ)
	if s.op != opNumber || s.typ.Kind != types.DecimalKind || other.constant || kind != expr.Float && (kind != expr.Decimal || len(s.literal) > exactDigits) {
		return s
	}
	v, _ := strconv.ParseFloat(s.literal, 64) // numberLiteral has parsed it
	return constant("("+strconv.FormatFloat(v, 'e', -1, 64)+")", other.typ, s.at)
}
