package compile

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
)

// The rules in this file evaluate each row independently. All of them except freshness compile to a condition, which
// the engine evaluates like any other expression.

// setRuleCondition sets the rule's condition to the conjunction of parts.
func (s *scenario) setRuleCondition(r *pendingRule, f *plan.Field, nullPasses bool, parts ...string) {
	if len(parts) == 0 {
		return
	}
	r.Condition = strings.Join(parts, " and ")
	if f.Nullable && nullPasses {
		r.Condition = expr.QuoteColumn(f.Name) + " == nil or (" + r.Condition + ")"
	}
	if _, err := expr.Parse(r.Condition, r.block.OutSchema.Fields, nil); err != nil {
		s.Diags.Add(lang.CodeType, r.Pos, r.ast.Width(), "%s cannot be applied to column %q, which is %s", r.Metric, f.Name, rule.Article(f.Type)).
			Note("%v", err).WithHint(`write the condition yourself: @quality("expression", holds="…")`)
	}
}

// recordKey appends values to one of the rule's keys.
func (r *pendingRule) recordKey(key string, values ...string) {
	if n := len(r.Keys); n == 0 || r.Keys[n-1].Name != key {
		r.Keys = append(r.Keys, plan.Rule{Name: key})
	}
	last := &r.Keys[len(r.Keys)-1]
	last.Args = append(last.Args, values...)
}

// ruleLiteral records one value of a key and returns it as an expression constant. It returns "" after an error.
func (s *scenario) ruleLiteral(r *pendingRule, key string, f *plan.Field, v lang.Value) string {
	value, err := rule.Value(f.Type, f.Layout, v.Text)
	if clock, ok := expr.TimeOfDay(f, v.Text); ok {
		value, err = clock, nil
	}
	if err != nil && f.Type == "time" {
		value, err = rule.Value(f.Type, "", v.Text)
	}
	if err != nil {
		s.badValue(v, "%s: %v", f.Name, err).WithHint("write %s", rule.FormatHint(f.Type, f.Layout))
		return ""
	}
	text, form := strings.TrimSpace(v.Text), "%s"
	switch value := value.(type) {
	case string:
		text, form = value, "%q"
	case bool:
		text = strconv.FormatBool(value)
	case time.Time:
		text, form = value.Format(time.RFC3339Nano), "time(%q)"
	case time.Duration:
		text, form = value.String(), "duration(%q)"
	}
	r.recordKey(key, text)
	return fmt.Sprintf(form, text)
}

// inListCondition returns the condition that a column has one of the listed values. It returns "" after an error.
func (s *scenario) inListCondition(r *pendingRule, f *plan.Field, a *lang.Arg) string {
	list := a.Value
	if len(list.Elems()) == 0 {
		s.badValue(list, "the list is empty").WithHint("list the values, or remove the key")
	}
	var tests []string
	for _, v := range list.Elems() {
		text := s.ruleLiteral(r, a.Key, f, v)
		if text == "" {
			return ""
		}
		tests = append(tests, text)
	}
	if len(tests) == 0 {
		return ""
	}
	return s.ruleComparison(r, f, list, " in ["+strings.Join(tests, ", ")+"]")
}

// ruleComparison returns a condition that compares a column by its type. rest is the text after the column.
func (s *scenario) ruleComparison(r *pendingRule, f *plan.Field, at lang.Value, rest string) string {
	at.Text = expr.QuoteColumn(f.Name) + rest
	return s.comparingByValue(at, r.block, r.block.OutSchema).Text
}

func notNullCondition(f *plan.Field) []string {
	if !f.Nullable {
		return nil
	}
	return []string{expr.QuoteColumn(f.Name) + " != nil"}
}

func (s *scenario) compileNullValues(r *pendingRule) {
	if f := s.ruleColumn(r); f != nil {
		s.setRuleCondition(r, f, false, notNullCondition(f)...)
	}
}

func (s *scenario) compileMissingValues(r *pendingRule) {
	f := s.ruleColumn(r)
	if f == nil {
		return
	}
	parts := notNullCondition(f)
	if a := r.ast.Arg("missingValues"); a == nil && f.Type == "string" {
		parts = append(parts, expr.QuoteColumn(f.Name)+` != ""`)
	} else if a != nil && len(a.Value.Elems()) > 0 {
		if test := s.inListCondition(r, f, a); test != "" {
			parts = append(parts, "not ("+test+")")
		}
	} else {
		r.recordKey("missingValues") // only null counts as missing
	}
	s.setRuleCondition(r, f, false, parts...)
}

func (s *scenario) compileInvalidValues(r *pendingRule) {
	f, values, pattern := s.ruleColumn(r), r.ast.Arg("validValues"), r.ast.Arg("pattern")
	if values == nil && pattern == nil {
		s.reportRuleMissingArg(r, "validValues= or pattern=", `validValues=[open, closed] or pattern="^[A-Z]{3}$"`)
	}
	if f == nil {
		return
	}
	var parts []string
	if values != nil {
		if test := s.inListCondition(r, f, values); test != "" {
			parts = append(parts, test)
		}
	}
	if pattern != nil {
		if _, err := regexp.Compile(pattern.Value.Text); err != nil {
			s.badValue(pattern.Value, "pattern: %v", err).WithHint("write a regular expression in Go (RE2) syntax")
			return
		}
		r.recordKey(pattern.Key, pattern.Value.Text)
		parts = append(parts, expr.QuoteColumn(f.Name)+" matches "+strconv.Quote(pattern.Value.Text))
	}
	s.setRuleCondition(r, f, true, parts...)
}

func (s *scenario) compileOutOfRange(r *pendingRule) {
	f := s.ruleColumn(r)
	if r.ast.Arg("min") == nil && r.ast.Arg("max") == nil {
		s.reportRuleMissingArg(r, "min= or max=", "min=0, max=100")
	}
	if f == nil {
		return
	}
	var parts []string
	for _, bound := range [][2]string{{"min", " >= "}, {"max", " <= "}} {
		if a := r.ast.Arg(bound[0]); a != nil {
			if text := s.ruleLiteral(r, a.Key, f, a.Value); text != "" {
				parts = append(parts, s.ruleComparison(r, f, a.Value, bound[1]+text))
			}
		}
	}
	s.setRuleCondition(r, f, true, parts...)
}

func (s *scenario) compileExpressionRule(r *pendingRule) {
	a := r.ast.Arg("holds")
	if a == nil {
		s.reportRuleMissingArg(r, "holds=", `holds="closed >= opened"`)
	} else if e := s.checkExpr(s.comparingByValue(a.Value, r.block, r.block.OutSchema), r.block.OutSchema, r.block.Name, "bool"); e != nil {
		r.Condition, r.Columns = e.Text, e.Reads
	}
}

func (s *scenario) compileFreshness(r *pendingRule) {
	if f := s.ruleColumn(r); f != nil && f.Type != "time" {
		v := r.ast.Arg("column").Value
		s.Diags.AddAt(lang.CodeType, v, "freshness requires a time column, but %q is %s", f.Name, rule.Article(f.Type)).
			WithHint("change the column's type in its contract, or convert it with a cast step")
	}
}
