package compile

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/internal/quality"
	"github.com/runink/runink/pipeline/lang"
)

// metric is what @quality can measure.
type metric struct {
	name string
	keys []string // beside those of every rule
	// compile reads these keys. It may be nil.
	compile func(*scenario, *ruleOf)
}

func metrics() []metric {
	return []metric{
		{plan.MetricNull, []string{"column"}, (*scenario).nullValues},
		{plan.MetricMissing, []string{"column", "missingValues"}, (*scenario).missingValues},
		{plan.MetricInvalid, []string{"column", "validValues", "pattern"}, (*scenario).invalidValues},
		{plan.MetricDuplicate, []string{"column"}, (*scenario).duplicateValues},
		{plan.MetricRowCount, nil, nil},
		{plan.MetricChange, []string{"runs"}, (*scenario).change},
		{plan.MetricRange, []string{"column", "min", "max"}, (*scenario).outOfRange},
		{plan.MetricFreshness, []string{"column"}, (*scenario).freshness},
		{plan.MetricReference, []string{"with", "on", "refresh", "within"}, (*scenario).unmatchedValues},
		{plan.MetricExpression, []string{"holds"}, (*scenario).expression},
	}
}

// ruleOf is a quality rule while it is compiled.
type ruleOf struct {
	plan.Quality
	block *block
	ast   *lang.Annotation
}

// quality compiles the rules of every block: those of its contracts, then its @quality. All streams are typed by then,
// so a rule can refer to a stream below it.
func (s *scenario) quality() {
	for _, b := range slices.Clone(s.blocks) {
		for _, a := range slices.Concat(b.contractRules, b.ast.Mod("quality")) {
			if b.stream == nil {
				s.diags.Add(lang.CodeMisplaced, a.Pos, a.Width(), "@quality on a @%s", b.Kind).WithHint("put it on the source or step whose rows it judges")
			} else if b.out != nil && a.Positional(0) != nil && !a.Broken() {
				s.qualityRule(b, a)
			}
		}
	}
}

func (s *scenario) qualityRule(b *block, a *lang.Annotation) {
	v, all := a.Positional(0).Value, metrics()
	at := slices.IndexFunc(all, func(m metric) bool { return m.name == v.Text })
	if at < 0 {
		var names []string
		for _, m := range all {
			names = append(names, m.name)
		}
		s.badValue(v, "unknown metric %q", v.Text).WithHint("%s", orElse(lang.DidYouMean(v.Text, names), "the metrics are "+strings.Join(names, ", ")))
		return
	}
	m := all[at]
	r := &ruleOf{plan.Quality{Metric: m.name, Unit: plan.UnitRows, Blocks: true, Pos: a.Pos}, b, a}
	keys := slices.Concat(m.keys, []string{"name", "severity", "unit"}, plan.Operators())
	for _, arg := range a.Args {
		// CheckFile has reported the keys that no metric has, unless the rule is a contract's.
		ofOther := slices.ContainsFunc(all, func(o metric) bool { return contains(o.keys, arg.Key) })
		if arg.Key != "" && !contains(keys, arg.Key) && (ofOther || a.Pos.File != s.file.Name) {
			s.diags.Add(lang.CodeKey, arg.KeyPos, len(arg.Key), "%s takes no %s=", m.name, arg.Key).WithHint("its keys are %s", strings.Join(keys, ", "))
		}
	}
	if x := a.Arg("severity"); x != nil {
		if r.Blocks = x.Value.Text == quality.Block; !r.Blocks && x.Value.Text != quality.Warn {
			s.badValue(x.Value, "severity is warn or block, not %q", x.Value.Text).WithHint("block, the default, stops the run's outputs; warn only reports")
		}
	}
	s.unit(r)
	s.operator(r)
	if m.compile != nil {
		m.compile(s, r)
	}
	s.nameRule(r)
	b.Quality = append(b.Quality, r.Quality)
}

func (s *scenario) nameRule(r *ruleOf) {
	taken := func(name string) bool {
		return slices.ContainsFunc(r.block.Quality, func(q plan.Quality) bool { return q.Name == name })
	}
	if a := r.ast.Arg("name"); a != nil {
		if r.Name = a.Value.Text; plan.CheckName(strings.ReplaceAll(r.Name, "/", " ")) != nil {
			s.badValue(a.Value, "%q is no name of a rule", r.Name).WithHint("write a few words on one line")
		} else if taken(r.Name) {
			s.diags.Add(lang.CodeDuplicate, a.Value.Pos, a.Value.Width(), "two rules of %s are named %q", r.block.Name, r.Name).WithHint("give one of them another name")
		}
		return
	}
	base := r.Metric
	if len(r.Columns) > 0 {
		base += "(" + strings.Join(r.Columns, ",") + ")"
	}
	r.Name = base
	for n := 2; taken(r.Name); n++ {
		r.Name = fmt.Sprintf("%s-%d", base, n)
	}
}

