package sql

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

var (
	hasFraction   = lazyregexp.New(`\.\d*[1-9]|:`)
	wholeWeeks    = lazyregexp.New(`(?i)^(\s*[-+]?(\d+(\.0+)?\s*w(eek)?s?|0+\s*[a-z]+))+\s*$`)
	intervalUnits = map[string]logical.Interval{
		"year": {Months: 12}, "quarter": {Months: 3}, "month": {Months: 1}, "week": {Rest: plan.Week}, "day": {Rest: 24 * time.Hour},
		"hour": {Rest: time.Hour}, "minute": {Rest: time.Minute}, "second": {Rest: time.Second},
		"millisecond": {Rest: time.Millisecond}, "microsecond": {Rest: time.Microsecond},
	}
)

const intervalHint = "write whole numbers with units, as in INTERVAL '1 year 2 months' or INTERVAL '90' DAY"

// parseInterval returns false for an invalid text, and for an interval whose rest is too long for a duration.
func parseInterval(text string) (logical.Interval, bool) {
	value, err := types.Interval.Parse(text)
	if err != nil || isBareNumber(text) {
		return logical.Interval{}, false
	}
	s := value.(types.Span)
	rest, ok := types.Span{Days: s.Days, Micros: s.Micros}.Duration()
	if !ok {
		return logical.Interval{}, false
	}
	return logical.Interval{Months: int64(s.Months), Rest: rest, IsWeeks: wholeWeeks().MatchString(text)}, true
}

// intervalLiteral returns the value of n if it is an INTERVAL literal that a logical.Interval can hold.
func intervalLiteral(n syntax.Expr) (logical.Interval, bool) {
	text := intervalText(n)
	if text == "" {
		return logical.Interval{}, false
	}
	return parseInterval(text)
}

// intervalOfText returns a duration if that can hold the interval.
func intervalOfText(text string, at offset) *logical.Expr {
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

func durationLiteral(span types.Span, at offset) *logical.Expr {
	d, _ := span.Duration()
	s := logical.Constant(fmt.Sprintf(`duration("%dns")`, d), types.Duration, at)
	s.Span = &span
	return s
}

func spanLiteral(span types.Span, at offset) *logical.Expr {
	s := logical.Constant(logical.Quoted(stored.Format(types.Interval, span)), types.Interval, at)
	s.Span = &span
	return s
}

// asWritten computes a duration again as an interval, which keeps its days and hours apart and has no limit of 292 years. It
// returns s itself for any other value, and for a duration that comes from a column.
func asWritten(s *logical.Expr) *logical.Expr {
	if s.Type != types.Duration {
		return s
	}
	return logical.Memoized(func(s *logical.Expr, asWritten func(*logical.Expr) *logical.Expr) *logical.Expr {
		switch {
		case s.Type != types.Duration:
			return s
		case s.Span != nil:
			return spanLiteral(*s.Span, s.At)
		case isTimeDifference(s):
			return call(s.At, registry.Difference, s.Args...)
		case !slices.Contains([]string{"+", "-", "*", "/"}, s.Function()):
			return s
		}
		args := slicesx.Map(s.Args, asWritten)
		if slices.ContainsFunc(args, func(a *logical.Expr) bool { return a.Type == types.Duration }) {
			return s
		}
		return call(s.At, s.Function(), args...)
	})(s)
}

func isBareNumber(text string) bool { return decimalPattern.MatchString(strings.TrimSpace(text)) }

// restOf ignores the months.
func restOf(v logical.Interval, at offset) *logical.Expr {
	return durationLiteral(types.Elapsed(v.Rest.Microseconds()), at)
}

// sumSpans is like sumUnits, but returns a value.
func (e *exprBinder) sumSpans(at offset, counts []unitCount) *logical.Expr {
	sum := intervalOfText("0 days", at)
	for _, c := range counts {
		unit := types.Elapsed(c.unit.Rest.Microseconds())
		unit.Months = int32(c.unit.Months)
		sum = call(at, "+", sum, call(at, "*", spanLiteral(unit, at), e.bind(c.count)))
	}
	return sum
}

func (c unitCount) hasMonths() bool { return c.unit.Months != 0 }

// windowLength returns an argument of tumble, hop or session.
func windowLength(n syntax.Expr, hint string) logical.Interval {
	v, ok := intervalLiteral(n)
	if !ok || (v.Months <= 0 || v.Rest != 0) && (v.Months != 0 || v.Rest < time.Millisecond) {
		fail(n.Pos(), hint, "this must be an INTERVAL literal of whole months, or of at least one millisecond without months")
	}
	return v
}

// computedInterval is like interval, for an expression.
type computedInterval struct {
	months *logical.Expr // may be nil
	rest   *logical.Expr
}

// unitCount is an argument of make_interval, or that of a function such as to_days.
type unitCount struct {
	unit  logical.Interval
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
			i, n = slices.Index(params, strings.ToLower(named.Name)), named.X
		}
		if i < 0 || i >= len(params) {
			fail(n.Pos(), "the parameters are "+strings.Join(params, ", "), "make_interval has no such parameter")
		}
		counts = append(counts, unitCount{intervalUnits[registry.PartNamed(params[i])], n})
	}
	return counts
}

func (e *exprBinder) sumUnits(at offset, counts []unitCount) computedInterval {
	v := computedInterval{rest: restOf(logical.Interval{}, at)}
	for _, c := range counts {
		if n := adapt(e.bind(c.count), logical.IntLiteral(0, at)); c.unit.Months == 0 {
			v.rest = arithmetic(at, "+", v.rest, arithmetic(at, "*", restOf(c.unit, at), n))
		} else {
			v.months = arithmetic(at, "+", cmp.Or(v.months, logical.IntLiteral(0, at)), arithmetic(at, "*", logical.IntLiteral(c.unit.Months, at), n))
		}
	}
	return v
}

// withMonths binds n if it is an interval with months, or a multiple of one.
func (e *exprBinder) withMonths(n syntax.Expr) (_ computedInterval, ok bool) {
	at := n.Pos()
	if v, _ := intervalLiteral(n); v.Months != 0 {
		return computedInterval{logical.IntLiteral(v.Months, at), restOf(logical.Interval{Rest: v.Rest}, at)}, true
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
func (v computedInterval) shift(at offset, t *logical.Expr, sign string) *logical.Expr {
	if !t.Type.HasDate() {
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
	if len(c.Type.Modifiers) > 0 || strings.Contains(c.Type.Unit, " ") || c.Type.Unit != "" && hasFraction().MatchString(text) {
		refuse(c.Type.Pos(), intervalHint, "this form of INTERVAL")
	}
	return text + c.Type.Unit
}

func isInterval(text string) bool {
	_, err := types.Interval.Parse(text)
	return err == nil && !isBareNumber(text)
}

// microsOf returns the length of an interval as an integer, which is much faster to compute with. It returns nil unless the
// interval is a literal without months, or the difference of two timestamps.
func microsOf(s *logical.Expr) *logical.Expr {
	switch {
	case s.Type == types.Interval && s.Span != nil && isDuration(*s.Span):
		return logical.IntLiteral(int64(s.Span.Days)*types.Day+s.Span.Micros, s.At)
	case s.Function() == registry.Difference && s.Args[0].Type.HasDate():
		return call(s.At, "$micros_between", s.Args[1], s.Args[0], logical.IntLiteral(1, s.At))
	}
	return nil
}
