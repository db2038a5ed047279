// Package quality evaluates a run's quality rules against the measurements from its slices.
//
// Slices only collect measurements and do not evaluate rules. The rules are evaluated once, after all slices have
// finished and before anything is published, so a rule has the same meaning regardless of how many slices read a
// source. Local runs and the control plane both call quality.Evaluate.
package quality

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// The rule severities.
const (
	Warn  = "warn"
	Block = "block"
)

// Result is the outcome of one rule in one run. It contains no row values.
type Result struct {
	Block    string   `json:"block"`
	Name     string   `json:"name"`
	Metric   string   `json:"metric"`
	Columns  []string `json:"columns,omitempty"`
	Severity string   `json:"severity"`
	Passed   bool     `json:"passed"`
	// Value is the measurement, in Unit. It is nil if there was nothing to measure, such as the freshness of an
	// empty input or the row count change in a first run. The freshness of a PII column would reveal one person's
	// timestamp, so in that case Value is nil and Withheld is true.
	Value    *float64  `json:"value,omitempty"`
	Withheld bool      `json:"-"`
	Unit     string    `json:"unit"`
	Operator string    `json:"operator"`
	Limits   []float64 `json:"limits"`
	Rows     int64     `json:"rows"` // number of rows in the stream
	Place    string    `json:"place"`
	// FirstRows holds the positions of the first rows that break a rule that has not passed, if they are known.
	FirstRows string `json:"first_rows,omitempty"`
}

// Count holds one slice's measurements for one block.
type Count struct {
	In, Out int64
	// Measures has one entry per rule of the block. The entry is the number of rows that violate the rule or, for a
	// freshness rule, the TimestampMeasure of the newest row.
	Measures []int64
	// FirstRows holds Result.FirstRows by rule. Empty entries at its end are omitted.
	FirstRows []string
}

// yearZero is the offset that makes TimestampMeasure positive for every time from year 0 onwards.
const yearZero = -62167219200 - 1

// TimestampMeasure encodes a timestamp as a measure. The result is always positive, because 0 means that no timestamp was
// seen.
func TimestampMeasure(t time.Time) int64 { return max(t.Unix()-yearZero, 1) }

// NumberMeasure encodes the result of a rule's query. The slices that do not see its row measure 0, so 0 means no value,
// and the sum of all measures is this one. NaN and infinities count as no value, because JSON cannot hold them.
func NumberMeasure(v float64) int64 {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return 0
	}
	return int64(^math.Float64bits(v))
}

// Add combines two measures of the same rule. For a freshness rule it returns the newer timestamp, and for other
// rules it returns the sum.
func Add(q *plan.Quality, a, b int64) int64 {
	if q.Metric == plan.MetricFreshness {
		return max(a, b)
	}
	return a + b
}

// Evaluate returns the results of all rules, in plan order. counts holds, by block, one Count for each slice that ran
// the block. It returns an error if a measure is missing, so that no rule can pass without having been measured.
func Evaluate(p *plan.Plan, counts map[string][]Count, earlier History, now time.Time) ([]Result, error) {
	var out []Result
	for i := range p.Blocks {
		b := &p.Blocks[i]
		for n := range b.Quality {
			q := &b.Quality[n]
			if q.Metric == plan.MetricValue {
				continue
			}
			r := Result{
				Block: b.Name, Name: q.Name, Metric: q.Metric, Columns: q.Columns, Severity: Warn, Unit: q.Unit,
				Operator: q.Operator, Limits: q.Limits, Rows: sum(counts[b.Name]).Out, Place: formatPos(q.Pos),
			}
			if q.Blocking {
				r.Severity = Block
			}
			measure, ok := totalMeasure(b, n, counts)
			if query := queryOf(p, q); query != nil {
				measure, ok = totalMeasure(query, 0, counts)
			}
			if !ok {
				return nil, errs.E(errs.Invalid, "evaluate quality rules", "no slice reported a measurement for rule %s of %s", q.Name, b.Name).
					At(r.Place).WithHint("upgrade all nodes in the cluster to the same version")
			}
			if q.Metric == plan.MetricChange {
				r.compare(lastN(earlier[b.Name], q.Runs))
			} else if r.Value = value(q, measure, r.Rows, now); r.Value != nil {
				r.Passed = satisfies(*r.Value, q.Operator, q.Limits)
			}
			if r.Value != nil && RevealsPII(p, b.Name, q.Name) {
				r.Value, r.Withheld = nil, true
			}
			for _, c := range counts[b.Name] {
				if !r.Passed && r.FirstRows == "" && n < len(c.FirstRows) {
					r.FirstRows = c.FirstRows[n]
				}
			}
			out = append(out, r)
		}
	}
	return out, nil
}

// queryOf returns the block whose result a rule measures, or nil if the rule has no query.
func queryOf(p *plan.Plan, q *plan.Quality) *plan.Block {
	if query := p.Find(q.Counter); q.Metric == plan.MetricSQL && query != nil && len(query.Quality) == 1 {
		return query
	}
	return nil
}

