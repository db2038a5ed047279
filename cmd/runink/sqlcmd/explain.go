package sqlcmd

import (
	"cmp"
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
	labels := labelColumns(p)
	line := func(name, estimate, rows, busy, step any) {
		if counts == nil {
			clibase.Row(w, name, estimate, step)
		} else {
			clibase.Row(w, name, estimate, rows, busy, step)
		}
	}
	var visit func(name, prefix, childPrefix string)
	visit = func(name, prefix, childPrefix string) {
		estimate, step, children := "", summarizeQueryStep(p.Find(name), labels), inputs[name]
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

// columnLabels holds what the user wrote for each computed column. Their names are unique within a query.
type columnLabels map[string]string

func labelColumns(p *plan.Plan) columnLabels {
	labels := columnLabels{}
	for _, b := range p.Blocks {
		if b.Step == nil {
			continue
		}
		for _, e := range b.Step.Exprs {
			written := b.ExpressionOf(e.Name)
			if i := strings.LastIndex(written, " AS "); i >= 0 && !strings.ContainsAny(written[i:], ")'") {
				written = written[:i]
			}
			labels[e.Name] = cmp.Or(labels[e.Name], written)
		}
	}
	return labels
}

// of describes columns, or the keys of a sort.
func (l columnLabels) of(names ...string) (texts []string) {
	for _, key := range names {
		name, descending := strings.CutPrefix(key, "-")
		text := cmp.Or(l[name], name)
		if descending {
			text += " DESC"
		}
		texts = append(texts, text)
	}
	return texts
}

// summarizeQueryStep describes a block in one short line.
func summarizeQueryStep(b *plan.Block, labels columnLabels) string {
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
			on = append(on, strings.Join(labels.of(pair.Left, pair.Right), " = "))
		}
		for _, e := range s.Exprs {
			if s.Kind == plan.StepRename {
				computed = append(computed, labels.of(e.Expr)[0]+" AS "+e.Name)
			} else if s.Kind != plan.StepJoin { // those of a join only list its columns
				computed = append(computed, e.Name+" = "+readable(e.Expr))
			}
		}
		if s.N > 0 || s.Kind == plan.StepLimit {
			add("", fmt.Sprint(s.N))
		}
		add("", labels.of(s.Fields...)...)
		add(" per", labels.of(s.Key...)...)
		add(" by", labels.of(s.By...)...)
		if written := b.Expressions(); written != "" {
			add(":", written)
		} else {
			add(" on", on...)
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
