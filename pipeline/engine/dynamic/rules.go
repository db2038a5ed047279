package dynamic

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/ops"
)

// compileRules makes the check of a field's rules. Whether a field that cannot be null was
// there only the decoders know, so they see to required; here a null breaks that rule and
// no other.
func compileRules(f *field) (func(*Value) string, error) {
	var checks []func(*Value) string
	nullRule := ""
	for _, r := range f.Rules {
		if r.Name == "required" && f.Nullable {
			nullRule = "required"
		}
		c, err := compileRule(f, r)
		if err != nil {
			return nil, errs.E(errs.Invalid, "read contract", "field %s: %w", f.Name, err).WithField(f.Name)
		}
		if c != nil {
			checks = append(checks, c)
		}
	}
	if len(checks) == 0 && nullRule == "" {
		return nil, nil
	}
	return func(v *Value) string {
		if v.Null {
			return nullRule
		}
		for _, c := range checks {
			if rule := c(v); rule != "" {
				return rule
			}
		}
		return ""
	}, nil
}

func compileRule(f *field, r plan.Rule) (func(*Value) string, error) {
	parsed, err := rule.Parse(&f.Field, r)
	if err != nil {
		return nil, err
	}
	broken := func(ok func(*Value) bool) func(*Value) string {
		return func(v *Value) string {
			if ok(v) {
				return ""
			}
			return r.Name
		}
	}
	switch r.Name {
	case "required":
		return nil, nil
	case "pattern":
		m := ops.MustMatcher(parsed.Pattern.String())
		return broken(func(v *Value) bool { return m.MatchString(v.S) }), nil
	case "enum":
		if f.kind == expr.String {
			return broken(func(v *Value) bool { return slices.Contains(r.Args, v.S) }), nil
		}
		return broken(oneOf(parsed.Args)), nil
	case "min":
		cmp := compareTo(parsed.Args[0])
		return broken(func(v *Value) bool { return cmp(v) >= 0 }), nil
	case "max":
		cmp := compareTo(parsed.Args[0])
		return broken(func(v *Value) bool { return cmp(v) <= 0 }), nil
	}
	return nil, errs.E(errs.Unimplemented, "read rule", "%s of %s", r.Name, f.Type)
}

// oneOf makes the test of an enum of integers, booleans or durations.
func oneOf(args []any) func(*Value) bool {
	allowed := make([]uint64, len(args))
	for i, a := range args {
		var v Value
		switch a := a.(type) {
		case bool:
			v.setBool(a)
		case int64:
			v.N = uint64(a)
		case uint64:
			v.N = a
		case time.Duration:
			v.N = uint64(a)
		}
		allowed[i] = v.N
	}
	return func(v *Value) bool { return slices.Contains(allowed, v.N) }
}

// compareTo makes a comparison of a value with the bound of a min or max rule.
func compareTo(bound any) func(*Value) int {
	switch b := bound.(type) {
	case time.Duration:
		return func(v *Value) int { return cmp.Compare(durationOf(v), b) }
	case float64:
		return func(v *Value) int {
			f := v.float()
			switch {
			case f > b:
				return 1
			case f >= b:
				return 0
			}
			return -1 // also a NaN, which is at least nothing
		}
	case uint64:
		return func(v *Value) int { return cmp.Compare(v.N, b) }
	case int64:
		return func(v *Value) int { return cmp.Compare(int64(v.N), b) }
	case time.Time:
		return func(v *Value) int { return v.time().Compare(b) }
	}
	panic(fmt.Sprintf("a bound of type %T", bound)) // rule.Parse makes no other
}

// check returns the first rule that a row breaks and its field.
func (s *schema) check(row *Row) (rule, field string) {
	for i := range s.fields {
		f := &s.fields[i]
		if f.check == nil {
			continue
		}
		if rule := f.check(&(*row)[i]); rule != "" {
			return rule, f.Name
		}
	}
	return "", ""
}
