package sql

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/expr/sqlfn"
	"github.com/runink/runink/pipeline/sql/syntax"
)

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
		return constant("("+strconv.FormatFloat(v, 'e', -1, 64)+")", floatType, at)
	}
	sign, whole, fraction := m[1], m[2], m[3]
	digits = strings.TrimSuffix(sign+cmp.Or(whole, "0")+"."+fraction, ".")
	typ := valueType{name: plan.Decimal(len(fraction))}
	if len(whole)+len(fraction) > plan.MaxDigits {
		typ.name = plan.WideDecimal(len(fraction))
	}
	s := constant(fmt.Sprintf("decimal(%q, %d)", digits, len(fraction)), typ, at)
	s.op, s.literal = opNumber, digits
	return s
}

// shortLiteral returns s as a bare number if it is a decimal literal that is compared with a column of decimals or
// floats. The engine gives such a number the type of the column, and can check it against a file's statistics.
func shortLiteral(s, other *scalar) *scalar {
	const exactDigits = 15
	kind := other.typ.kind()
	if s.op != opNumber || s.typ.kind() != expr.Decimal || other.constant || kind != expr.Float && (kind != expr.Decimal || len(s.literal) > exactDigits) {
		return s
	}
	v, _ := strconv.ParseFloat(s.literal, 64) // numberLiteral has parsed it
	return constant("("+strconv.FormatFloat(v, 'e', -1, 64)+")", other.typ, s.at)
}

// adapt gives NULL, an empty list or a string literal the type of the value that it is used with. A text parameter
// adapts only to a date, a timestamp or a binary value.
func adapt(s, other *scalar) *scalar {
	switch {
	case s.typ.name == "":
		return null(other.typ.orInt(), s.at)
	case isEmptyList(s) && other.typ.isList():
		return makeList(s.at, nil, other.typ.element())
	case isTextParam(s) && (other.typ.kind() == expr.Time || other.typ == binaryType || other.typ.needsRegistry()):
		return cast(s.at, s, other.typ)
	case s.op != opText || other.typ.name == "":
		return s
	case other.typ.isNumber() && notFinite.MatchString(s.literal):
		return cast(s.at, s, floatType)
	case other.typ.isNumber():
		return numberLiteral(strings.TrimSpace(s.literal), s.at)
	}
	return templateOr(nil, func() *scalar { return cast(s.at, s, other.typ) }, func() *scalar { return tryTyped(s.at, registry.Cast, other.typ.logicalType(), s) })
}

// unify converts values to their common type.
func unify(at offset, what string, list ...*scalar) ([]*scalar, valueType) {
	list = slices.Clone(list)
	if i := slices.IndexFunc(list, func(s *scalar) bool { return s.typ.name != "" && s.op != opText && !isTextParam(s) && !isEmptyList(s) }); i >= 0 {
		for k, s := range list {
			list[k] = adapt(s, list[i])
		}
	}
	var typ valueType
	for _, s := range list {
		var ok bool
		if typ, ok = commonType(typ, s.typ); !ok {
			mismatch(at, what, list...)
		}
	}
	for i, s := range list {
		list[i] = convert(s, typ)
	}
	return list, typ
}

func commonType(a, b valueType) (_ valueType, ok bool) {
	switch x, y := a.kind(), b.kind(); {
	case a == b || y == 0:
		return a, true
	case x == 0:
		return b, true
	case a.needsRegistry() || b.needsRegistry():
		common, ok := types.Common(a.logicalType(), b.logicalType())
		return valueTypeOf(common), ok
	case a == binaryType || b == binaryType:
		return a, false
	case x == expr.String && y == expr.String:
		return valueType{name: a.name, native: cmp.Or(a.native, b.native)}, a.native == "" || b.native == ""
	case x == expr.Time && y == expr.Time:
		return valueType{name: a.name, zoned: a.zoned || b.zoned}, true
	case x == expr.JSON && y == expr.JSON:
		common, ok := commonNestedType(a, b)
		common.hidesNative = a.hidesNative || b.hidesNative
		return common, ok
	case !a.isNumber() || !b.isNumber():
		return a, false
	case x == expr.Float || y == expr.Float:
		return floatType, true
	case x == expr.Int && y == expr.Int:
		return intType, true
	}
	first, _ := plan.Scale(a.name)
	second, _ := plan.Scale(b.name)
	return valueType{name: plan.WideDecimal(max(first, second))}, true
}

