package sql

import (
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// A timestamp with a time zone is an instant, and the session's zone is always UTC. It therefore has the same
// representation as a timestamp without one, and differs only in AT TIME ZONE and in its text.

var dateParts = []string{
	"millennium", "century", "decade", "year", "quarter", "month", "week", "isoyear", "yearweek", "day", "dayofweek", "isodow", "dayofyear", "hour", "minute", "second",
	"millisecond", "microsecond", "epoch", "era", "julian",
}

// datePart returns the canonical name of a part of a date.
func datePart(s *logical.Expr) string {
	name := registry.PartNamed(s.Literal)
	if s.Op != logical.OpText || !slices.Contains(dateParts, name) {
		refuse(s.At, "write one of these as a literal: "+strings.Join(dateParts, ", "), "this date part")
	}
	return name
}

// now returns the time at which the run started.
func (e *exprBinder) now(at offset) *logical.Expr {
	if session, ok := e.catalog.(Session); !ok || !session.DeclareStart(at) {
		refuse(at, "use a time from the rows, or pass one as a parameter", "the current time in a stream, or with a parameter %s that is not a time,", plan.RunStarted)
	}
	return parameter(plan.RunStarted, types.TimestampTZ, at)
}

func (e *exprBinder) sessionValue(n *syntax.SessionValue) *logical.Expr {
	typ, ok := map[string]types.Type{"current_date": types.Date, "current_timestamp": types.TimestampTZ, "localtimestamp": types.Timestamp}[n.Name]
	if !ok {
		refuse(n.Pos(), `use current_date, current_timestamp or a parameter; put a column with this name in double quotes`, "this value of the session")
	}
	return cast(n.Pos(), e.now(n.Pos()), typ)
}

// finite makes an infinite time null.
func nullIfInfinite(s *logical.Expr) *logical.Expr {
	if !s.Type.HasDate() || isFiniteConstant(s) {
		return s
	}
	return callAs(s.At, registry.Finite, s.Type, s)
}

// isFiniteConstant relies on the two sources of an infinite constant: a kernel, and the conversion of a text.
func isFiniteConstant(s *logical.Expr) bool {
	return s.Constant && !s.UsesKernel && !s.Contains(func(part *logical.Expr) bool { return part.Function() == toInfinity })
}

func (e *exprBinder) withFiniteTimes(function string, args []*logical.Expr) []*logical.Expr {
	if !registry.NeedsFiniteTimes(function) {
		return args
	}
	return slicesx.Map(args, nullIfInfinite)
}

// timeFunction binds the functions of times that depend on a literal, or on whether a timestamp has a zone.
func timeFunction(at offset, name string, args []*logical.Expr) *logical.Expr {
	switch n := len(args); {
	case (name == "extract" || name == "date_trunc" || name == "date_diff") && n > 1 && args[0].Op != logical.OpText:
		return byComputedPart(at, name, args)
	case (name == "to_date" || name == "to_timestamp") && n == 2:
		args = slicesx.Map(args, unpadded)
		if c, _ := resolve(name, types.Null, args); c != nil { // A mismatch is reported under the written name.
			return call(at, "$parse_"+strings.TrimPrefix(name, "to_"), args...)
		}
	case name == "extract" && n == 2:
		return scalarCall(at, datePart(args[0]), args[1:])
	case (name == "day" || name == "hour") && n == 1 && args[0].Type == types.Duration && !isTimeDifference(args[0]):
		return call(at, name, withDaysApart(at, name, args[0]))
	case name == "date_trunc" && n == 2 && args[1].Type.Kind == types.TimestampKind && args[1].Type.Scale > types.Timestamp.Scale:
		micros := args[1].Type
		micros.Scale = types.Timestamp.Scale // The result has no nanoseconds, and may lie before their range.
		return scalarCall(at, name, []*logical.Expr{args[0], args[1].As(micros)})
	case name == "epoch" && n == 1 && microsOf(args[0]) != nil:
		return call(at, "/", microsOf(args[0]), logical.IntLiteral(types.Second, at))
	case name == "date_trunc" && n == 3:
		return truncateInZone(at, args[0], cast(at, args[1], types.TimestampTZ), args[2])
	case name == "date_trunc" && n == 2 && args[1].Type == types.Duration:
		return call(at, name, args[0], withDaysApart(at, name, args[1]))
	case name == "date_trunc" && n == 2 && args[1].Type != types.Interval && intervalUnits[datePart(args[0])] != logical.Interval{}:
		return call(at, "$truncate", args[1], textLiteral(datePart(args[0]), at))
	case (name == "century" || name == "millennium") && n == 1 && args[0].Type.HasDate():
		return call(at, "$signed_"+name, args...)
	case name == "to_char" && n == 2 && withLogicalType(args[0]).Type == types.Time && !datePatterns().MatchString(args[1].Literal) && args[1].Op == logical.OpText:
		return call(at, name, call(at, "+", zero(types.Date, at), args[0]), args[1])
	case name == "date_diff" && n == 3:
		return boundariesBetween(at, args[0], args[1], args[2])
	case name == "timezone" && n == 2 && args[1].Type.Zoned:
		return withUnitOf(args[1], call(at, "$local", args...))
	case name == "timezone" && n == 2 && args[1].Op != logical.OpText:
		return withUnitOf(args[1], call(at, "$utc", args...))
	case (name == "strptime" || name == "try_strptime") && n == 2 && strings.Contains(args[1].Literal, "%z"):
		return call(at, name, args...).As(types.TimestampTZ)
	case (name == "time_bucket" || name == "date_bin") && n > 1 && args[0].Type == types.Interval && args[0].Span != nil && isDuration(*args[0].Span):
		return scalarCall(at, name, slices.Concat([]*logical.Expr{cast(at, args[0], types.Duration)}, args[1:]))
	case name == "time_bucket" && n == 3 && args[1].Type == types.Date && args[2].Type.Kind == types.TimestampKind:
		return call(at, name, args...)
	case name == "time_bucket" && n > 1 && args[1].Type == types.Date:
		return cast(at, call(at, name, args...), types.Date)
	case name == "date" && n == 1 && args[0].Op == logical.OpText:
		return cast(at, args[0], types.Date)
	case name == "date" && n == 1 && logical.IsText(args[0].Type):
		return cast(at, unpadded(args[0]), types.Date)
	}
	return nil
}

var datePatterns = lazyregexp.New(`(?i)[ydqw]|mm|mon`)

func withUnitOf(source, timestamp *logical.Expr) *logical.Expr {
	t := timestamp.Type
	t.Scale = max(t.Scale, source.Type.Scale)
	return timestamp.As(t)
}

// byComputedPart binds a call whose first argument names a part of a date, as a choice among the parts that it accepts.
func byComputedPart(at offset, name string, args []*logical.Expr) *logical.Expr {
	var known, results []*logical.Expr
	var refusal error
	for _, part := range dateParts {
		refusal = attempt(func() {
			results = append(results, scalarCall(at, name, slices.Concat([]*logical.Expr{textLiteral(part, at)}, args[1:])))
			known = append(known, textLiteral(part, at))
		})
	}
	if results == nil {
		panic(bailout{refusal})
	}
	place := call(at, registry.PartIndex, slices.Insert(known, 0, nullWith(args[0], args[1:]...))...)
	return choose(isNull(place), null(types.Null, at), pick(place, 0, results))
}

// withDaysApart returns a duration as an interval. Databases keep days and hours apart, so that 36 hours have no days.
func withDaysApart(at offset, function string, s *logical.Expr) *logical.Expr {
	written := asWritten(s)
	if written == s {
		refuse(at, "divide epoch(x) by 3600 or 86400", "the %s of an interval that is not written as the difference of two timestamps", function)
	}
	return written
}

func truncateInZone(at offset, part, instant, zone *logical.Expr) *logical.Expr {
	local := call(at, "$local", zone, instant)
	truncated := scalarCall(at, "date_trunc", []*logical.Expr{part, local})
	if unit := intervalUnits[datePart(part)]; unit.Rest > 0 && unit.Rest <= time.Hour { // An hour that occurs twice keeps its offset.
		keepOffset := func(t *logical.Expr) *logical.Expr {
			return callAs(at, "$keep_offset", types.TimestampTZ, instant, t, truncated)
		}
		finite := callAs(at, registry.Finite, local.Type, local) // An infinite time has no offset.
		return coalesce(at, keepOffset(finite), call(at, "$utc", zone, truncated))
	}
	return call(at, "$utc", zone, truncated)
}

func isTimeDifference(s *logical.Expr) bool {
	return logical.Infix(s) == "-" && s.Args[0].Type != types.Duration && s.Type == types.Duration
}

// boundariesBetween is date_diff.
func boundariesBetween(at offset, part, from, to *logical.Expr) *logical.Expr {
	name := datePart(part)
	unit, ok := types.UnitNamed(name)
	if !ok {
		refuse(part.At, "use a unit from microsecond to millennium", "date_diff with %s", name)
	}
	if from.Type == types.Time && unit.Length.Micros > 0 {
		from, to = call(at, "+", zero(types.Date, at), from), call(at, "+", zero(types.Date, at), adapt(to, from))
	}
	switch length := unit.Length; {
	case name == "week": // DuckDB counts whole weeks, and boundaries for all other parts.
		return call(at, "$whole_days_between", from, to, logical.IntLiteral(int64(length.Days), at))
	case length.Months > 0:
		return call(at, "$months_between", from, to, logical.IntLiteral(int64(length.Months), at))
	default:
		return call(at, "$micros_between", from, to, logical.IntLiteral(int64(length.Days)*types.Day+length.Micros, at))
	}
}

// intervalFunction binds the functions whose arguments are named, or may be intervals with months. It returns nil for
// any other call.
func (e *exprBinder) intervalFunction(f *syntax.Call, name string) *logical.Expr {
	at := f.Pos()
	switch {
	case name == "date_add" && len(f.Args) == 2:
		return e.operator(at, "+", f.Args[0], f.Args[1])
	case name == "time_bucket" && len(f.Args) == 2:
		if v, _ := intervalLiteral(f.Args[0]); v.Months != 0 && v.Rest == 0 {
			t := e.bind(f.Args[1])
			return convert(call(at, "$month_bin", logical.IntLiteral(v.Months, at), t), t.Type)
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
