package compile

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/data/quality"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
)

// metric is a quantity that @quality can measure.
type metric struct {
	name string
	keys []string // keys in addition to those common to all rules
	// compile parses the metric's own keys. It may be nil.
	compile func(*scenario, *pendingRule)
}

func qualityMetrics() []metric {
	return []metric{
		{plan.MetricNull, []string{"column"}, (*scenario).compileNullValues},
		{plan.MetricMissing, []string{"column", "missingValues"}, (*scenario).compileMissingValues},
		{plan.MetricInvalid, []string{"column", "validValues", "pattern"}, (*scenario).compileInvalidValues},
		{plan.MetricDuplicate, []string{"column"}, (*scenario).compileDuplicateValues},
		{plan.MetricRowCount, nil, nil},
		{plan.MetricChange, []string{"runs"}, (*scenario).compileChange},
		{plan.MetricRange, []string{"column", "min", "max"}, (*scenario).compileOutOfRange},
		{plan.MetricFreshness, []string{"column"}, (*scenario).compileFreshness},
		{plan.MetricReference, []string{"with", "on", "refresh", "within"}, (*scenario).compileUnmatchedValues},
		{plan.MetricExpression, []string{"holds"}, (*scenario).compileExpressionRule},
		{plan.MetricSQL, []string{"holds", "query"}, (*scenario).compileSQLRule},
	}
}

// pendingRule is a quality rule that is being compiled.
type pendingRule struct {
	plan.Quality
	block *graph.Block
	ast   *lang.Annotation
}

// compileQualityRules compiles the rules of every block: first those from its contracts, then its @quality
// annotations. All streams have been typed at this point, so a rule can refer to a stream that is defined later in
// the file.
func (s *scenario) compileQualityRules() {
	for _, b := range slices.Clone(s.Blocks) {
		for _, a := range slices.Concat(b.ContractRules, b.AST.Mod("quality")) {
			if b.Output == nil {
				s.Diags.AddAt(lang.CodeMisplaced, a, "@quality is not allowed on a @%s", b.Kind).WithHint("move it to the source or step whose rows it should check")
			} else if b.OutSchema != nil && a.Positional(0) != nil && !a.Broken() {
				s.compileQualityRule(b, a)
			}
		}
	}
}

func (s *scenario) compileQualityRule(b *graph.Block, a *lang.Annotation) {
	v, metrics := a.Positional(0).Value, qualityMetrics()
	at := slices.IndexFunc(metrics, func(m metric) bool { return m.name == v.Text })
	if at < 0 {
		var names []string
		for _, m := range metrics {
			names = append(names, m.name)
		}
		s.badValue(v, "unknown metric %q", v.Text).WithHint("%s", cmp.Or(lang.DidYouMean(v.Text, names), "the metrics are "+strings.Join(names, ", ")))
		return
	}
	m := metrics[at]
	r := &pendingRule{plan.Quality{Metric: m.name, Unit: plan.UnitRows, Blocking: true, Pos: a.Pos}, b, a}
	keys := slices.Concat(m.keys, []string{"name", "severity", "unit"}, plan.Operators())
	for _, arg := range a.Args {
		// CheckFile has already reported unknown keys in the .dsl file, but not in rules that come from a contract.
		isMetricKey := slices.ContainsFunc(metrics, func(o metric) bool { return slices.Contains(o.keys, arg.Key) })
		if arg.Key != "" && !slices.Contains(keys, arg.Key) && (isMetricKey || a.Pos.File != s.file.Name) {
			s.Diags.AddAtKey(lang.CodeKey, &arg, "metric %s does not accept %s=", m.name, arg.Key).WithHint("the valid keys are %s", strings.Join(keys, ", "))
		}
	}
	if x := a.Arg("severity"); x != nil {
		r.Blocking = x.Value.Text == quality.Block
		if !r.Blocking && x.Value.Text != quality.Warn {
			s.badValue(x.Value, "severity must be warn or block, not %q", x.Value.Text).WithHint("use block (the default) to withhold the run's outputs, or warn to only report the violation")
		}
	}
	s.parseRuleUnit(r)
	s.parseRuleOperator(r)
	if m.compile != nil {
		m.compile(s, r)
	}
	s.nameRule(r)
	b.Quality = append(b.Quality, r.Quality)
}

