package synth

import (
	"math/big"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/format/columns"
)

// scale generates values of an ordered type as exact numbers. Timestamps and durations are measured in seconds.
type scale struct {
	field        *plan.Field
	form         columns.Form
	lower, upper *big.Rat // bounds from the rules; nil if unbounded
	// Without bounds, values range from start to start+steps*step.
	start, step *big.Rat
	steps       int64
}

// scaleOf returns the scale for a field, or nil if its type is not ordered.
func scaleOf(f *plan.Field) *scale {
	s := &scale{field: f, form: columns.FormOf(f.Type), start: big.NewRat(1, 1), step: big.NewRat(1, 1), steps: 100}
	switch s.form.Family {
	case "int", "uint":
	case "float":
		s.step, s.steps = big.NewRat(1, 100), 10_000
	case "decimal":
		s.step.SetFrac(big.NewInt(1), new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(s.form.Scale)), nil))
		s.start, s.steps = s.step, 10_000
	case "duration":
		s.steps = 3600
	case "time":
		s.start, s.steps = big.NewRat(time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC).Unix(), 1), 365*86400
	default:
		return nil
	}
	return s
}

func times(x *big.Rat, n int64) *big.Rat { return new(big.Rat).Mul(x, big.NewRat(n, 1)) }

func sum(x, y *big.Rat) *big.Rat { return new(big.Rat).Add(x, y) }

// origin returns the start value and step size for generated values. The step is negative if the values count down.
func (s *scale) origin() (start, step *big.Rat) {
	switch end := sum(s.start, times(s.step, s.steps)); {
	case s.lower != nil && (s.lower.Cmp(s.start) > 0 || s.upper != nil && s.upper.Cmp(end) < 0):
		return s.lower, s.step
	case s.upper != nil && s.upper.Cmp(end) < 0 && s.upper.Cmp(s.start) <= 0:
		return s.upper, times(s.step, -1)
	}
	return s.start, s.step
}

func (s *scale) nth(n int) string {
	start, step := s.origin()
	return s.text(sum(start, times(step, int64(n))))
}

// within draws a value between the bounds. One draw in eight returns a bound itself, and later tries stay closer to
// the start.
func (s *scale) within(r *rand.Rand, try int) string {
	if bound := []*big.Rat{s.lower, s.upper}[r.IntN(2)]; bound != nil && r.IntN(8) == 0 {
		return s.text(bound)
	}
	start, step := s.origin()
	steps := s.steps
	if s.upper != nil && step.Sign() > 0 {
		maxSteps, _ := new(big.Rat).Quo(sum(s.upper, times(start, -1)), step).Float64()
		steps = int64(max(0, min(maxSteps, float64(steps))))
	}
	return s.text(sum(start, times(step, r.Int64N(steps>>(try%16)+1))))
}

// beyond draws a value outside a bound. The first try is one step away, and later tries double the distance, because
// a time layout or a float may not be able to represent a small step.
func (s *scale) beyond(r *rand.Rand, try int, below bool) string {
	bound, distance := s.upper, new(big.Rat).SetInt(new(big.Int).Lsh(big.NewInt(1), uint(try/2)))
	distance.Mul(distance, s.step)
	if try%2 == 1 {
		distance = times(s.step, 1+r.Int64N(s.steps))
	}
	if below {
		bound = s.lower
		distance.Neg(distance)
	}
	return s.text(sum(bound, distance))
}

// text formats a value as it appears in a file. It returns "" if the type cannot represent the value.
func (s *scale) text(n *big.Rat) string {
	switch s.form.Family {
	case "float":
		f, _ := n.Float64()
		return strconv.FormatFloat(f, 'f', -1, s.form.Bits)
	case "duration", "time":
	default:
		return n.FloatString(s.form.Scale)
	}
	ns := times(n, 1e9).Num()
	if s.form.Family == "duration" {
		if !ns.IsInt64() {
			return ""
		}
		return time.Duration(ns.Int64()).String()
	}
	if epoch := s.field.Epoch; epoch != "" {
		return times(n, max(1, map[string]int64{"ms": 1e3, "us": 1e6, "ns": 1e9}[epoch])).FloatString(0)
	}
	sec, nsec := new(big.Int).DivMod(ns, big.NewInt(1e9), new(big.Int))
	if sec.BitLen() > 40 {
		return ""
	}
	return string(text.AppendTime(nil, time.Unix(sec.Int64(), nsec.Int64()), s.field.Layout))
}

// parse returns the value that a source would read from cell, or nil if a source would reject it.
func (s *scale) parse(cell string) *big.Rat {
	if s.form.Family != "time" {
		return parseNumber(s.field.Type, cell)
	}
	t, err := timeOf(s.field, cell)
	if err != nil {
		return nil
	}
	return seconds(t)
}

func timeOf(f *plan.Field, cell string) (time.Time, error) {
	if f.Epoch != "" {
		return text.Epoch([]byte(cell), f.Epoch)
	}
	return text.Time([]byte(strings.TrimSpace(cell)), f.Layout)
}

func seconds(t time.Time) *big.Rat {
	return sum(big.NewRat(t.Unix(), 1), big.NewRat(int64(t.Nanosecond()), 1e9))
}

// parseNumber parses a value in the notation that rules use. It returns nil if cell is not a valid value of the
// type.
func parseNumber(typ, cell string) *big.Rat {
	v, err := rule.Value(typ, "", cell)
	if err != nil {
		return nil
	}
	switch v := v.(type) {
	case time.Time:
		return seconds(v)
	case time.Duration:
		return big.NewRat(int64(v), 1e9)
	case float64:
		return new(big.Rat).SetFloat64(v)
	}
	n, _ := new(big.Rat).SetString(cell) // already validated by rule.Value
	return n
}
