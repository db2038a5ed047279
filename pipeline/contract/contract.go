// Package contract validates rows against the rules of their fields.
package contract

import (
	"math"
	"slices"

	"github.com/runink/runink/internal/data/member"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// Rule is one rule of one field.
type Rule struct {
	Name, Field string
	Column      int
	// scan calls onViolation for each row that violates the rule. It may also call onViolation for null values.
	scan func(v *vector.Vector, onViolation func(row int))
	// members is set for the rule that checks the parts of a nested value.
	members *member.Spec
}

// Explain names the part of a nested value that violates the rule. It returns nil for a rule on a whole value.
func (r *Rule) Explain(b *vector.Batch, row int) *sdk.RowError {
	if r.members == nil {
		return nil
	}
	return r.members.Check(b.Cols[r.Column].String(row))
}

// Rules returns the rules of the given fields, in order of precedence. It omits the "required" rule for a
// non-nullable field. The decoders enforce that case, because only they know whether the value was present. In this
// package, a null violates only the "required" rule.
func Rules(fields []plan.Field) (all []Rule, err error) {
	for column := range fields {
		f := &fields[column]
		for _, r := range f.Rules {
			if r.Name == member.RuleName {
				continue
			}
			scan, err := compile(f, r)
			if err != nil {
				return nil, errs.E(errs.Invalid, "read contract", "field %s: %w", f.Name, err).WithField(f.Name)
			}
			if r.Name != "required" || f.Nullable {
				all = append(all, Rule{r.Name, f.Name, column, scan, nil})
			}
		}
		if spec, err := member.Of(f); err != nil {
			return nil, err
		} else if spec != nil {
			scan := checkEachRow(func(v *vector.Vector, i int) bool { return v.IsNull(i) || spec.Check(v.String(i)) == nil })
			all = append(all, Rule{member.RuleName, f.Name, column, scan, spec})
		}
	}
	return all, nil
}

func compile(f *plan.Field, r plan.Rule) (func(*vector.Vector, func(int)), error) {
	parsed, err := rule.Parse(f, r)
	if err != nil {
		return nil, err
	}
	args := &vector.Vector{Kind: vector.TypeOf(f.Type).Kind, N: make([]int64, len(parsed.Args))}
	for i, a := range parsed.Args {
		args.SetValue(i, a)
	}
	switch {
	case r.Name == "required":
		return checkEachRow(func(v *vector.Vector, i int) bool { return !v.IsNull(i) }), nil
	case r.Name == "pattern":
		m := ops.MustMatcher(parsed.Pattern.String())
		return checkEachRow(func(v *vector.Vector, i int) bool { return m.MatchString(v.String(i)) }), nil
	case r.Name == "enum" && args.Kind == vector.Text:
		return checkEachRow(func(v *vector.Vector, i int) bool { return slices.Contains(r.Args, v.String(i)) }), nil
	case r.Name == "enum":
		return checkEachRow(func(v *vector.Vector, i int) bool {
			index := slices.Index(args.N, v.N[i])
			return index >= 0 && args.High(index) == v.High(i)
		}), nil
	case r.Name == "min" || r.Name == "max":
		return boundCheck(args, r.Name == "max"), nil
	}
	return nil, errs.E(errs.Unimplemented, "read rule", "rule %s is not supported for type %s", r.Name, f.Type)
}

func checkEachRow(holds func(v *vector.Vector, i int) bool) func(*vector.Vector, func(int)) {
	return func(v *vector.Vector, onViolation func(int)) {
		for i := range v.N {
			if !holds(v, i) {
				onViolation(i)
			}
		}
	}
}

// boundCheck returns the check for a min rule, or for a max rule if upper is set. NaN violates only min.
func boundCheck(bound *vector.Vector, upper bool) func(*vector.Vector, func(int)) {
	if bound.Kind == vector.Float {
		limit := bound.Float(0)
		return checkEachRow(func(v *vector.Vector, i int) bool {
			f := v.Float(i)
			return upper && (f <= limit || math.IsNaN(f)) || !upper && f >= limit
		})
	}
	slowCheck, flip := checkEachRow(func(v *vector.Vector, i int) bool { return vector.CompareValues(v, i, bound, 0, upper) >= 0 }), -int64(vector.Bit(upper))
	return func(v *vector.Vector, onViolation func(int)) {
		if len(v.Hi)+len(bound.Hi) > 0 {
			slowCheck(v, onViolation)
			return
		}
		limit := bound.N[0] ^ flip
		for i, w := range v.N {
			if w^flip < limit {
				onViolation(i)
			}
		}
	}
}

// Check returns the first rule that each row violates, with nil for a valid row. The result is empty if all rows are
// valid. It may reuse buf.
func Check(buf []*Rule, rules []Rule, b *vector.Batch) []*Rule {
	buf = buf[:0]
	for k := range rules {
		r := &rules[k]
		v := b.Cols[r.Column]
		r.scan(v, func(row int) {
			if v.IsNull(row) && r.Name != "required" {
				return
			}
			buf = vector.Grown(buf, b.Len)
			if buf[row] == nil {
				buf[row] = r
			}
		})
	}
	return buf
}
