package routing

import (
	"cmp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/lang"
)

// routeFailures gives a destination to every kind of rejected row. In order of precedence, this is the block's
// on_error, a @dlq attached to the block, a @dlq that names the block, or the catch-all @dlq.
func routeFailures(g *graph.Graph) {
	addSinkFailures(g)
	catchAll, dlqByInput := collectDLQs(g)
	attachedDLQs := map[*graph.Block]*graph.Block{}
	for _, d := range g.Blocks {
		if d.AttachedTo != nil {
			attachedDLQs[d.AttachedTo] = d
		}
	}
	guardExclusions(g, func(b *graph.Block) bool {
		return cmp.Or(attachedDLQs[b], dlqByInput[b.Name], dlqByInput[b.Name+".rejected"]) != nil
	})
	for _, b := range g.Blocks {
		attached := attachedDLQs[cmp.Or(b.Query, b)]
		checkRejectedPortReachable(g, b)
		if len(b.Failures) == 0 {
			if b.OnError != "" && b.Kind != plan.KindDLQ {
				b.OnError = "" // nothing can fail, so no handling is needed
			}
			if attached != nil && !b.IsUnbound() && !b.IsQueryPart() && !queryCanReject(g, b) {
				g.Diags.AddAt(lang.CodeFailure, attached, "block %q never rejects rows, so this @dlq would always be empty", b.Name).Warn().
					WithHint("remove it")
			}
			continue
		}
		if b.OnError == "fail" || b.OnError == "skip" {
			if attached != nil && !b.IsQueryPart() {
				g.Diags.AddAt(lang.CodeFailure, attached, "block %q cannot have both on_error=%s and a @dlq", b.Name, b.OnError).
					WithHint("remove one of them")
			}
			continue
		}
		failures := mergeFailures(b.Failures)
		if b.MustNotReject { // A rejected row without a destination fails the run.
			failures = slices.DeleteFunc(failures, func(f graph.Failure) bool { return f.Port == "rejected" })
		}
		addFailureEdges(g, b, failures, attached, catchAll, dlqByInput)
	}
	removeUnreachableDLQs(g, g.GuardsReplica || slices.ContainsFunc(g.Blocks, func(b *graph.Block) bool { return b.MustNotReject }))
}

// queryCanReject reports whether any part of b, such as a step of its query, can reject rows.
func queryCanReject(g *graph.Graph, b *graph.Block) bool {
	return slices.ContainsFunc(g.Blocks, func(part *graph.Block) bool { return part.Query == b && len(part.Failures) > 0 })
}

// removeUnreachableDLQs removes the dead-letter outputs that no row can reach, because no slice would run them. It
// does nothing if there are errors, because reachability is then unknown. Errors in Go code have not been reported
// yet at this point, so it also does nothing if a Go step could not be bound to its function.
// guarded is true if the compiler has set on_error=fail on a block.
func removeUnreachableDLQs(g *graph.Graph, guarded bool) {
	if g.Diags.HasErrors() || slices.ContainsFunc(g.Blocks, (*graph.Block).IsUnbound) {
		return
	}
	g.Blocks = slices.DeleteFunc(g.Blocks, func(d *graph.Block) bool {
		if d.Kind != plan.KindDLQ || slices.ContainsFunc(g.Edges, func(e plan.Edge) bool { return e.To == d.Name }) {
			return false
		}
		if d.AttachedTo == nil && !guarded { // routeFailures has already warned about an attached @dlq
			g.Diags.AddAt(lang.CodeFailure, d, "no rejected rows can reach this @dlq, so it is omitted from the plan").Warn().
				WithHint("remove it")
		}
		return true
	})
}

// addFailureEdges creates the edges from a block's failure ports to dead-letter outputs.
func addFailureEdges(g *graph.Graph, b *graph.Block, failures []graph.Failure, attached, catchAll *graph.Block, dlqByInput map[string]*graph.Block) {
	explicit := b.OnError == "dlq"
	b.OnError = ""
	var unhandled []string // kinds of rejection that have no destination
	for _, f := range failures {
		name := cmp.Or(b.Query, b).Name
		to := cmp.Or(attached, dlqByInput[name+"."+f.Port], dlqByInput[name])
		if to == nil && g.PortStep(b, f.Port) != nil {
			continue
		}
		if to = cmp.Or(to, catchAll); to == nil {
			unhandled = append(unhandled, f.Kinds...)
			continue
		}
		b.OnError = "dlq"
		if b.DLQ == "" {
			b.DLQ = to.Name
		}
		g.Edges = append(g.Edges, plan.Edge{From: b.Name, Port: f.Port, To: to.Name})
	}
	if len(unhandled) == 0 || b.IsMalformed() {
		return
	}
	if !explicit && !slices.ContainsFunc(unhandled, func(kind string) bool { return !slices.Contains(b.RareRejections, kind) }) {
		b.OnError = "fail"
		return
	}
	d := g.Diags.AddAt(lang.CodeFailure, b, "%s %q can reject rows (%s), but they have no destination", b.Kind, cmp.Or(b.Query, b).Name, strings.Join(unhandled, ", "))
	if explicit {
		d.Note("the block has on_error=dlq, but no @dlq receives its rows")
	}
	d.WithHint(`add a separate block @dlq("file://out/rejected.jsonl") to collect all rejected rows, or set on_error=fail or on_error=skip here`)
}

