package sqlcmd

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
)

// Count is the output and the working time of a step, for EXPLAIN ANALYZE.
type Count struct{ Rows, BusyMicros int64 }

// printQueryPlan prints the steps of a query as a tree, with each step's inputs below it. counts is nil if the query
// has not run. The inputs of a step that has several readers are printed only once.
func printQueryPlan(w io.Writer, r *compile.Result, counts map[string]Count) {
	p := r.Plans[0]
	inputs, seen := map[string][]string{}, map[string]bool{}
	for _, e := range slices.SortedStableFunc(slices.Values(p.Edges), func(a, b plan.Edge) int { return a.Input - b.Input }) {
		inputs[e.To] = append(inputs[e.To], e.From)
	}
	line := func(name, estimate, rows, busy, step any) {
		if counts == nil {
			clibase.Row(w, name, estimate, step)
		} else {
			clibase.Row(w, name, estimate, rows, busy, step)
		}
	}
	var visit func(name, prefix, childPrefix string)
	visit = func(name, prefix, childPrefix string) {
		estimate, step, children := "", summarizeQueryStep(p.Find(name)), inputs[name]
		if rows, ok := r.Estimates[name]; ok {
			estimate = fmt.Sprintf("%.0f", rows())
		}
		if seen[name] {
			step, children = step+" (as above)", nil
		}
		seen[name] = true
		line(name, estimate, counts[name].Rows, fmt.Sprintf("%.1fms", float64(counts[name].BusyMicros)/1000), prefix+step)
		for i, child := range children {
			if i < len(children)-1 {
				visit(child, childPrefix+"├─ ", childPrefix+"│  ")
			} else {
				visit(child, childPrefix+"└─ ", childPrefix+"   ")
			}
		}
	}
	line("BLOCK", "ESTIMATED", "ROWS", "TIME", "STEP")
	visit(compile.QueryStep, "", "")
}

// summarizeQueryStep describes a block in one short line.
func summarizeQueryStep(b *plan.Block) string {
	text := "read " + strings.TrimPrefix(b.URI, "file://")
	if s := b.Step; s != nil {
		if text = strings.TrimSpace(s.JoinKind + " " + string(s.Kind)); s.Kind == plan.StepJoinFilter {
			text = "runtime join filter"
		}
		add := func(label string, items ...string) {
			if list := strings.Join(items, ", "); list != "" {
				text += label + " " + list
			}
		}
		var on, computed []string
		for _, pair := range s.On {
			on = append(on, pair.Left+" = "+pair.Right)
		}
		for _, e := range s.Exprs {
			if s.Kind != plan.StepJoin { // those of a join only list its columns
				computed = append(computed, e.Name+" = "+readable(e.Expr))
			}
		}
		if s.N > 0 || s.Kind == plan.StepLimit {
			add("", fmt.Sprint(s.N))
		}
		add("", s.Fields...)
		add(" on", on...)
		add(" per", s.Key...)
		add(" by", s.By...)
		if written := b.Expressions(); written != "" {
			add(":", written)
		} else {
			add(" where", readable(s.Where))
			add(":", computed...)
		}
	}
	return clibase.ShortLine(text)
}

// readable hides an expression that is stored as a serialized tree.
func readable(expression string) string {
	if strings.Contains(expression, "sql_tree(") {
		return "…"
	}
	return expression
}
