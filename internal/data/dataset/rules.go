package dataset

import (
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
)

// Rules returns the quality rules of a source, or of all blocks upstream of a sink. params holds the values of the
// run's parameters.
func Rules(p *plan.Plan, block string, params map[string]string) (out []plan.StatedRule) {
	upstream := upstreamOf(p, block)
	for i := range p.Blocks {
		b := &p.Blocks[i]
		if !upstream[b.Name] {
			continue
		}
		for _, q := range b.Quality {
			r := plan.StatedRule{
				Name: q.Name, Metric: q.Metric, Columns: q.Columns, Operator: q.Operator, Limits: q.Limits, Unit: q.Unit, Blocks: q.Blocking,
				Keys: metricArgs(p, &q, params), Block: b.Name, Upstream: !holdsDownstream(p, &q, b.Name, block),
			}
			out = append(out, r)
		}
	}
	return out
}

// holdsDownstream reports whether rule q, which is defined on ruleBlock, also holds for the rows of downstreamBlock.
// It does not consider that the blocks in between may drop rows by rejecting them.
func holdsDownstream(p *plan.Plan, q *plan.Quality, ruleBlock, downstreamBlock string) bool {
	for downstreamBlock != ruleBlock {
		b, allRows := p.Find(downstreamBlock), true
		if b.Step != nil {
			var sameValues bool
			if sameValues, allRows = preserves(b, q.Columns); !sameValues || q.Unit == plan.UnitNumber { // A query may read any column.
				return false
			}
		}
		i := slices.IndexFunc(p.Edges, func(e plan.Edge) bool { return e.To == downstreamBlock && e.Input == 0 })
		if i < 0 || len(b.In) > 1 || p.Edges[i].Port != "" {
			return false
		}
		e := &p.Edges[i]
		if (!allRows || e.When != "" || e.Otherwise) && !holdsForSubsets(q) {
			return false
		}
		downstreamBlock = e.From
	}
	return true
}

// preserves reports whether a step leaves the values of the given columns unchanged, and whether it passes on all
// rows.
func preserves(b *plan.Block, columns []string) (sameValues, allRows bool) {
	switch s := b.Step; s.Kind {
	case plan.StepFilter, plan.StepPred, plan.StepLimit, plan.StepSample, plan.StepDistinct:
		return true, false
	case plan.StepSort, plan.StepLLM: // an @llm step only adds columns for the model's answer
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

// holdsForSubsets reports whether a rule that holds for a set of rows also holds for every subset of them. This is
// the case if the rule counts bad rows and allows none.
func holdsForSubsets(q *plan.Quality) bool {
	countsBadRows := !slices.Contains([]string{plan.MetricRowCount, plan.MetricChange, plan.MetricFreshness}, q.Metric)
	return countsBadRows && q.Unit != plan.UnitNumber && (q.Operator == plan.MustBe || q.Operator == plan.MustBeLessOrEqualTo) && q.Limits[0] == 0
}

// metricArgs returns the @quality arguments of a rule's metric.
func metricArgs(p *plan.Plan, q *plan.Quality, params map[string]string) []plan.Rule {
	switch counter := p.Find(q.Counter); {
	case q.Metric == plan.MetricExpression:
		return []plan.Rule{{Name: "holds", Args: []string{substituteParams(q.Condition, p, params)}}}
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

// quotedOrParam matches quoted strings and names, and the parameters outside of them. It is compiled on first use to
// keep command startup fast.
var quotedOrParam = lazyregexp.New(`"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|` + "`[^`]*`" + `|\$\w+`)

// substituteParams replaces the parameters in a condition with their values.
func substituteParams(condition string, p *plan.Plan, params map[string]string) string {
	return quotedOrParam().ReplaceAllStringFunc(condition, func(word string) string {
		i := slices.IndexFunc(p.Params, func(x plan.Param) bool { return "$"+x.Name == word })
		if i < 0 {
			return word
		}
		value, isSet := params[p.Params[i].Name]
		if !isSet {
			value = p.Params[i].Default
		}
		return literal(p.Params[i].Type, value)
	})
}

// literal formats a parameter value as an expression of the same type.
func literal(typ, value string) string {
	switch typ {
	case "string":
		return strconv.Quote(value)
	case "duration":
		if d, err := rule.Duration(value); err == nil { // reformat the value, because a duration in an expression cannot use days as a unit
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
