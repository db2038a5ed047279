package sql

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// interval is the value of an INTERVAL literal, for adding it to a time, and for windows.
type interval struct {
	months  int64
	rest    time.Duration
	isWeeks bool // it was written in whole weeks
}

var (
	hasFraction   = regexp.MustCompile(`\.\d*[1-9]|:`)
	wholeWeeks    = regexp.MustCompile(`(?i)^(\s*[-+]?(\d+(\.0+)?\s*w(eek)?s?|0+\s*[a-z]+))+\s*$`)
	intervalUnits = map[string]interval{
		"year": {months: 12}, "quarter": {months: 3}, "month": {months: 1}, "week": {rest: plan.Week}, "day": {rest: 24 * time.Hour},
		"hour": {rest: time.Hour}, "minute": {rest: time.Minute}, "second": {rest: time.Second},
		"millisecond": {rest: time.Millisecond}, "microsecond": {rest: time.Microsecond},
	}
)

const intervalHint = "write whole numbers with units, as in INTERVAL '1 year 2 months' or INTERVAL '90' DAY"

// parseInterval returns false for an invalid text, and for an interval whose rest is too long for a duration.
func parseInterval(text string) (interval, bool) {
	value, err := types.Interval.Parse(text)
	if err != nil || isBareNumber(text) {
		return interval{}, false
	}
	s := value.(types.Span)
	rest, ok := types.Span{Days: s.Days, Micros: s.Micros}.Duration()
	if !ok {
		return interval{}, false
	}
	return interval{months: int64(s.Months), rest: rest, isWeeks: wholeWeeks.MatchString(text)}, true
}

// intervalLiteral returns the value of n if it is an INTERVAL literal that plan version 4 can express.
func intervalLiteral(n syntax.Expr) (interval, bool) {
	text := intervalText(n)
	if text == "" {
		return interval{}, false
	}
	return parseInterval(text)
}

// intervalOfText returns a duration if that can hold the interval.
func intervalOfText(text string, at offset) *scalar {
	if isBareNumber(text) {
		fail(at, intervalHint, "the interval %q has no unit", text)
	}
	span := parseLiteral(textLiteral(text, at), types.Interval).(types.Span)
	if isDuration(span) {
		return durationLiteral(span, at)
	}
	return spanLiteral(span, at)
}

func isDuration(span types.Span) bool {
	_, ok := span.Duration()
	return ok
}

func durationLiteral(span types.Span, at offset) *scalar {
	d, _ := span.Duration()
	s := constant(fmt.Sprintf(`duration("%dns")`, d), types.Duration, at)
	s.span = &span
	return s
}

func spanLiteral(span types.Span, at offset) *scalar {
	s := constant(quoted(stored.Format(types.Interval, span)), types.Interval, at)
	s.span = &span
	return s
}

// asWritten computes a duration again as an interval, which keeps its days and hours apart and has no limit of 292 years. It
// returns s itself for any other value, and for a duration that comes from a column.
func asWritten(s *scalar) *scalar {
	if s.typ != types.Duration {
		return s
	}
	return memoized(func(s *scalar, asWritten func(*scalar) *scalar) *scalar {
		switch {
		case s.typ != types.Duration:
			return s
		case s.span != nil:
			return spanLiteral(*s.span, s.at)
		case isTimeDifference(s):
			return call(s.at, registry.Difference, s.args...)
		case !slices.Contains([]string{"+", "-", "*", "/"}, s.function()):
			return s
		}
		args := mapAll(s.args, asWritten)
		if slices.ContainsFunc(args, func(a *scalar) bool { return a.typ == types.Duration }) {
			return s
		}
		return call(s.at, s.function(), args...)
	})(s)
}

func isBareNumber(text string) bool { return decimalPattern.MatchString(strings.TrimSpace(text)) }

// duration ignores the months.
func (v interval) duration(at offset) *scalar {
	return durationLiteral(types.Elapsed(v.rest.Microseconds()), at)
}

// sumSpans is like sumUnits, but returns a value.
func (e *exprBinder) sumSpans(at offset, counts []unitCount) *scalar {
	sum := intervalOfText("0 days", at)
	for _, c := range counts {
		unit := types.Elapsed(c.unit.rest.Microseconds())
		unit.Months = int32(c.unit.months)
		sum = call(at, "+", sum, call(at, "*", spanLiteral(unit, at), e.bind(c.count)))
	}
	return sum
}

func (c unitCount) hasMonths() bool { return c.unit.months != 0 }

