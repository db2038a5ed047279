// Package quality judges the quality rules of a run by what its slices have measured.
//
// Slices only count. The verdict is given once, when all of them have ended and before anything is published, so a rule
// means the same however many slices read a source. Local runs and the control plane both call Judge.
package quality

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// The severities of rules.
const (
	Warn  = "warn"
	Block = "block"
)

// Result is the verdict on one rule in one run. It holds no value of any row.
type Result struct {
	Block    string   `json:"block"`
	Name     string   `json:"name"`
	Metric   string   `json:"metric"`
	Columns  []string `json:"columns,omitempty"`
	Severity string   `json:"severity"`
	Passed   bool     `json:"passed"`
	// Value is in Unit. It is nil if there was nothing to measure: the freshness of no rows, or the change in a first run.
	// It is also nil for the freshness of personal data, which is one person's time, and then Withheld is true.
	Value    *float64  `json:"value,omitempty"`
	Withheld bool      `json:"-"`
	Unit     string    `json:"unit"`
	Operator string    `json:"operator"`
	Limits   []float64 `json:"limits"`
	Rows     int64     `json:"rows"` // of the stream
	Place    string    `json:"place"`
}

// Count is what one slice has seen of one block.
type Count struct {
	In, Out int64
	// Measures has a number for each rule of the block: how many rows break it, or the Moment of the newest row.
	Measures []int64
}

// yearZero makes the moments of all times from the year 0 on positive.
const yearZero = -62167219200 - 1

// Moment is a time as a measure. It is above 0, which stands for no time.
func Moment(t time.Time) int64 { return max(t.Unix()-yearZero, 1) }

// Add joins two measures of a rule.
func Add(q *plan.Quality, a, b int64) int64 {
	if q.Metric == plan.MetricFreshness {
		return max(a, b)
	}
	return a + b
}

// Judge returns the results of all rules, in the order of the plan. counts has, by block, the count of each slice that
// ran it. The error says that a measure is missing, so that no rule passes unmeasured.
func Judge(p *plan.Plan, counts map[string][]Count, earlier History, now time.Time) ([]Result, error) {
	var out []Result
	for i := range p.Blocks {
		b := &p.Blocks[i]
		for n := range b.Quality {
			q := &b.Quality[n]
			r := Result{
				Block: b.Name, Name: q.Name, Metric: q.Metric, Columns: q.Columns, Severity: Warn, Unit: q.Unit,
				Operator: q.Operator, Limits: q.Limits, Rows: sum(counts[b.Name]).Out, Place: place(q.Pos),
			}
			if q.Blocks {
				r.Severity = Block
			}
			measure, ok := measured(b, n, counts)
			if !ok {
				return nil, errs.E(errs.Invalid, "judge quality", "no slice has reported the measure of rule %s of %s", q.Name, b.Name).
					At(r.Place).WithHint("upgrade the cluster's nodes to one version")
			}
			if q.Metric == plan.MetricChange {
				r.compare(last(earlier[b.Name], q.Runs))
			} else if r.Value = value(q, measure, r.Rows, now); r.Value != nil {
				r.Passed = holds(*r.Value, q.Operator, q.Limits)
			}
			if q.Metric == plan.MetricFreshness && r.Value != nil && personal(p, b, q.Columns) {
				r.Value, r.Withheld = nil, true
			}
			out = append(out, r)
		}
	}
	return out, nil
}

func personal(p *plan.Plan, b *plan.Block, columns []string) bool {
	return slices.ContainsFunc(p.ForViewers(b, false), func(f plan.Field) bool { return f.PII != "" && slices.Contains(columns, f.Name) })
}

func place(p plan.Pos) string {
	if p.Line == 0 {
		return p.File
	}
	return fmt.Sprintf("%s:%d:%d", p.File, p.Line, p.Col)
}

func sum(all []Count) (total Count) {
	for _, c := range all {
		total.In += c.In
		total.Out += c.Out
	}
	return total
}