func (s *scenario) unit(r *ruleOf) {
	units := []string{plan.UnitRows, plan.UnitPercent}
	switch r.Metric {
	case plan.MetricFreshness:
		units = []string{plan.UnitSeconds}
	case plan.MetricRowCount:
		units = units[:1]
	case plan.MetricChange:
		units = units[1:]
	}
	r.Unit = units[0]
	if a := r.ast.Arg("unit"); a != nil && contains(units, a.Value.Text) {
		r.Unit = a.Value.Text
	} else if a != nil {
		s.badValue(a.Value, "the unit of %s is %s, not %q", r.Metric, strings.Join(units, " or "), a.Value.Text).WithHint("write unit=%s, or leave it out", units[len(units)-1])
	}
}

// operator reads the comparison. A rule that counts bad rows needs none: then there must be no such row.
func (s *scenario) operator(r *ruleOf) {
	for _, a := range r.ast.Args {
		switch {
		case !contains(plan.Operators(), a.Key):
		case r.Operator == plan.MustBeGreaterThan && a.Key == plan.MustBeLessThan, r.Operator == plan.MustBeLessThan && a.Key == plan.MustBeGreaterThan:
			low, high := r.ast.Arg(plan.MustBeGreaterThan).Value, r.ast.Arg(plan.MustBeLessThan).Value
			r.Operator, r.Limits = plan.MustBeBetween, nil // the standard calls the two equivalent
			s.limits(r, lang.Value{Kind: lang.ValueList, List: []lang.Value{low, high}, Pos: a.KeyPos})
		case r.Operator != "":
			s.diags.Add(lang.CodeArgs, a.KeyPos, len(a.Key), "the rule has both %s and %s", r.Operator, a.Key).WithHint("write mustBeBetween=[LOW, HIGH], or two rules")
		default:
			r.Operator = a.Key
			s.limits(r, a.Value)
		}
	}
	switch {
	case r.Operator != "":
	case r.Metric == plan.MetricRowCount:
		s.ruleNeeds(r, "an operator", "mustBeGreaterThan=0")
	case r.Metric == plan.MetricChange:
		s.ruleNeeds(r, "an operator", "mustBeBetween=[-20, 50]")
	case r.Metric == plan.MetricFreshness:
		s.ruleNeeds(r, "an operator", "mustBeLessThan=24h")
	default:
		r.Operator, r.Limits = plan.MustBe, []float64{0}
	}
}

func (s *scenario) limits(r *ruleOf, list lang.Value) {
	for _, v := range list.Elems() {
		n, err := strconv.ParseFloat(v.Text, 64)
		if r.Unit == plan.UnitSeconds && err != nil {
			d, err := rule.Duration(v.Text)
			if n = d.Seconds(); err != nil {
				s.badValue(v, "%q is not a duration", v.Text).WithHint("write an age such as 90m, 24h or 7d")
				return
			}
		} else if err != nil || math.IsNaN(n) || math.IsInf(n, 0) {
			s.badValue(v, "%q is not a number", v.Text).WithHint("write a number of rows, or a number with unit=percent")
			return
		}
		r.Limits = append(r.Limits, n)
	}
	switch want := plan.Limits(r.Operator); {
	case want == 1 && len(r.Limits) != 1:
		s.badValue(list, "%s takes one number", r.Operator).WithHint("write %s=10", r.Operator)
	case want == 2 && (len(r.Limits) != 2 || r.Limits[0] >= r.Limits[1]):
		s.badValue(list, "%s takes two numbers, the smaller one first", r.Operator).WithHint("write %s=[100, 200]", r.Operator)
	}
}

func (s *scenario) change(r *ruleOf) {
	r.Runs = 1
	if a := r.ast.Arg("runs"); a != nil {
		var err error
		if r.Runs, err = strconv.Atoi(a.Value.Text); err != nil || r.Runs < 1 || r.Runs > plan.MaxComparedRuns {
			s.badValue(a.Value, "runs is a number from 1 to %d, not %q", plan.MaxComparedRuns, a.Value.Text).WithHint("write runs=7 to compare with the mean of the last seven")
		}
	}
}

func (s *scenario) ruleNeeds(r *ruleOf, what, example string) {
	s.diags.Add(lang.CodeValue, r.Pos, r.ast.Width(), "the rule %s needs %s", r.Metric, what).WithHint("add %s", example)
}

// ruleColumns reads column=. It reports whether all of them were found.
func (s *scenario) ruleColumns(r *ruleOf) bool {
	a := r.ast.Arg("column")
	if a == nil || len(a.Value.Elems()) == 0 {
		s.ruleNeeds(r, "column=", "column=NAME")
		return false
	}
	r.Columns = s.columnList(r.block, r.block.out, a.Value)
	return len(r.Columns) == len(a.Value.Elems())
}

// ruleColumn returns the one column of a rule, or nil after an error.
func (s *scenario) ruleColumn(r *ruleOf) *plan.Field {
	if !s.ruleColumns(r) {
		return nil
	}
	if len(r.Columns) > 1 {
		s.badValue(r.ast.Arg("column").Value, "%s judges one column", r.Metric).WithHint("write a rule for each column")
		return nil
	}
	return r.block.out.field(r.Columns[0])
}