func (s *scenario) nameRule(r *pendingRule) {
	taken := func(name string) bool {
		return slices.ContainsFunc(r.block.Quality, func(q plan.Quality) bool { return q.Name == name })
	}
	if a := r.ast.Arg("name"); a != nil {
		r.Name = a.Value.Text
		if plan.CheckName(strings.ReplaceAll(r.Name, "/", " ")) != nil {
			s.badValue(a.Value, "invalid rule name %q", r.Name).WithHint("write a few words on one line")
		} else if taken(r.Name) {
			s.Diags.AddAt(lang.CodeDuplicate, a.Value, "two rules of %s are named %q", r.block.Name, r.Name).WithHint("rename one of them")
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

func (s *scenario) parseRuleUnit(r *pendingRule) {
	units := []string{plan.UnitRows, plan.UnitPercent}
	switch r.Metric {
	case plan.MetricFreshness:
		units = []string{plan.UnitSeconds}
	case plan.MetricRowCount:
		units = units[:1]
	case plan.MetricChange:
		units = units[1:]
	case plan.MetricSQL:
		if r.ast.Arg("query") != nil {
			units = []string{plan.UnitNumber}
		}
	}
	r.Unit = units[0]
	if a := r.ast.Arg("unit"); a != nil && slices.Contains(units, a.Value.Text) {
		r.Unit = a.Value.Text
	} else if a != nil {
		s.badValue(a.Value, "the unit of %s must be %s, not %q", r.Metric, strings.Join(units, " or "), a.Value.Text).WithHint("write unit=%s, or omit unit=", units[len(units)-1])
	}
}

// parseRuleOperator parses the rule's comparison operator. For a rule that counts bad rows, the operator is optional
// and defaults to mustBe=0.
func (s *scenario) parseRuleOperator(r *pendingRule) {
	for _, a := range r.ast.Args {
		switch {
		case !slices.Contains(plan.Operators(), a.Key):
		case r.Operator == plan.MustBeGreaterThan && a.Key == plan.MustBeLessThan, r.Operator == plan.MustBeLessThan && a.Key == plan.MustBeGreaterThan:
			low, high := r.ast.Arg(plan.MustBeGreaterThan).Value, r.ast.Arg(plan.MustBeLessThan).Value
			r.Operator, r.Limits = plan.MustBeBetween, nil // in ODCS, mustBeGreaterThan together with mustBeLessThan means mustBeBetween
			s.parseRuleLimits(r, lang.Value{Kind: lang.ValueList, List: []lang.Value{low, high}, Pos: a.KeyPos})
		case r.Operator != "":
			s.Diags.AddAtKey(lang.CodeArgs, &a, "a rule cannot have both %s and %s", r.Operator, a.Key).WithHint("write mustBeBetween=[LOW, HIGH], or use two rules")
		default:
			r.Operator = a.Key
			s.parseRuleLimits(r, a.Value)
		}
	}
	switch {
	case r.Operator != "":
	case r.Metric == plan.MetricRowCount:
		s.reportRuleMissingArg(r, "an operator", "mustBeGreaterThan=0")
	case r.Metric == plan.MetricChange:
		s.reportRuleMissingArg(r, "an operator", "mustBeBetween=[-20, 50]")
	case r.Metric == plan.MetricFreshness:
		s.reportRuleMissingArg(r, "an operator", "mustBeLessThan=24h")
	default:
		r.Operator, r.Limits = plan.MustBe, []float64{0}
	}
}

func (s *scenario) parseRuleLimits(r *pendingRule, list lang.Value) {
	for _, v := range list.Elems() {
		n, err := strconv.ParseFloat(v.Text, 64)
		if r.Unit == plan.UnitSeconds && err != nil {
			d, err := rule.Duration(v.Text)
			n = d.Seconds()
			if err != nil {
				s.badValue(v, "%q is not a duration", v.Text).WithHint("write an age such as 90m, 24h or 7d")
				return
			}
		} else if err != nil || math.IsNaN(n) || math.IsInf(n, 0) {
			s.badValue(v, "%q is not a number", v.Text).WithHint("write a number of rows, or a number with unit=percent")
			return
		}
		r.Limits = append(r.Limits, n)
	}
	switch want := plan.LimitCount(r.Operator); {
	case want == 1 && len(r.Limits) != 1:
		s.badValue(list, "%s takes one number", r.Operator).WithHint("write %s=10", r.Operator)
	case want == 2 && (len(r.Limits) != 2 || r.Limits[0] >= r.Limits[1]):
		s.badValue(list, "%s takes two numbers in ascending order", r.Operator).WithHint("write %s=[100, 200]", r.Operator)
	}
}

func (s *scenario) compileChange(r *pendingRule) {
	r.Runs = 1
	if a := r.ast.Arg("runs"); a != nil {
		var err error
		if r.Runs, err = strconv.Atoi(a.Value.Text); err != nil || r.Runs < 1 || r.Runs > plan.MaxComparedRuns {
			s.badValue(a.Value, "runs must be a number from 1 to %d, not %q", plan.MaxComparedRuns, a.Value.Text).WithHint("write runs=7 to compare with the mean of the last seven runs")
		}
	}
}

func (s *scenario) reportRuleMissingArg(r *pendingRule, missing, example string) {
	s.Diags.Add(lang.CodeValue, r.Pos, r.ast.Width(), "rule %s requires %s", r.Metric, missing).WithHint("add %s", example)
}

// ruleColumns parses column= and reports whether all the columns exist.
func (s *scenario) ruleColumns(r *pendingRule) bool {
	a := r.ast.Arg("column")
	if a == nil || len(a.Value.Elems()) == 0 {
		s.reportRuleMissingArg(r, "column=", "column=NAME")
		return false
	}
	r.Columns = s.parseColumnList(r.block, r.block.OutSchema, a.Value)
	return len(r.Columns) == len(a.Value.Elems())
}

// ruleColumn returns the single column of a rule, or nil after an error.
func (s *scenario) ruleColumn(r *pendingRule) *plan.Field {
	if !s.ruleColumns(r) {
		return nil
	}
	if len(r.Columns) > 1 {
		s.badValue(r.ast.Arg("column").Value, "%s accepts only one column", r.Metric).WithHint("write a separate rule for each column")
		return nil
	}
	return r.block.OutSchema.Field(r.Columns[0])
}