// windowLength returns the value of a key of @window for an argument of tumble, hop or session.
func windowLength(n syntax.Expr, key, hint string) string {
	switch v, ok := intervalLiteral(n); {
	case v.months > 0 && v.rest == 0:
		return fmt.Sprint(v.months, "mo")
	case !ok || v.months != 0 || v.rest < time.Millisecond:
		fail(n.Pos(), hint, "this must be an INTERVAL literal of whole months, or of at least one millisecond without months")
		return ""
	case v.isWeeks && key != plan.Session:
		return fmt.Sprint(int64(v.rest/plan.Week), "w")
	default:
		return v.rest.String()
	}
}

// computedInterval is like interval, for an expression.
type computedInterval struct {
	months *scalar // may be nil
	rest   *scalar
}

// unitCount is an argument of make_interval, or that of a function such as to_days.
type unitCount struct {
	unit  interval
	count syntax.Expr
}

// intervalCounts returns the arguments of a function that makes an interval, and nil for any other function.
func intervalCounts(n syntax.Expr) (counts []unitCount) {
	f, ok := n.(*syntax.Call)
	if !ok {
		return nil
	}
	name := f.Name
	if unit, ok := intervalUnits[strings.TrimSuffix(strings.TrimPrefix(name, "to_"), "s")]; ok && strings.HasPrefix(name, "to_") && len(f.Args) == 1 {
		return []unitCount{{unit, f.Args[0]}}
	}
	if name != "make_interval" {
		return nil
	}
	params := []string{"years", "months", "weeks", "days", "hours", "mins", "secs"}
	for i, n := range f.Args {
		if named, ok := n.(*syntax.NamedArg); ok {
			i, n = slices.Index(params, named.Name), named.X
		}
		if i < 0 || i >= len(params) {
			fail(n.Pos(), "the parameters are "+strings.Join(params, ", "), "make_interval has no such parameter")
		}
		counts = append(counts, unitCount{intervalUnits[registry.PartNamed(params[i])], n})
	}
	return counts
}

func (e *exprBinder) sumUnits(at offset, counts []unitCount) computedInterval {
	v := computedInterval{rest: interval{}.duration(at)}
	for _, c := range counts {
		if n := adapt(e.bind(c.count), intLiteral(0, at)); c.unit.months == 0 {
			v.rest = arithmetic(at, "+", v.rest, arithmetic(at, "*", c.unit.duration(at), n))
		} else {
			v.months = arithmetic(at, "+", cmp.Or(v.months, intLiteral(0, at)), arithmetic(at, "*", intLiteral(c.unit.months, at), n))
		}
	}
	return v
}

// withMonths binds n if it is an interval with months, or a multiple of one.
func (e *exprBinder) withMonths(n syntax.Expr) (_ computedInterval, ok bool) {
	at := n.Pos()
	if v, _ := intervalLiteral(n); v.months != 0 {
		return computedInterval{intLiteral(v.months, at), interval{rest: v.rest}.duration(at)}, true
	}
	if counts := intervalCounts(n); slices.ContainsFunc(counts, unitCount.hasMonths) {
		return e.sumUnits(at, counts), true
	}
	if product, ok := n.(*syntax.Binary); ok && product.Op == "*" {
		for _, factors := range [][2]syntax.Expr{{product.Left, product.Right}, {product.Right, product.Left}} {
			if v, ok := e.withMonths(factors[0]); ok {
				times := adapt(e.bind(factors[1]), v.months)
				return computedInterval{arithmetic(at, "*", v.months, times), arithmetic(at, "*", v.rest, times)}, true
			}
		}
	}
	return computedInterval{}, false
}

// shift adds an interval to a time, or subtracts it. sign is + or -.
func (v computedInterval) shift(at offset, t *scalar, sign string) *scalar {
	if !t.typ.HasDate() {
		t = adapt(t, zero(types.Timestamp, at))
	}
	return arithmetic(at, sign, call(at, registry.AddMonths, t, call(at, sign, v.months)), v.rest)
}

// intervalText returns the text of an INTERVAL literal with its unit, or "".
func intervalText(n syntax.Expr) string {
	c, ok := n.(*syntax.Cast)
	if !ok || c.Type.Name != "interval" {
		return ""
	}
	text, ok := syntax.LiteralText(c.X, syntax.String)
	if !ok {
		return ""
	}
	if len(c.Type.Modifiers) > 0 || strings.Contains(c.Type.Unit, " ") || c.Type.Unit != "" && hasFraction.MatchString(text) {
		refuse(c.Type.Pos(), intervalHint, "this form of INTERVAL")
	}
	return text + c.Type.Unit
}

func isInterval(text string) bool {
	_, err := types.Interval.Parse(text)
	return err == nil && !isBareNumber(text)
}