// convert is like cast, but leaves differences of width to the engine.
func convert(s *scalar, typ valueType) *scalar {
	typ.hidesNative = s.typ.hidesNative
	if s.typ.needsRegistry() || typ.needsRegistry() {
		return cast(s.at, s, typ)
	}
	if s.typ.kind() == expr.JSON && typ.kind() == expr.JSON && s.typ != typ {
		return infallible(call(s.at, "a nested value", withPlanType(`sql_as({0}, "json")`, typ), s)).as(typ)
	}
	s = unpadded(s) // The other values may have another width.
	from, _ := plan.Scale(s.typ.name)
	if to, _ := plan.Scale(typ.name); s.typ.kind() == typ.kind() && from == to && s.typ.date == typ.date && (s.typ != realType || typ == realType) {
		return s
	}
	return cast(s.at, s, typ)
}

// typeNamed returns the type for CAST.
func typeNamed(t *syntax.Type, from valueType) valueType {
	name := t.Name
	modifiers := slices.Clip(t.Modifiers)
	switch name {
	case "list":
		const maxDepth = 12
		if len(t.Of) == 0 {
			break
		}
		element := typeNamed(t.Of[0], from.element())
		if strings.Count(element.shape, plan.List) >= maxDepth {
			refuse(t.Pos(), "use fewer levels", "a list that is nested so deeply")
		}
		return listOf(element)
	case "int2", "int4", "int8", "tinyint", "int64", "long":
		return intType
	case "hugeint":
		return valueType{name: plan.WideDecimal(0)}
	case "float4":
		return realType
	case "json", "jsonb":
		return jsonType
	case "float8", "double":
		return floatType
	case "text", "varchar", "string":
		return textType
	case "bytea", "blob":
		return binaryType
	case "bool":
		return boolType
	case "date":
		return dateType
	case "timestamp", "timestamptz", "datetime", "interval":
		if len(modifiers) == 0 && t.Unit == "" {
			return cmp.Or(map[string]valueType{"timestamptz": zonedType, "interval": intervalType}[name], timeType)
		}
	case "numeric":
		if len(modifiers) == 0 && (from.kind() == expr.Int || from.kind() == expr.Decimal) {
			return from
		}
		if modifiers = append(modifiers, 0, 0); modifiers[0] < 1 || modifiers[0] > plan.WideDigits || modifiers[1] < 0 || modifiers[1] > modifiers[0] {
			fail(t.Pos(), "write DECIMAL(digits, decimal places), with at most 38 digits", "the decimal type needs a valid number of digits")
		}
		return valueType{name: plan.WideDecimal(modifiers[1])}
	}
	refuse(t.Pos(), seeTypes, "type %s", name)
	return valueType{}
}

// casts holds the templates of the conversions, by the kinds that they convert from and to.
var casts = map[[2]expr.Kind]string{
	{expr.Bool, expr.Int}:        "({0} == nil ? nil : ({0} ? 1 : 0))",
	{expr.Decimal, expr.Int}:     "int(round({0}))",
	{expr.Float, expr.Int}:       "int(sql_round_even({0}))",
	{expr.String, expr.Int}:      "sql_to_int({0})",
	{expr.Int, expr.Float}:       "(float({0}) + 0.0)", // The sum keeps the engine from rejecting a number that it must round.
	{expr.Decimal, expr.Float}:   "(float({0}) + 0.0)",
	{expr.String, expr.Float}:    "sql_to_float({0})",
	{expr.Int, expr.Bool}:        "({0} != 0)",
	{expr.Float, expr.Bool}:      "({0} != 0)",
	{expr.Decimal, expr.Bool}:    "({0} != 0)",
	{expr.String, expr.Bool}:     "sql_to_bool({0})",
	{expr.Bool, expr.String}:     "string({0})",
	{expr.Int, expr.String}:      "string({0})",
	{expr.Decimal, expr.String}:  "string({0})",
	{expr.Float, expr.String}:    "sql_float_text({0}, 64)",
	{expr.Duration, expr.String}: "sql_interval_text({0})",
	{expr.JSON, expr.String}:     "string({0})",
	{expr.Time, expr.String}:     `format({0}, "2006-01-02 15:04:05.999999999")`,
	{expr.String, expr.Time}:     "time({0})",
}

