package sql

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// interval is the value of an INTERVAL literal. The engine's durations have no months, so a literal with months can
// only be added to a time.
type interval struct {
	months int64
	rest   time.Duration
	weeks  int64 // the part of rest that was written as whole weeks
}

var (
	intervalPart  = regexp.MustCompile(`^\s*([-+]?\d{1,12}(?:\.\d+)?)\s*([a-z]*)\s*`)
	intervalClock = regexp.MustCompile(`(-?)(\d+):([0-5]\d)(?::([0-5]\d(?:\.\d+)?))?\s*$`)
	intervalUnits = map[string]interval{
		"year": {months: 12}, "quarter": {months: 3}, "month": {months: 1}, "week": {rest: plan.Week, weeks: 1}, "day": {rest: 24 * time.Hour},
		"hour": {rest: time.Hour}, "minute": {rest: time.Minute}, "second": {rest: time.Second},
		"millisecond": {rest: time.Millisecond}, "microsecond": {rest: time.Microsecond},
	}
)

const intervalHint = "write whole numbers with units, as in INTERVAL '1 year 2 months' or INTERVAL '90' DAY"

// unitNamed returns the singular of a unit, without abbreviation.
func unitNamed(word string) string {
	short := map[string]string{"y": "year", "mon": "month", "w": "week", "d": "day", "h": "hour", "m": "minute", "min": "minute", "s": "second", "sec": "second", "ms": "millisecond", "us": "microsecond"}
	singular := strings.TrimSuffix(word, "s")
	return cmp.Or(short[word], short[singular], singular)
}

// parseInterval parses a text such as "1 day 2 hours". If unit is not empty, the text is just a whole number.
func parseInterval(text, unit string, at offset) (v interval) {
	rest := intervalClock.ReplaceAllString(strings.ToLower(text), "${1}${2}h ${1}${3}m ${1}0${4}s") + unit
	for first := true; first || rest != ""; first = false {
		m := intervalPart.FindStringSubmatch(rest)
		if m == nil {
			fail(at, intervalHint, "%q is not a supported interval", text)
		}
		one, known := intervalUnits[unitNamed(m[2])]
		n, _ := strconv.ParseFloat(m[1], 64) // The pattern allows only numbers.
		whole, fraction := math.Modf(n)
		if !known || fraction != 0 && (one.months != 0 || unit != "") || math.Abs(float64(v.rest)+n*float64(one.rest)) > 0.99*math.MaxInt64 {
			fail(at, intervalHint, "%q is not a supported interval", text)
		}
		v.rest += time.Duration(whole)*one.rest + time.Duration(fraction*float64(one.rest)).Round(time.Microsecond)
		v.weeks += int64(whole) * one.weeks
		v.months, rest = v.months+int64(whole)*one.months, rest[len(m[0]):]
	}
	return v
}

// intervalLiteral returns the value of n if it is an INTERVAL literal.
func intervalLiteral(n syntax.Expr) (interval, bool) {
	c, ok := n.(*syntax.Cast)
	if !ok || c.Type.Name != "interval" {
		return interval{}, false
	}
	text, ok := syntax.LiteralText(c.X, syntax.String)
	if !ok {
		return interval{}, false
	}
	if len(c.Type.Modifiers) > 0 || strings.Contains(c.Type.Unit, " ") {
		refuse(c.Type.Pos(), intervalHint, "this form of INTERVAL")
	}
	return parseInterval(text, c.Type.Unit, c.Type.Pos()), true
}

func (v interval) duration(at offset) *scalar {
	if v.months != 0 {
		refuseMonths(at)
	}
	return constant(fmt.Sprintf(`duration("%dns")`, v.rest), intervalType, at)
}

// windowLength returns the value of a key of @window for an argument of tumble, hop or session.
func windowLength(n syntax.Expr, key, hint string) string {
	switch v, ok := intervalLiteral(n); {
	case v.months > 0 && v.rest == 0:
		return fmt.Sprint(v.months, "mo")
	case !ok || v.months != 0 || v.rest < time.Millisecond:
		fail(n.Pos(), hint, "this must be an INTERVAL literal of whole months, or of at least one millisecond without months")
		return ""
	case v.isWeeks() && key != plan.Session:
		return fmt.Sprint(v.weeks, "w")
	default:
		return v.rest.String()
	}
}

func (v interval) isWeeks() bool { return v.rest == time.Duration(v.weeks)*plan.Week }

func refuseMonths(at offset) {
	refuse(at, "add it to a date or a timestamp", "an interval with months or years in this place")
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
		counts = append(counts, unitCount{intervalUnits[unitNamed(params[i])], n})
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
	if counts := intervalCounts(n); slices.ContainsFunc(counts, func(c unitCount) bool { return c.unit.months != 0 }) {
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
	if t.typ.kind() != expr.Time {
		t = adapt(t, zero(timeType, at))
	}
	return arithmetic(at, sign, call(at, "adding months", addMonths, t, call(at, "adding months", "("+sign+"{0})", v.months)), v.rest)
}
