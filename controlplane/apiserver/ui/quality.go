package ui

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/data/quality"
	"github.com/runink/runink/internal/slicesx"
)

func resultClass(a *v1.CatalogAssertion) string {
	return map[string]string{"passed": "succeeded", "warned": "pending", "failed": "failed"}[dataset.Result(a)]
}

func result(a *v1.CatalogAssertion) g.Node { return badge(dataset.Result(a), resultClass(a)) }

// qualitySummary renders the worst result of some rules, and how many of them have it.
func qualitySummary(all []*v1.CatalogAssertion) g.Node {
	for _, outcome := range []string{"failed", "warned", "passed"} {
		matches := slicesx.Without(all, func(a *v1.CatalogAssertion) bool { return dataset.Result(a) != outcome })
		if len(matches) > 0 {
			return badge(fmt.Sprintf("%d of %d %s", len(matches), len(all), outcome), resultClass(matches[0]))
		}
	}
	return orDash("")
}

// quality renders the results of a run's quality rules.
func (v *runView) quality() g.Node {
	return section("quality", "Quality", []string{"Rule", "Result", "Measured", "Expected|wide fill"}, g.Map(v.GetQuality(), func(r *v1.QualityResult) g.Node {
		firstRows := g.If(r.GetFirstRows() != "", h.Div(h.Class("subtext"), g.Text("First rows: "+r.GetFirstRows())))
		return h.Tr(cell("text", g.Text(r.GetBlock()+": "+r.GetName()), firstRows), cell("", result(&v1.CatalogAssertion{Passed: r.GetPassed(), Blocking: r.GetSeverity() == quality.Block})),
			cell("number", g.Text(quality.FormatAmount(r.Value, r.GetUnit()))), cell("text wide", g.Text(quality.FormatExpected(r.GetOperator(), r.GetLimits(), r.GetUnit()))))
	}))
}

// measurement is one result of a quality rule.
type measurement struct {
	*v1.CatalogAssertion
	run *v1.CatalogUser
}

// qualityOverTime renders each rule with its latest result and its history. runs must be sorted newest first.
func qualityOverTime(runs []*v1.CatalogQualityRun) g.Node {
	type rule struct{ pipelineOrJob, name, column string }
	var rules []rule
	history := map[rule][]measurement{}
	for _, run := range runs {
		for _, a := range run.GetAssertions() {
			r := rule{run.GetBy().GetName(), a.GetRule(), a.GetColumn()}
			if history[r] == nil {
				rules = append(rules, r)
			}
			history[r] = append(history[r], measurement{a, run.GetBy()})
		}
	}
	return section("quality", "Quality", []string{"Rule|fill", "Last result", "Measured|number wide", "Expected|number wide", "History, oldest first"}, g.Map(rules, func(r rule) g.Node {
		last, name := history[r][0], r.name
		if !strings.Contains(name, r.column) {
			name += " (" + r.column + ")"
		}
		return h.Tr(cell("text", g.Text(name), subtext(last.run.GetKind()+" "+r.pipelineOrJob)), cell("", result(last.CatalogAssertion)),
			cell("number wide", orDash(last.GetActual())), cell("number wide", orDash(last.GetExpected())), cell("", bars(history[r])))
	}))
}

// bars draws one bar per run, with a height proportional to the measured value. A run that violated the rule also
// gets a dot, so that the violation is visible without colour.
func bars(newestFirst []measurement) g.Node {
	const step, height, minHeight = 9, 26.0, 3.0
	all := slices.Clone(newestFirst)
	slices.Reverse(all)
	largest, violations := 0.0, 0
	for _, m := range all {
		largest = max(largest, math.Abs(m.GetValue()))
	}
	var shapes g.Group
	for i, m := range all {
		barHeight := minHeight + (height-minHeight)*math.Abs(m.GetValue())/cmp.Or(largest, 1)
		if m.Value == nil {
			barHeight = height / 2
		}
		shape := g.Group{
			g.El("title", g.Text(strings.TrimSuffix(newDisplayTime(m.run.GetTime()).Text+": "+dataset.Result(m.CatalogAssertion)+", "+m.GetActual(), ", "))),
			g.El("path", g.Attr("d", fmt.Sprintf("M%d %.0fh7v-%.0fh-7z", i*step, height, barHeight))),
		}
		if !m.GetPassed() {
			violations, shape = violations+1, append(shape, g.El("path", g.Attr("d", fmt.Sprintf("M%d %.0fh5v4h-5z", i*step+1, height+2))))
		}
		shapes = append(shapes, g.El("g", h.Class(resultClass(m.CatalogAssertion)), shape))
	}
	return h.SVG(h.Class("bars"), h.Role("img"), h.Aria("label", fmt.Sprintf("%d of %d runs violated the rule", violations, len(all))),
		h.Width(strconv.Itoa(len(all)*step)), h.Height(strconv.Itoa(height+6)), shapes)
}
