// Package member checks the members and elements of nested values against a contract. Its errors never quote a value.
package member

import (
	"encoding/json"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/sdk"
)

// RuleName names the plan.Rule whose argument is a Spec in JSON.
const RuleName = "members"

// MaxParts limits the parts of one column. YAML aliases can repeat a part endlessly.
const MaxParts = 2000

// Spec describes a JSON value.
type Spec struct {
	Name     string         `json:"name,omitempty"`
	Type     string         `json:"type"` // a logical type of ODCS
	Layout   string         `json:"layout,omitempty"`
	Decimal  string         `json:"decimal,omitempty"` // the column type of an exact number
	Required bool           `json:"required,omitempty"`
	Min      json.Number    `json:"min,omitempty"`
	Max      json.Number    `json:"max,omitempty"`
	Pattern  *regexp.Regexp `json:"pattern,omitempty"`
	Members  []*Spec        `json:"members,omitempty"`
	Items    *Spec          `json:"items,omitempty"`
	// Loose accepts members that are not listed, and values as text formats such as XML hold them. See Spec.convert.
	Loose bool `json:"loose,omitempty"`
}

// Of returns the contract for the members of a field, or nil if it has none.
func Of(f *plan.Field) (spec *Spec, err error) {
	for _, r := range f.Rules {
		if r.Name != RuleName || len(r.Args) != 1 {
			continue
		}
		if err := json.Unmarshal([]byte(r.Args[0]), &spec); err != nil {
			return nil, fmt.Errorf("read the contract of column %q: %w", f.Name, err)
		}
		if spec.countParts() > MaxParts {
			return nil, fmt.Errorf("read the contract of column %q: it has a null member or more than %d members", f.Name, MaxParts)
		}
	}
	return spec, nil
}

// countParts returns more than MaxParts if a part is nil. Clients of the catalog's API can send any JSON.
func (s *Spec) countParts() int {
	if s == nil {
		return MaxParts + 1
	}
	count := 1
	for _, m := range s.Members {
		count += m.countParts()
	}
	if s.Items != nil {
		count += s.Items.countParts()
	}
	return count
}

// Member returns the member with the given name, or nil.
func (s *Spec) Member(name string) *Spec {
	return slicesx.First(s.Members, func(m *Spec) bool { return m.Name == name })
}

// Rules returns the limits and the pattern of s as the rules of a column.
func (s *Spec) Rules() (rules []plan.Rule) {
	if s.Min != "" {
		rules = append(rules, plan.Rule{Name: "min", Args: []string{string(s.Min)}})
	}
	if s.Max != "" {
		rules = append(rules, plan.Rule{Name: "max", Args: []string{string(s.Max)}})
	}
	if s.Pattern != nil {
		rules = append(rules, plan.Rule{Name: "pattern", Args: []string{s.Pattern.String()}})
	}
	return rules
}

// Check returns the first rule that a JSON text breaks, or nil.
func (s *Spec) Check(text string) *sdk.RowError {
	var value any
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	path, rule := "", "type"
	if decoder.Decode(&value) == nil {
		path, rule = s.findBroken(value)
	}
	if rule == "" {
		return nil
	}
	return &sdk.RowError{Rule: rule, Field: s.Name, Err: fmt.Errorf("%s%s breaks the rule %q of its contract", s.Name, path, rule)}
}

// findBroken returns the first rule that a part of value breaks, and the path of that part.
func (s *Spec) findBroken(value any) (path, rule string) {
	if s.Loose {
		value = s.convert(value)
	}
	if value == nil && s.Required {
		return "", "required"
	}
	if !s.hasType(value) {
		return "", "type"
	}
	switch v := value.(type) {
	case string:
		if s.Pattern != nil && !s.Pattern.MatchString(v) {
			return "", "pattern"
		}
	case json.Number:
		if s.Min != "" && less(v, s.Min) {
			return "", "min"
		}
		if s.Max != "" && less(s.Max, v) {
			return "", "max"
		}
	case map[string]any:
		for _, m := range s.Members {
			if path, rule = m.findBroken(v[m.Name]); rule != "" {
				return "." + m.Name + path, rule
			}
		}
		for name := range v { // A sink that stores a struct has no place for other members.
			if !s.Loose && s.Members != nil && s.Member(name) == nil {
				return "", "properties"
			}
		}
	case []any:
		for i := 0; s.Items != nil && i < len(v); i++ {
			if path, rule = s.Items.findBroken(v[i]); rule != "" {
				return fmt.Sprintf("[%d]%s", i, path), rule
			}
		}
	}
	return "", ""
}

// convert returns value as the type that s declares, if it can be read as that type. A single value counts as an array
// of one element, and blank text as a missing value of any type but string.
func (s *Spec) convert(value any) any {
	switch value.(type) {
	case nil, []any:
		return value
	case map[string]any:
		if s.Type == "array" {
			return []any{value}
		}
		return value
	}
	if s.Type == "string" {
		return fmt.Sprint(value)
	}
	switch text := strings.TrimSpace(fmt.Sprint(value)); {
	case text == "":
		return nil
	case s.Type == "array":
		return []any{value}
	case s.Type == "boolean":
		if b, err := strconv.ParseBool(text); err == nil {
			return b
		}
	case s.Type == "integer" || s.Type == "number":
		if whole, fraction, _ := strings.Cut(text, "."); whole != "" && strings.Trim(fraction, "0") == "" {
			text = whole
		}
		if _, err := strconv.ParseFloat(text, 64); err == nil {
			return json.Number(text)
		}
	}
	return value
}

func (s *Spec) hasType(value any) bool {
	if s.Type == "object" && s.Members == nil { // As for a column, this means any JSON value.
		return true
	}
	if s.Loose && s.Layout != "" { // Each file format has its own form for a nested time.
		return true
	}
	switch v := value.(type) {
	case bool:
		return s.Type == "boolean"
	case string:
		if s.Layout != "" {
			_, err := time.Parse(s.Layout, v)
			return err == nil
		}
		return s.Type == "string"
	case json.Number:
		if s.Type == "integer" {
			_, err := v.Int64()
			return err == nil
		}
		return s.Type == "number"
	case map[string]any:
		return s.Type == "object"
	case []any:
		return s.Type == "array"
	}
	return true
}

// less compares two integers exactly, and other numbers as floats. It is true for NaN, which is within no limit.
func less(a, b json.Number) bool {
	if i, err := a.Int64(); err == nil {
		if j, err := b.Int64(); err == nil {
			return i < j
		}
	}
	x, _ := a.Float64() // A number out of range becomes infinite.
	y, _ := b.Float64()
	return x < y || math.IsNaN(x) || math.IsNaN(y)
}