// measured returns the measure of a block's rule n over all slices.
func measured(b *plan.Block, n int, counts map[string][]Count) (measure int64, ok bool) {
	q, own := &b.Quality[n], counts[b.Name]
	switch counter := counts[q.Counter]; {
	case q.Metric == plan.MetricRowCount || q.Metric == plan.MetricChange:
		return sum(own).Out, len(own) > 0
	case q.Counter != "":
		return sum(counter).Out, len(counter) > 0
	}
	for _, c := range own {
		if len(c.Measures) != len(b.Quality) {
			return 0, false
		}
		measure = Add(q, measure, c.Measures[n])
	}
	return measure, len(own) > 0
}

func value(q *plan.Quality, measure, rows int64, now time.Time) *float64 {
	switch {
	case q.Metric == plan.MetricFreshness && measure == 0:
		return nil
	case q.Metric == plan.MetricFreshness:
		return new(float64(Moment(now) - measure))
	case q.Unit == plan.UnitPercent && rows > 0:
		return new(float64(100*measure) / float64(rows))
	}
	return new(float64(measure))
}

// holds compares as the standard defines it: the ends of mustBeBetween are excluded.
func holds(v float64, operator string, limits []float64) bool {
	switch limit := limits[0]; operator {
	case plan.MustBe:
		return v == limit
	case plan.MustNotBe:
		return v != limit
	case plan.MustBeGreaterThan:
		return v > limit
	case plan.MustBeGreaterOrEqualTo:
		return v >= limit
	case plan.MustBeLessThan:
		return v < limit
	case plan.MustBeLessOrEqualTo:
		return v <= limit
	}
	return (limits[0] < v && v < limits[1]) == (operator == plan.MustBeBetween)
}

// Verdict returns the error of a run that breaks a blocking rule, or nil.
func Verdict(results []Result) error {
	const shown = 5
	var broken []string
	for _, r := range results {
		if !r.Passed && r.Severity == Block {
			amount := Amount(r.Value, r.Unit)
			if r.Withheld {
				amount = "a personal value that is not shown"
			}
			broken = append(broken, fmt.Sprintf("rule %s of %s (%s) measured %s, and it must be %s", r.Name, r.Block, r.Place, amount, Expected(r.Operator, r.Limits, r.Unit)))
		}
	}
	if len(broken) == 0 {
		return nil
	}
	if len(broken) > shown {
		broken = append(broken[:shown], fmt.Sprintf("%d more rules failed", len(broken)-shown))
	}
	return errs.E(errs.Invalid, "check quality", "%s", strings.Join(broken, "; ")).
		WithHint("nothing was published; correct the data and run again, or give the rule severity=warn")
}

// Amount writes a value with its unit, such as "12.5 %".
func Amount(v *float64, unit string) string {
	switch {
	case v == nil:
		return "no value"
	case unit == plan.UnitSeconds && *v > -1e9 && *v < 1e9:
		return time.Duration(*v * float64(time.Second)).String()
	case unit == plan.UnitPercent:
		return strconv.FormatFloat(*v, 'g', 6, 64) + " %"
	case unit == plan.UnitRows && *v == 1:
		return "1 row"
	}
	return strconv.FormatFloat(*v, 'f', -1, 64) + " " + unit
}

// Expected writes what a value must be, such as "less than 5 %".
func Expected(operator string, limits []float64, unit string) string {
	var amounts []string
	for _, l := range limits {
		amounts = append(amounts, Amount(&l, unit))
	}
	return map[string]string{
		plan.MustNotBe: "other than ", plan.MustBeGreaterThan: "more than ", plan.MustBeGreaterOrEqualTo: "at least ",
		plan.MustBeLessThan: "less than ", plan.MustBeLessOrEqualTo: "at most ", plan.MustBeBetween: "between ", plan.MustNotBeBetween: "not between ",
	}[operator] + strings.Join(amounts, " and ")
}
