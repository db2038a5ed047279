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

// The rules here judge each row by itself. All but freshness become a condition, so that the engine measures them with
// its code for expressions.

// quoted is a column in an expression.
func quoted(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }

// holds gives a rule the condition that all parts are true.
func (s *scenario) holds(r *ruleOf, f *plan.Field, nullPasses bool, parts ...string) {
	if len(parts) == 0 {
		return
	}
	r.Holds = strings.Join(parts, " and ")
	if f.Nullable && nullPasses {
		r.Holds = quoted(f.Name) + " == nil or (" + r.Holds + ")"
	}
	if _, err := expr.Parse(r.Holds, r.block.out.Fields, nil); err != nil {
		s.diags.Add(lang.CodeType, r.Pos, r.ast.Width(), "%s does not fit the column %q, which is %s", r.Metric, f.Name, article(f.Type)).
			Note("%v", err).WithHint(`write the condition yourself: @quality("expression", holds="…")`)
	}
}

// noteKey records a key of the rule with more of its values.
func (r *ruleOf) noteKey(key string, values ...string) {
	if n := len(r.Keys); n == 0 || r.Keys[n-1].Name != key {
		r.Keys = append(r.Keys, plan.Rule{Name: key})
	}
	last := &r.Keys[len(r.Keys)-1]
	last.Args = append(last.Args, values...)
}

// literal records a value of a key, and writes it as a constant of an expression. It returns "" after an error.
func (s *scenario) literal(r *ruleOf, key string, f *plan.Field, v lang.Value) string {
	value, err := rule.Value(f.Type, f.Layout, v.Text)
	if err != nil && f.Type == "time" {
		value, err = rule.Value(f.Type, "", v.Text)
	}
	if err != nil {
		s.badValue(v, "%s: %v", f.Name, err).WithHint("write %s", scalarForm(f.Type, f.Layout))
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
	r.noteKey(key, text)
	return fmt.Sprintf(form, text)
}

// oneOf writes the condition that a column has one of the values. It returns "" after an error.
func (s *scenario) oneOf(r *ruleOf, f *plan.Field, a *lang.Arg) string {
	list := a.Value
	if len(list.Elems()) == 0 {
		s.badValue(list, "the list is empty").WithHint("name the values, or remove the key")
	}
	var tests []string
	for _, v := range list.Elems() {
		text := s.literal(r, a.Key, f, v)
		if text == "" {
			return ""
		}
		tests = append(tests, text)
	}
	if len(tests) == 0 {
		return ""
	}
	return quoted(f.Name) + " in [" + strings.Join(tests, ", ") + "]"
}

func notNull(f *plan.Field) []string {
	if !f.Nullable {
		return nil
	}
	return []string{quoted(f.Name) + " != nil"}
}

func (s *scenario) nullValues(r *ruleOf) {
	if f := s.ruleColumn(r); f != nil {
		s.holds(r, f, false, notNull(f)...)
	}
}

func (s *scenario) missingValues(r *ruleOf) {
	f := s.ruleColumn(r)
	if f == nil {
		return
	}
	parts := notNull(f)
	if a := r.ast.Arg("missingValues"); a == nil && f.Type == "string" {
		parts = append(parts, quoted(f.Name)+` != ""`)
	} else if a != nil && len(a.Value.Elems()) > 0 {
		if test := s.oneOf(r, f, a); test != "" {
			parts = append(parts, "not ("+test+")")
		}
	} else {
		r.noteKey("missingValues") // only null is missing
	}
	s.holds(r, f, false, parts...)
}

func (s *scenario) invalidValues(r *ruleOf) {
	f, values, pattern := s.ruleColumn(r), r.ast.Arg("validValues"), r.ast.Arg("pattern")
	if values == nil && pattern == nil {
		s.ruleNeeds(r, "validValues= or pattern=", `validValues=[open, closed] or pattern="^[A-Z]{3}$"`)
	}
	if f == nil {
		return
	}
	var parts []string
	if values != nil {
		if test := s.oneOf(r, f, values); test != "" {
			parts = append(parts, test)
		}
	}
	if pattern != nil {
		if _, err := regexp.Compile(pattern.Value.Text); err != nil {
			s.badValue(pattern.Value, "pattern: %v", err).WithHint("write a regular expression of Go (RE2)")
			return
		}
		r.noteKey(pattern.Key, pattern.Value.Text)
		parts = append(parts, quoted(f.Name)+" matches "+strconv.Quote(pattern.Value.Text))
	}
	s.holds(r, f, true, parts...)
}

func (s *scenario) outOfRange(r *ruleOf) {
	f := s.ruleColumn(r)
	if r.ast.Arg("min") == nil && r.ast.Arg("max") == nil {
		s.ruleNeeds(r, "min= or max=", "min=0, max=100")
	}
	if f == nil {
		return
	}
	var parts []string
	for _, end := range [][2]string{{"min", " >= "}, {"max", " <= "}} {
		if a := r.ast.Arg(end[0]); a != nil {
			if text := s.literal(r, a.Key, f, a.Value); text != "" {
				parts = append(parts, quoted(f.Name)+end[1]+text)
			}
		}
	}
	s.holds(r, f, true, parts...)
}

func (s *scenario) expression(r *ruleOf) {
	a := r.ast.Arg("holds")
	if a == nil {
		s.ruleNeeds(r, "holds=", `holds="closed >= opened"`)
	} else if e := s.expr(a.Value, r.block.out, r.block.Name, "bool"); e != nil {
		r.Holds, r.Columns = e.Text, e.Reads
	}
}

func (s *scenario) freshness(r *ruleOf) {
	if f := s.ruleColumn(r); f != nil && f.Type != "time" {
		v := r.ast.Arg("column").Value
		s.diags.Add(lang.CodeType, v.Pos, v.Width(), "freshness needs a column of times, and %q is %s", f.Name, article(f.Type)).
			WithHint("give the column that type in its contract, or convert it by the step cast")
	}
}