func cast(at offset, s *scalar, to valueType) *scalar {
	from, kind := s.typ.kind(), to.kind()
	scale, _ := plan.Scale(to.name)
	template := casts[[2]expr.Kind{from, kind}]
	switch {
	case s.op == opNull || from == 0:
		return null(to, at)
	case s.typ == to && to.needsRegistry():
		return s
	case s.typ.needsRegistry() || to.needsRegistry():
		return typedCast(at, s, to.logicalType())
	case kind == expr.JSON || from == expr.JSON && (kind != expr.String || s.typ != jsonType):
		return castNested(at, s, to)
	case s.typ.native != "" && to == textType: // An operation is needed, because a column has only one type.
		return call(at, "CAST", `({0} + "")`, unpadded(s))
	case to == binaryType && s.typ != to:
		return toBinary(s)
	case to == realType:
		return call(at, "CAST", "sql_to_real({0})", cast(at, s, floatType))
	case from == expr.Bool && (kind == expr.Float || kind == expr.Decimal):
		return cast(at, cast(at, s, intType), to)
	case s.op == opText && to.isNumber() && !notFinite.MatchString(s.literal):
		return cast(at, numberLiteral(strings.TrimSpace(s.literal), s.at), to)
	case s.op == opText && kind == expr.Duration:
		return intervalOfText(s.literal, at)
	case kind == expr.Decimal && s.typ.isNumber():
		template = fmt.Sprintf("decimal({0}, %d)", scale)
	case kind == expr.Decimal && from == expr.String:
		template = fmt.Sprintf("sql_to_decimal({0}, %d)", scale)
	case s.op == opText && kind == expr.Time && !to.zoned && sqlfn.WithoutOffset(s.literal) != s.literal:
		return cast(at, textLiteral(sqlfn.WithoutOffset(s.literal), s.at), to)
	case s.op != opText && from == expr.String && kind == expr.Time && !to.zoned:
		return cast(at, call(at, "CAST", "sql_to_local_time({0})", s).as(timeType), to)
	case to.date && !s.typ.date && (from == expr.String || from == expr.Time):
		template = "date({0})"
	case s.typ.date && kind == expr.String:
		template = `format({0}, "2006-01-02")`
	case s.typ.date && kind == expr.Time && !to.date:
		template = `({0} + duration("0s"))`
	case s.typ.zoned && kind == expr.String:
		template = "(" + template + ` + "+00")`
	case s.typ == realType && kind == expr.Float: // A join or a union would widen it by its decimal digits, not by its value.
		template = "({0} * 1.0)"
	case s.typ == realType && kind == expr.String:
		template = "sql_float_text({0}, 32)"
	case from == kind && s.typ.zoned != to.zoned: // An operation is needed, because a column has only one type.
		template = `({0} + duration("0s"))`
	case from == kind:
		return s
	case kind == expr.Duration:
		refuse(at, "multiply an interval, as in n * INTERVAL '1 day'", "converting a computed value to an interval")
	case template == "":
		fail(at, seeManual, "%s cannot be converted to %s", s.typ, to)
	}
	result, err := tryCall(at, template, s)
	if err != nil {
		fail(s.at, timeHint, "%s is not a valid %s", s.template, to)
	}
	if from == expr.Time {
		result = infallible(result)
	}
	return result.described(to)
}

func castNested(at offset, s *scalar, to valueType) *scalar {
	common, compatible := commonType(s.typ, to)
	switch {
	case s.typ == to:
		return s
	case to == jsonType && s.typ.kind() == expr.String:
		return call(at, "CAST", "sql_to_json({0})", s)
	case to == jsonType && s.typ.kind() == expr.JSON:
		return part(at, s, "", shapeOf(to), false)
	case to == jsonType:
		return toJSON(s)
	case s.typ == jsonType && to.isList():
		return part(at, s, "", shapeOf(to), true)
	case s.typ == jsonType && to.kind() != expr.JSON:
		return cast(at, jsonText(s), to)
	case !compatible || common.shape != to.shape:
		refuse(at, "write a list as ARRAY[1, 2], and use to_json for the text of a nested value", "converting %s to %s", s.typ, to)
	}
	return convert(s, common)
}

// castExpr binds CAST and TRY_CAST.
func (e *exprBinder) castExpr(n *syntax.Cast) *scalar {
	if n.Try && len(n.Type.Of) > 0 {
		refuse(n.Pos(), "convert the elements after unnest", "TRY_CAST to a nested type")
	}
	if list, ok := n.X.(*syntax.List); ok && n.Type.Name == "list" && len(n.Type.Of) > 0 {
		elements := mapAll(list.Elements, func(x syntax.Expr) *scalar { return e.bind(withMemberCasts(x, n.Type.Of[0])) })
		return castList(list.Pos(), elements, n.Type)
	}
	value := e.bind(withMemberCasts(n.X, n.Type))
	return templateOr([]*scalar{value}, func() *scalar { return castByTemplate(value, n) }, func() *scalar {
		to := writtenType(n.Type, 0)
		if !n.Try {
			return typedCast(value.at, value, to)
		}
		return tryCast(value, func(s *scalar) *scalar { return typedCast(s.at, s, to) })
	})
}

