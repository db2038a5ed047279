// Package rule reads the values that people write into a pipeline: arguments of contract
// rules, parameters and their defaults, cells of examples.
//
// The compiler, the engine and the control plane all ask this package,
// so that none of them refuses what another one accepted. It does no I/O.
package rule

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/runink/runink/internal/plan"
)

// Error is an unfit value or rule, with the next step for whoever wrote it.
type Error struct{ Why, Hint string }

// Error implements error.
func (e *Error) Error() string { return e.Why }

// Rule is a contract rule of a field, read.
type Rule struct {
	Name string
	// Args are values of the field's type as Value returns them: one for min and max, at
	// least one for enum. The other rules have none.
	Args    []any
	Pattern *regexp.Regexp // of pattern
}

// Parse reads a rule of field f.
//
// Errors: *Error.
func Parse(f *plan.Field, r plan.Rule) (*Rule, error) {
	out := &Rule{Name: r.Name}
	if r.Name == "required" {
		return out, nil
	}
	if len(r.Args) == 0 {
		return nil, &Error{r.Name + " needs a value", "write " + r.Name + "=<value>"}
	}
	number := strings.HasPrefix(f.Type, "int") || strings.HasPrefix(f.Type, "uint") || strings.HasPrefix(f.Type, "decimal")
	float := strings.HasPrefix(f.Type, "float")
	switch r.Name {
	case "pattern":
		if f.Type != "string" {
			return nil, &Error{"pattern does not fit " + Article(f.Type), "pattern judges text"}
		}
		re, err := regexp.Compile(r.Args[0])
		if err != nil {
			return nil, &Error{"pattern: " + err.Error(), "patterns are RE2, https://github.com/google/re2/wiki/Syntax"}
		}
		out.Pattern = re
	case "min", "max":
		if !number && !float && f.Type != "duration" && f.Type != "time" {
			return nil, &Error{r.Name + " does not fit " + Article(f.Type), "min and max judge numbers, durations and times"}
		}
		v, err := Value(f.Type, "", r.Args[0])
		if err != nil {
			return nil, &Error{r.Name + ": " + err.Error(), fmt.Sprintf("write %s=<value>, the value %s", r.Name, Form(f.Type, ""))}
		}
		out.Args = []any{v}
	case "enum":
		for _, a := range r.Args {
			v, err := Value(f.Type, f.Layout, a)
			if err != nil || float || f.Type == "time" || f.Type == "json" || f.Type[0] == '[' {
				return nil, &Error{
					fmt.Sprintf("enum value %q does not fit %s", a, Article(f.Type)),
					"enum lists values of text, integers, booleans or durations, as in enum=a|b",
				}
			}
			out.Args = append(out.Args, v)
		}
	default:
		return nil, &Error{fmt.Sprintf("unknown rule %q", r.Name), "the rules are required, min, max, pattern and enum"}
	}
	return out, nil
}
