package dataset

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
)

// Rules returns the rules of a source, or all rules on the way to a sink. params are the values of a run's parameters.
func Rules(p *plan.Plan, block string, params map[string]string) (out []plan.StatedRule) {
	before := upstreamOf(p, block)
	for i := range p.Blocks {
		b := &p.Blocks[i]
		if !before[b.Name] {
			continue
		}
		for _, q := range b.Quality {
			r := plan.StatedRule{
				Name: q.Name, Metric: q.Metric, Columns: q.Columns, Operator: q.Operator, Limits: q.Limits, Unit: q.Unit, Blocks: q.Blocks,
				Keys: keysOf(p, &q, params), Block: b.Name, Upstream: !reaches(p, &q, b.Name, block),
			}
			out = append(out, r)
		}
	}
	return out
}

// reaches reports whether the rule of a block also holds for the rows of a later block. Rejected rows are not considered.
func reaches(p *plan.Plan, q *plan.Quality, from, to string) bool {
	for to != from {
		b, whole := p.Find(to), true
		if b.Step != nil {
			var same bool
			if same, whole = passes(b, q.Columns); !same {
				return false
			}
		}
		i := slices.IndexFunc(p.Edges, func(e plan.Edge) bool { return e.To == to && e.Input == 0 })
		if i < 0 || len(b.In) > 1 || p.Edges[i].Port != "" {
			return false
		}
		e := &p.Edges[i]
		if (!whole || e.When != "" || e.Otherwise) && !forEachRow(q) {
			return false
		}
		to = e.From
	}
	return true
}

// passes reports whether a step leaves the values of some columns as they are, and whether it passes all rows on.
func passes(b *plan.Block, columns []string) (same, whole bool) {
	switch s := b.Step; s.Kind {
	case plan.StepFilter, plan.StepPred, plan.StepLimit, plan.StepSample, plan.StepDistinct:
		return true, false
	case plan.StepSort, plan.StepLLM: // a model's answer adds columns, and replaces none
		return true, true
	case plan.StepSelect:
		return !slices.ContainsFunc(columns, func(c string) bool { return !slices.Contains(s.Fields, c) }), true
	case plan.StepDerive, plan.StepCast, plan.StepRename:
		return !slices.ContainsFunc(s.Exprs, func(x plan.Named) bool {
			return slices.Contains(columns, x.Name) || s.Kind == plan.StepRename && slices.Contains(columns, strings.Trim(x.Expr, "`"))
		}), true
	}
	return false, false
}

// forEachRow reports whether a rule allows no bad row, so that it holds for any part of the rows.
func forEachRow(q *plan.Quality) bool {
	counts := !slices.Contains([]string{plan.MetricRowCount, plan.MetricChange, plan.MetricFreshness}, q.Metric)
	return counts && (q.Operator == plan.MustBe || q.Operator == plan.MustBeLessOrEqualTo) && q.Limits[0] == 0
}

// keysOf returns the keys of a rule's metric.
func keysOf(p *plan.Plan, q *plan.Quality, params map[string]string) []plan.Rule {
	switch counter := p.Find(q.Counter); {
	case q.Metric == plan.MetricExpression:
		return []plan.Rule{{Name: "holds", Args: []string{withValues(q.Holds, p, params)}}}
	case q.Metric == plan.MetricChange:
		return []plan.Rule{{Name: "runs", Args: []string{strconv.Itoa(q.Runs)}}}
	case q.Metric == plan.MetricReference && counter != nil && counter.Step != nil:
		on := plan.Rule{Name: "on"}
		for _, pair := range counter.Step.On {
			on.Args = append(on.Args, pair.Left+"="+pair.Right)
		}
		keys := []plan.Rule{{Name: "with", Args: []string{counter.Step.With}}, on}
		if t := counter.Step.Timed; t != nil {
			keys = append(keys, plan.Rule{Name: "within", Args: []string{t.TTL.String()}})
		} else if every := counter.Step.Refresh; every > 0 {
			keys = append(keys, plan.Rule{Name: "refresh", Args: []string{every.String()}})
		}
		return keys
	}
	return q.Keys
}

// textOrParam matches quoted texts and names, and the parameters outside them. It is compiled at its first use, so that
// commands start quickly.
var textOrParam = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|` + "`[^`]*`" + `|\$\w+`)
})

// withValues writes the values of the parameters into a condition.
func withValues(holds string, p *plan.Plan, params map[string]string) string {
	return textOrParam().ReplaceAllStringFunc(holds, func(word string) string {
		i := slices.IndexFunc(p.Params, func(x plan.Param) bool { return "$"+x.Name == word })
		if i < 0 {
			return word
		}
		value, given := params[p.Params[i].Name]
		if !given {
			value = p.Params[i].Default
		}
		return constant(p.Params[i].Type, value)
	})
}

// constant writes the value of a parameter as an expression of the same type.
func constant(typ, value string) string {
	switch typ {
	case "string":
		return strconv.Quote(value)
	case "duration":
		if d, err := rule.Duration(value); err == nil { // expressions know no days
			value = d.String()
		}
		fallthrough
	case "time":
		return typ + "(" + strconv.Quote(value) + ")"
	case "bool":
		if b, err := strconv.ParseBool(value); err == nil {
			value = strconv.FormatBool(b)
		}
	case "float":
		if !strings.ContainsAny(value, ".eE") {
			value += ".0"
		}
	}
	if strings.HasPrefix(value, "-") {
		return "(" + value + ")"
	}
	return value
}
