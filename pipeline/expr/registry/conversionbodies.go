package registry

import (
	"fmt"

	"github.com/runink/runink/internal/types"
)

const (
	dateText      = "sql_time_text({0}, 0)"
	timestampText = "sql_time_text({0}, 1)"
	zonedText     = "sql_time_text({0}, 2)"
)

// sameTime is an operation without an effect. A conversion needs one, because a column has only one type.
const sameTime = `({0} + duration("0s"))`

// conversionBodies holds the bodies of Convert, by the kinds that they convert from and to.
var conversionBodies = map[[2]types.Kind]Body{
	{types.BooleanKind, types.IntegerKind}: "({0} == nil ? nil : ({0} ? 1 : 0))",
	{types.DecimalKind, types.IntegerKind}: "int(round({0}))",
	{types.FloatKind, types.IntegerKind}:   "int(sql_round_even({0}))",
	{types.TextKind, types.IntegerKind}:    "sql_to_int({0})",

	{types.IntegerKind, types.FloatKind}: "(float({0}) + 0.0)", // The sum keeps the engine from rejecting a number that it must round.
	{types.DecimalKind, types.FloatKind}: "(float({0}) + 0.0)",
	{types.FloatKind, types.FloatKind}:   "({0} * 1.0)", // A join or a union would widen a real by its decimal digits, not by its value.
	{types.TextKind, types.FloatKind}:    "sql_to_float({0})",

	{types.IntegerKind, types.BooleanKind}: "({0} != 0)",
	{types.DecimalKind, types.BooleanKind}: "({0} != 0)",
	{types.FloatKind, types.BooleanKind}:   "({0} != 0)",
	{types.TextKind, types.BooleanKind}:    "sql_to_bool({0})",

	{types.BooleanKind, types.TextKind}:   "string({0})",
	{types.IntegerKind, types.TextKind}:   "string({0})",
	{types.DecimalKind, types.TextKind}:   "string({0})",
	{types.JSONKind, types.TextKind}:      "string({0})",
	{types.DurationKind, types.TextKind}:  "sql_interval_text({0})",
	{types.DateKind, types.TextKind}:      dateText,
	{types.TimestampKind, types.TextKind}: timestampText,
	{types.TextKind, types.TextKind}:      `({0} + "")`,
	{types.BinaryKind, types.TextKind}:    `({0} + "")`,
	{types.UUIDKind, types.TextKind}:      `({0} + "")`,

	{types.TextKind, types.BinaryKind}:         "sql_to_binary({0})",
	{types.TextKind, types.JSONKind}:           "sql_to_json({0})",
	{types.TextKind, types.DateKind}:           "date(sql_to_local_time({0}))",
	{types.TextKind, types.TimestampKind}:      "sql_to_local_time({0})",
	{types.TimestampKind, types.DateKind}:      "date({0})",
	{types.DateKind, types.TimestampKind}:      sameTime,
	{types.TimestampKind, types.TimestampKind}: sameTime,
}

func conversionBody(from, to types.Type) Body {
	source := from.Concrete().Kind
	switch {
	case IsHeldAsDecimal(from):
		source = types.DecimalKind
	case source == types.EnumKind:
		source = types.TextKind
	}
	switch {
	case IsHeldAsDecimal(to) && from.IsNumber():
		return Body(fmt.Sprintf("decimal({0}, %d)", to.Scale))
	case to.Kind == types.DecimalKind && source == types.TextKind:
		return Body(fmt.Sprintf("sql_to_decimal({0}, %d)", to.Scale))
	case to.IsBig():
		return ""
	case to == types.Float32:
		return "sql_to_real({0})"
	case to == types.Text && source == types.FloatKind:
		return Body(fmt.Sprintf("sql_float_text({0}, %d)", from.Bits))
	case to == types.Text && from.Zoned:
		return zonedText
	case to.Zoned && source == types.TextKind:
		return "sql_to_time({0})"
	}
	return conversionBodies[[2]types.Kind{source, to.Kind}]
}