// RevealsPII reports whether the measurement of a rule derives from a PII column, and is not a count.
func RevealsPII(p *plan.Plan, block, rule string) bool {
	b := p.Find(block)
	return b != nil && slices.ContainsFunc(b.Quality, func(q plan.Quality) bool {
		if q.Name != rule {
			return false
		}
		if query := queryOf(p, &q); query != nil {
			return hasPIIColumn(p, query, query.Quality[0].Columns)
		}
		return q.Metric == plan.MetricFreshness && hasPIIColumn(p, b, q.Columns)
	})
}

func hasPIIColumn(p *plan.Plan, b *plan.Block, columns []string) bool {
	return slices.ContainsFunc(p.FieldsForViewers(b, nil), func(f plan.Field) bool { return f.PII != "" && slices.Contains(columns, f.Name) })
}

func formatPos(p plan.Pos) string {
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

// totalMeasure returns the measure of a block's nth rule, combined over all slices.
func totalMeasure(b *plan.Block, n int, counts map[string][]Count) (measure int64, ok bool) {
	q, blockCounts := &b.Quality[n], counts[b.Name]
	switch counter := counts[q.Counter]; {
	case q.Metric == plan.MetricRowCount || q.Metric == plan.MetricChange:
		return sum(blockCounts).Out, len(blockCounts) > 0
	case q.Counter != "":
		return sum(counter).Out, len(counter) > 0
	}
	for _, c := range blockCounts {
		if len(c.Measures) != len(b.Quality) {
			return 0, false
		}
		measure = Add(q, measure, c.Measures[n])
	}
	return measure, len(blockCounts) > 0
}

func value(q *plan.Quality, measure, rows int64, now time.Time) *float64 {
	switch {
	case (q.Metric == plan.MetricFreshness || q.Unit == plan.UnitNumber) && measure == 0:
		return nil
	case q.Unit == plan.UnitNumber:
		return new(math.Float64frombits(^uint64(measure)))
	case q.Metric == plan.MetricFreshness:
		return new(float64(TimestampMeasure(now) - measure))
	case q.Unit == plan.UnitPercent && rows > 0:
		return new(float64(100*measure) / float64(rows))
	}
	return new(float64(measure))
}

// satisfies reports whether v satisfies the operator as ODCS defines it. In particular, mustBeBetween excludes its
// bounds.
func satisfies(v float64, operator string, limits []float64) bool {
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

// CheckResults returns an error if any blocking rule is violated, and nil otherwise.
func CheckResults(results []Result) error {
	const maxShown = 5
	var violations []string
	for _, r := range results {
		if !r.Passed && r.Severity == Block {
			amount := FormatAmount(r.Value, r.Unit)
			if r.Withheld {
				amount = "a value that is withheld as personal data"
			}
			text := fmt.Sprintf("rule %s of %s (%s) measured %s, but it must be %s", r.Name, r.Block, r.Place, amount, FormatExpected(r.Operator, r.Limits, r.Unit))
			if r.FirstRows != "" {
				text += "; first rows: " + r.FirstRows
			}
			violations = append(violations, text)
		}
	}
	if len(violations) == 0 {
		return nil
	}
	if len(violations) > maxShown {
		violations = append(violations[:maxShown], fmt.Sprintf("%d more rules failed", len(violations)-maxShown))
	}
	return errs.E(errs.Invalid, "check quality", "%s", strings.Join(violations, "; ")).
		WithHint("nothing was published; correct the data and run again, or set severity=warn on the rule")
}

// FormatAmount formats a value with its unit, such as "12.5 %".
func FormatAmount(v *float64, unit string) string {
	switch {
	case v == nil:
		return "no value"
	case unit == plan.UnitSeconds && *v > -1e9 && *v < 1e9:
		return time.Duration(*v * float64(time.Second)).String()
	case unit == plan.UnitPercent:
		return strconv.FormatFloat(*v, 'g', 6, 64) + " %"
	case unit == plan.UnitNumber:
		return strconv.FormatFloat(*v, 'f', -1, 64)
	case unit == plan.UnitRows && *v == 1:
		return "1 row"
	}
	return strconv.FormatFloat(*v, 'f', -1, 64) + " " + unit
}

// FormatExpected formats the condition that a value must meet, such as "less than 5 %".
func FormatExpected(operator string, limits []float64, unit string) string {
	var amounts []string
	for _, l := range limits {
		amounts = append(amounts, FormatAmount(&l, unit))
	}
	return map[string]string{
		plan.MustNotBe: "other than ", plan.MustBeGreaterThan: "more than ", plan.MustBeGreaterOrEqualTo: "at least ",
		plan.MustBeLessThan: "less than ", plan.MustBeLessOrEqualTo: "at most ", plan.MustBeBetween: "between ", plan.MustNotBeBetween: "not between ",
	}[operator] + strings.Join(amounts, " and ")
}