// mergeFailures merges failures that have the same port.
func mergeFailures(list []graph.Failure) []graph.Failure {
	var out []graph.Failure
next:
	for _, f := range list {
		for i := range out {
			if out[i].Port == f.Port {
				for _, k := range f.Kinds {
					out[i].Kinds = graph.AppendUnique(out[i].Kinds, k)
				}
				continue next
			}
		}
		out = append(out, graph.Failure{Port: f.Port, Kinds: append([]string{}, f.Kinds...)})
	}
	return out
}

// addSinkFailures records the failures of sinks that can reject rows. A sink can reject a row if its format cannot
// represent a value, if a column that it uses in file names has no value, if the row lies outside its partition, or
// if the external system may reject the row.
func addSinkFailures(g *graph.Graph) {
	for _, b := range g.Blocks {
		if b.Kind != plan.KindSink || b.InSchema == nil {
			continue
		}
		checkSinkColumnNames(g, b)
		if f := formats.Find(b.Format); len(b.Files) > 0 || b.Range != nil || f != nil && slices.ContainsFunc(b.InSchema.Fields, f.Rejects) {
			b.Failures = append(b.Failures, graph.Failure{Port: "rejected", Kinds: []string{"encode"}})
		} else if f != nil && slices.ContainsFunc(b.InSchema.Fields, f.RarelyRejects) {
			b.Failures, b.RareRejections = append(b.Failures, graph.Failure{Port: "rejected", Kinds: []string{"encode"}}), append(b.RareRejections, "encode")
		}
		if b.SinkMayReject {
			b.Failures = append(b.Failures, graph.Failure{Port: "rejected", Kinds: []string{"refused"}})
		}
	}
}

// checkSinkColumnNames rejects column names that the sink's format does not allow.
func checkSinkColumnNames(g *graph.Graph, b *graph.Block) {
	f := formats.Find(b.Format)
	if f == nil || f.IsValidName == nil {
		return
	}
	for _, x := range b.InSchema.Fields {
		if !f.IsValidName(x.Name) {
			g.Diags.AddAt(lang.CodeField, b, "format %s does not allow the column name %q", f.Name, x.Name).
				WithHint("rename the column with a rename step, using only ASCII letters, digits and _")
		}
	}
}

// collectDLQs returns the catch-all @dlq, and the @dlq blocks that have from=. The map is keyed by "block" or
// "block.port".
func collectDLQs(g *graph.Graph) (catchAll *graph.Block, dlqByInput map[string]*graph.Block) {
	dlqByInput = map[string]*graph.Block{}
	for _, d := range g.Blocks {
		if d.Kind != plan.KindDLQ || d.AttachedTo != nil {
			continue
		}
		from := d.AST.Head.Arg("from")
		if from == nil {
			if catchAll != nil {
				g.Diags.AddAt(lang.CodeFailure, d, "more than one @dlq has no from= and would receive all rejected rows").
					Note("the first one is at %s", catchAll.Pos).WithHint(`add from="…" to one of them`)
				continue
			}
			catchAll = d
			continue
		}
		for _, v := range from.Value.Elems() {
			resolveDLQInput(g, d, v, dlqByInput)
		}
	}
	return catchAll, dlqByInput
}

func resolveDLQInput(g *graph.Graph, d *graph.Block, v lang.Value, dlqByInput map[string]*graph.Block) {
	name, port, hasPort := strings.Cut(v.Text, ".")
	b := g.ByName[name]
	if g.ReportAmbiguousName(v.At(0), name) {
		return
	}
	if b == nil || b.Kind == plan.KindDLQ {
		names := func() (all []string) {
			for _, x := range g.Blocks {
				if x.Kind != plan.KindDLQ {
					all = append(all, x.Name)
				}
			}
			return all
		}
		g.Diags.Add(lang.CodeStream, v.At(0), max(len(name), 1), "unknown block %q", name).
			WithHint("%s", lang.SuggestName(name, "the blocks are %s", names))
		return
	}
	canReject := b.IsUnbound() || (!hasPort || port == "rejected") && queryCanReject(g, b) || !hasPort && len(b.Failures) > 0
	for _, part := range g.Blocks {
		canReject = canReject || (part == b || part.Query == b) && part.HasPort(port)
	}
	if !canReject {
		g.Diags.AddAtText(lang.CodeFailure, v, "%q never rejects rows", v.Text).WithHint("remove it from the @dlq")
		return
	}
	if old := dlqByInput[v.Text]; old != nil {
		g.Diags.AddAtText(lang.CodeFailure, v, "more than one @dlq reads %q", v.Text).
			Note("the first one is at %s", old.Pos).WithHint("remove it from one of them")
		return
	}
	dlqByInput[v.Text] = d
}

// checkRejectedPortReachable reports an error if a block reads X.rejected but no row can ever reach that port.
func checkRejectedPortReachable(g *graph.Graph, b *graph.Block) {
	p := g.PortStep(b, "rejected")
	if p == nil || b.OutSchema == nil || b.IsQueryPart() || b.IsUnbound() {
		return
	}
	switch v := p.PortAt; {
	case !b.HasPort("rejected") && !queryCanReject(g, b):
		hint := "remove the block that reads it"
		if len(b.Failures) > 0 {
			hint = `unmatched rows are in "` + b.Name + `.unmatched"`
		}
		g.Diags.AddAtText(lang.CodeFailure, v, "no row can reach %q", v.Text).WithHint("%s", hint)
	case b.OnError == "fail" || b.OnError == "skip":
		g.Diags.AddAtText(lang.CodeFailure, v, "block %q has on_error=%s, so no row can reach %q", b.Name, b.OnError, v.Text).
			WithHint("remove on_error=")
	}
}
