package sql

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// A timestamp with a time zone is an instant, and the session's zone is always UTC. It therefore has the same
// representation as a timestamp without one, and differs only in AT TIME ZONE and in its text.

var dateParts = []string{
	"millennium", "century", "decade", "year", "quarter", "month", "week", "isoyear", "yearweek", "day", "dayofweek", "isodow", "dayofyear", "hour", "minute", "second",
	"millisecond", "microsecond", "epoch",
}

// datePart returns the canonical name of a part of a date.
func datePart(s *scalar) string {
	name := canonical(unitNamed(strings.ToLower(s.literal)))
	if s.op != opText || !slices.Contains(dateParts, name) {
		refuse(s.at, "write one of these as a literal: "+strings.Join(dateParts, ", "), "this date part")
	}
	return name
}

// now returns the time at which the run started.
func (e *exprBinder) now(at offset) *scalar {
	if session, ok := e.catalog.(Session); !ok || !session.DeclareStart(at) {
		refuse(at, "use a time from the rows, or pass one as a parameter", "the current time in a stream, or with a parameter %s that is not a time,", plan.RunStarted)
	}
	return constant("${"+plan.RunStarted+"}", zonedType, at)
}

func (e *exprBinder) sessionValue(n *syntax.SessionValue) *scalar {
	typ, ok := map[string]valueType{"current_date": dateType, "current_timestamp": zonedType, "localtimestamp": timeType}[n.Name]
	if !ok {
		refuse(n.Pos(), `use current_date, current_timestamp or a parameter; put a column with this name in double quotes`, "this value of the session")
	}
	return cast(n.Pos(), e.now(n.Pos()), typ)
}

// timeFunction binds the functions of times that are more than a template. It returns nil for any other call.
func timeFunction(at offset, name string, args []*scalar) *scalar {
	switch n := len(args); {
	case name == "extract" && n == 2:
		return scalarCall(at, datePart(args[0]), args[1:])
	case (name == "day" || name == "hour") && n == 1 && args[0].typ.kind() == expr.Duration && !isTimeDifference(args[0]):
		// Other databases keep days and hours apart, so that 36 hours have no days. Only a difference is normalized.
		refuse(at, "divide epoch(x) by 3600 or 86400", "the %s of an interval that is not written as the difference of two timestamps", name)
	case name == "date_trunc" && n == 3:
		local := timeFunction(at, "timezone", []*scalar{args[2], cast(at, args[1], zonedType)})
		truncated := timeFunction(at, name, []*scalar{args[0], local}).as(timeType)
		if unit := intervalUnits[datePart(args[0])]; unit.months == 0 && unit.rest <= time.Hour { // An hour that occurs twice keeps its offset.
			return call(at, name, "({0} - ({1} - {2}))", cast(at, args[1], zonedType), local, truncated).as(zonedType)
		}
		return timeFunction(at, "timezone", []*scalar{args[2], truncated})
	case name == "date_trunc" && n == 2:
		unit := datePart(args[0])
		if _, ok := intervalUnits[unit]; !ok {
			refuse(args[0].at, "use a unit from microsecond to year", "date_trunc with %s", unit)
		}
		return resolve(at, name, []overload{{"w", "truncate({0}, " + quoted(unit) + ")"}}, args[1:])
	case name == "date_diff" && n == 3:
		return resolve(at, name, []overload{{"ww", boundariesBetween(args[0])}}, args[1:])
	case name == "timezone" && n == 2 && args[1].typ.zoned:
		return resolve(at, name, []overload{{"tw", "sql_local({1}, {0})"}}, args).as(timeType)
	case name == "timezone" && n == 2 && args[1].op != opText:
		return resolve(at, name, []overload{{"tw", "sql_utc({1}, {0})"}}, args).as(zonedType)
	case name == "to_timestamp":
		return overloaded(at, name, args).as(zonedType)
	case (name == "strptime" || name == "try_strptime") && n == 2 && strings.Contains(args[1].literal, "%z"):
		return overloaded(at, name, args).as(zonedType)
	case name == "time_bucket" && n > 1 && args[1].typ.date:
		return cast(at, overloaded(at, name, args), dateType)
	}
	return nil
}

func isTimeDifference(s *scalar) bool { return infix(s) == "-" && s.args[0].typ.kind() == expr.Time }

// boundariesBetween returns the template of date_diff.
func boundariesBetween(part *scalar) string {
	name := datePart(part)
	switch unit := intervalUnits[name]; {
	case name == "week": // DuckDB counts whole weeks, and boundaries for all other parts.
		return "div(daysBetween({0}, {1}), 7)"
	case unit.months > 0:
		return fmt.Sprintf("(div(12 * year({1}) + month({1}) - 1, %[1]d) - div(12 * year({0}) + month({0}) - 1, %[1]d))", unit.months)
	case unit.rest > 0:
		return fmt.Sprintf("(sql_periods({1}, %[1]d) - sql_periods({0}, %[1]d))", unit.rest.Microseconds())
	}
	refuse(part.at, "use a unit from microsecond to year", "date_diff with %s", name)
	return ""
}

// intervalFunction binds the functions whose arguments are named, or may be intervals with months. It returns nil for
// any other call.
func (e *exprBinder) intervalFunction(f *syntax.Call, name string) *scalar {
	at := f.Pos()
	switch {
	case name == "date_add" && len(f.Args) == 2:
		return e.operator(at, "+", f.Args[0], f.Args[1])
	case name == "time_bucket" && len(f.Args) == 2:
		if v, _ := intervalLiteral(f.Args[0]); v.months != 0 && v.rest == 0 {
			t := e.bind(f.Args[1])
			return convert(call(at, "function "+name, "sql_month_bin({0}, {1})", intLiteral(v.months, at), t), t.typ)
		}
	}
	if counts := intervalCounts(f); counts != nil {
		if slices.ContainsFunc(counts, unitCount.hasMonths) {
			return e.sumSpans(at, counts)
		}
		return e.sumUnits(at, counts).rest
	}
	return nil
}

// columnText is like text. It also tells sinks and later steps whether a computed timestamp has a time zone.
func (s *scalar) columnText(names map[*column]string) string {
	if s.op == opColumn || s.typ != timeType && s.typ != zonedType {
		return s.text(names)
	}
	return fmt.Sprintf("sql_zoned(%s, %t)", s.text(names), s.typ.zoned)
}