// withMemberCasts casts each member of a written struct, because NULL and [] would otherwise become integers first.
func withMemberCasts(x syntax.Expr, t *syntax.Type) syntax.Expr {
	f, ok := x.(*syntax.Call)
	if !ok || f.Name != "struct_pack" || t.Name != "struct" {
		return x
	}
	f = new(*f)
	f.Args = mapAll(f.Args, func(arg syntax.Expr) syntax.Expr {
		m, ok := arg.(*syntax.NamedArg)
		if !ok || !slices.Contains(t.Labels, m.Name) {
			return arg
		}
		return &syntax.NamedArg{At: m.At, Name: m.Name, X: &syntax.Cast{At: m.At, X: m.X, Type: t.Of[slices.Index(t.Labels, m.Name)]}}
	})
	return f
}

// castList converts each element on its own, because they may have no common type.
func castList(at offset, elements []*scalar, t *syntax.Type) *scalar {
	return templateOr(elements, func() *scalar {
		typ := typeNamed(t, valueType{}).element()
		return makeList(at, mapAll(elements, func(s *scalar) *scalar { return cast(s.at, s, typ) }), typ)
	}, func() *scalar {
		to := writtenType(t, 0)
		if len(elements) == 0 {
			return typedCast(at, textLiteral("[]", at), to)
		}
		list := typed(at, "list_value", mapAll(elements, func(s *scalar) *scalar { return typedCast(s.at, s, to.Element()) })...)
		return typedCast(at, list, to)
	})
}

func castByTemplate(value *scalar, n *syntax.Cast) *scalar {
	typ := typeNamed(n.Type, value.typ)
	convert := func(s *scalar) *scalar { return withinRange(cast(s.at, s, typ), s.typ, n.Type) }
	switch {
	case typ == textType && isStoredAsOtherType(value):
		return call(value.at, "CAST", `({0} + "")`, value)
	case !n.Try:
		return convert(value)
	case value.typ.kind() == expr.Float && typ.kind() == expr.Decimal: // The engine converts a float to only 18 digits.
		value = call(value.at, "TRY_CAST", "string({0})", value)
	}
	return tryCast(value, convert)
}

// tryCast makes the errors of a conversion nulls, but not those of its argument.
func tryCast(value *scalar, convert func(*scalar) *scalar) *scalar {
	at := value.at
	if value.op == opText { // A mistake in a literal would be reported now.
		value = call(at, "TRY_CAST", "string({0})", value)
	}
	result := try(convert(value))
	if value.canFail {
		return choose(call(at, "TRY_CAST", "(len(string({0})) >= 0)", value), result, null(result.typ, at))
	}
	return result
}

// withinRange rejects a number that does not fit in a type that is narrower than the engine's. from is its original type.
func withinRange(s *scalar, from valueType, t *syntax.Type) *scalar {
	if s.op == opNull || from == boolType && s.typ == intType {
		return s
	}
	if bits, ok := map[string]int{"tinyint": 7, "int2": 15, "int4": 31}[t.Name]; ok && s.typ.kind() == expr.Int {
		if _, err := strconv.ParseInt(s.literal, 10, bits+1); err == nil || from.name == "int"+strconv.Itoa(bits+1) {
			return s
		}
		return call(s.at, "CAST", "sql_narrow({0}, {1})", s, intLiteral(int64(bits+1), s.at))
	}
	scale, isDecimal := plan.Scale(s.typ.name)
	if !isDecimal || len(t.Modifiers) == 0 {
		return s
	}
	digits := t.Modifiers[0]
	if digits > plan.MaxDigits && !plan.IsWide(s.typ.name) { // The engine gives a product 38 digits, and a conversion only 18.
		s = call(s.at, "CAST", "({0} * 1)", s)
	}
	if digits == plan.WideDigits {
		return s
	}
	fits := call(s.at, "CAST", "(abs({0}) <= {1})", s, numberLiteral(strings.Repeat("9", digits-scale)+"."+strings.Repeat("9", scale), s.at))
	return call(s.at, "CAST", `((({0} ?? true) or fail("a number has more digits than its DECIMAL type")) ? {1} : {1})`, fits, s).as(s.typ)
}

// try is null where s fails.
func try(s *scalar) *scalar {
	result := call(s.at, "function try", "sql_try({0})", s).as(s.typ)
	if s.typ == binaryType {
		result = asBinary(result)
	}
	result.canFail = false
	return result
}
