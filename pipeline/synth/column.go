package synth

import (
	"fmt"
	"math/big"
	"math/rand/v2"
	"regexp"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/data/member"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
)

// maxDraws is how many values are tried before a rule is considered impossible to satisfy or to violate.
const maxDraws = 2000

// column generates and validates the values of a field.
type column struct {
	*plan.Field
	rules   []check  // in the order in which a source applies them
	nulls   []string // strings that represent a missing value
	scale   *scale   // nil unless the type is ordered
	enum    []string
	pattern *syntax.Regexp
	nested  *nestedValue // nil unless the contract describes the parts of a value
}

type check struct {
	name  string
	holds func(text string, n *big.Rat) bool
}

func newColumn(f *plan.Field, nulls []string) (*column, error) {
	c := &column{Field: f, nulls: nulls, scale: scaleOf(f)}
	for _, r := range f.Rules {
		if r.Name == member.RuleName {
			continue
		}
		parsed, err := rule.Parse(f, r)
		if err != nil {
			return nil, err
		}
		switch r.Name {
		case "pattern":
			err = c.addPattern(parsed.Pattern)
		case "enum":
			c.addEnum(r.Args)
		case "min":
			lower := parseNumber(f.Type, r.Args[0])
			c.scale.lower = lower
			c.rules = append(c.rules, check{r.Name, func(_ string, n *big.Rat) bool { return n.Cmp(lower) >= 0 }})
		case "max":
			upper := parseNumber(f.Type, r.Args[0])
			c.scale.upper = upper
			c.rules = append(c.rules, check{r.Name, func(_ string, n *big.Rat) bool { return n.Cmp(upper) <= 0 }})
		}
		if err != nil {
			return nil, err
		}
	}
	spec, err := member.Of(f)
	if spec != nil {
		c.nested, err = newNestedValue(spec)
	}
	return c, err
}

func (c *column) addPattern(re *regexp.Regexp) (err error) {
	c.rules = append(c.rules, check{"pattern", func(text string, _ *big.Rat) bool { return re.MatchString(text) }})
	c.pattern, err = syntax.Parse(re.String(), syntax.Perl)
	return err
}

func (c *column) addEnum(values []string) {
	var numbers []*big.Rat
	for _, text := range values {
		if c.scale != nil {
			numbers = append(numbers, parseNumber(c.Type, text))
			text = c.scale.text(numbers[len(numbers)-1])
		} else if boolValue, err := strconv.ParseBool(text); err == nil && c.Type == "bool" {
			text = strconv.FormatBool(boolValue)
		}
		c.enum = append(c.enum, text)
	}
	c.rules = append(c.rules, check{"enum", func(text string, n *big.Rat) bool {
		return slices.Contains(c.enum, text) || slices.ContainsFunc(numbers, func(x *big.Rat) bool { return x.Cmp(n) == 0 })
	}})
}

// missingRule returns the rule that a missing value in this column would violate, or "" if missing values are
// allowed.
func (c *column) missingRule() string {
	switch {
	case slices.ContainsFunc(c.Rules, func(r plan.Rule) bool { return r.Name == "required" }):
		return "required"
	case c.Default == nil && !c.Nullable && c.Type != "string":
		return ruleMissing
	}
	return ""
}

// find returns a value that satisfies all rules. If violatedRule is set, it instead returns a value whose first
// violation is that rule. It returns nil if no such value is found in maxDraws attempts.
func (c *column) find(r *rand.Rand, row int, violatedRule string) (found *string) {
	if c.nested != nil {
		return c.nested.find(r, row)
	}
	for try := range maxDraws {
		text := c.draw(r, row, try, violatedRule)
		broken, ok := c.violations(text)
		switch {
		case !ok:
		case violatedRule == "" && len(broken) == 0, slices.Equal(broken, []string{violatedRule}):
			return &text
		case found == nil && len(broken) > 0 && broken[0] == violatedRule:
			found = &text
		}
	}
	return found
}

// violations returns the rules that text violates. ok is false if a source would not parse text as a value.
func (c *column) violations(text string) (broken []string, ok bool) {
	if trimmed := strings.TrimSpace(text); trimmed == "" || slices.Contains(c.nulls, trimmed) {
		return nil, false
	}
	var n *big.Rat
	if c.scale != nil {
		if n = c.scale.parse(text); n == nil {
			return nil, false
		}
	}
	for _, r := range c.rules {
		if !r.holds(text, n) {
			broken = append(broken, r.name)
		}
	}
	return broken, true
}

// draw returns a random value that is likely to satisfy the rules, or to violate violatedRule. On the first try,
// string columns and a column named id use the row number, so that they can serve as keys.
func (c *column) draw(r *rand.Rand, row, try int, violatedRule string) string {
	switch {
	case c.enum != nil && violatedRule != "enum" && (violatedRule == "" || try%2 == 0):
		return c.enum[r.IntN(len(c.enum))]
	case violatedRule == "min" || violatedRule == "max":
		return c.scale.beyond(r, try, violatedRule == "min")
	case c.scale != nil && try == 0 && strings.EqualFold(c.Name, "id"):
		return c.scale.nth(row)
	case c.scale != nil:
		return c.scale.within(r, try)
	case c.pattern != nil && violatedRule == "pattern":
		return mutate(r, randomMatch(r, c.pattern), try)
	case c.pattern != nil:
		return randomMatch(r, c.pattern)
	}
	return unorderedValue(r, c.Field, row+1+try)
}

// unorderedValue returns a value for a type that has no order.
func unorderedValue(r *rand.Rand, f *plan.Field, n int) string {
	switch f.Type {
	case "bool":
		return strconv.FormatBool(r.IntN(2) == 0)
	case "json":
		return fmt.Sprintf(`{"n":%d}`, n)
	case "string":
		if f.PII == "email" || strings.Contains(strings.ToLower(f.Name), "email") {
			return fmt.Sprintf("person%d@example.com", n)
		}
		return fmt.Sprintf("%s-%d", f.Name, n)
	}
	elements := make([]string, r.IntN(4))
	for i := range elements {
		x := r.IntN(100)
		elements[i] = map[string]string{
			"[]string": fmt.Sprintf(`"item-%d"`, x), "[]int64": strconv.Itoa(x), "[]float64": fmt.Sprintf("%d.5", x), "[]bool": strconv.FormatBool(x < 50),
		}[f.Type]
	}
	return "[" + strings.Join(elements, ",") + "]"
}

// invalidValue returns a string that does not parse as the column's type, unless that type is text.
func (c *column) invalidValue() string { return "not " + rule.Article(c.Type) }
