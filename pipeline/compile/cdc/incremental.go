package cdc

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/operator/changelog"
)

func isUnbounded(st *graph.Stream) bool { return st.Block.IsStreaming() }

// PlanStep decides whether a resolved step is incremental, and whether its output is a changelog.
func PlanStep(g *graph.Graph, b *graph.Block) {
	if b.Step == nil || b.OutSchema == nil || !slices.ContainsFunc(b.Upstream(), isUnbounded) {
		return
	}
	st, retracts := b.Step, slices.ContainsFunc(b.Upstream(), (*graph.Stream).IsChangelog)
	if retracts {
		checkRetractable(g, b)
	}
	switch {
	case st.Timed != nil:
	case st.Kind == plan.StepDistinct && !retracts: // The first row of a key never changes.
		st.Timed = &plan.Timed{TTL: plan.Forever}
	case b.Properties().Incremental, retracts && isMemoizable(b), joinsTables(b, retracts):
		st.Timed = &plan.Timed{Incremental: true}
	}
	if !retracts && !b.IsIncremental() {
		return
	}
	addSnapshots(g, b)
	b.Flow = &plan.Flow{Changelog: true}
	if !b.IsIncremental() {
		return
	}
	st.Timed.AppendOnly = !slices.ContainsFunc(b.Upstream(), (*graph.Stream).IsChangelog)
	if b.Right != nil { // A row without a match waits for one.
		b.Failures = slices.DeleteFunc(b.Failures, func(f graph.Failure) bool { return f.Port == "unmatched" })
		b.Flow.Changelog = !st.Timed.AppendOnly || !slices.Contains([]string{"inner", "cross", "semi"}, st.JoinKind)
	}
}

func isMemoizable(b *graph.Block) bool {
	return slices.Contains([]plan.StepKind{plan.StepMap, plan.StepPred, plan.StepFlatMap, plan.StepLLM, plan.StepExec}, b.Step.Kind)
}

// joinsTables reports whether b is a built-in join that must store both sides, instead of looking up each left row once.
func joinsTables(b *graph.Block, retracts bool) bool {
	st := b.Step
	return b.Right != nil && st.Func == "" && !st.AsOf && st.Refresh == 0 &&
		(retracts || isUnbounded(b.Right) || st.JoinKind == "right" || st.JoinKind == "full")
}

// checkRetractable reports a step that cannot take back the effect of a row.
func checkRetractable(g *graph.Graph, b *graph.Block) {
	var hint string
	switch st, props := b.Step, b.Properties(); {
	case b.IsIncremental():
	case st.Timed != nil && props.Aggregates && b.Window == nil:
		hint = "remove ttl=; a group is dropped when its last row is deleted"
	case st.Timed != nil:
		hint = "group by a truncated time instead of a window, and use join and distinct without within= or latest=; to process the changes as events, read them directly from the source"
	case st.Func != "" && !isMemoizable(b):
		hint = "use a Go function that takes one row, and the built-in join"
	case st.AsOf:
		hint = "use ASOF JOIN in a SQL step"
	case st.Refresh > 0:
		hint = "remove refresh=, and follow the right side too"
	case props.Samples:
		hint = "filter on the key instead, as in id % 100 == 0"
	case st.Kind == plan.StepDistinct && !props.KeyIsRow:
		hint = "say which row of a key to keep with top(n=1, key=[…], by=[…])"
	case props.Incremental && !st.SQL && (props.OrderDependence != "" || slices.ContainsFunc(st.Exprs, func(e plan.Named) bool {
		name, _, _ := strings.Cut(e.Expr, "(")
		return slices.Contains(props.OrderedCalls, strings.TrimSpace(name))
	})):
		hint = "a table's rows have no order; add by="
	}
	if hint != "" {
		g.StreamingError(b, "step %q cannot handle rows that are updated or deleted later", cmp.Or(b.Query, b).Name).WithHint("%s", hint)
	}
}

// addSnapshots turns the bounded inputs of a step into changelogs.
func addSnapshots(g *graph.Graph, b *graph.Block) {
	upstream := b.Upstream()
	unbounded, added := upstream[slices.IndexFunc(upstream, isUnbounded)], 0
	convert := func(in *graph.Stream) *graph.Stream {
		if graph.SchemaOf(in) == nil || isUnbounded(in) {
			return in
		}
		added++
		s := addStep(g, b, fmt.Sprint("snapshot-", added), "the changes of "+in.Block.Name+" since the previous run", slices.Index(g.Blocks, b), unbounded)
		s.Step = &plan.Step{Kind: plan.StepKind(changelog.Snapshot.Name), Timed: &plan.Timed{Incremental: true}}
		s.Right, s.RightSchema, in.Readers[slices.Index(in.Readers, b)] = in, in.Schema, s
		setOutput(s, in.Schema.Fields, in)
		s.Output.Readers = []*graph.Block{b}
		for _, refs := range b.FromFields {
			for i := range refs {
				if refs[i].Block == in.Block.Name {
					refs[i].Block = s.Name
				}
			}
		}
		return s.Output
	}
	for i, in := range b.Inputs {
		b.Inputs[i] = convert(in)
	}
	b.Right = convert(b.Right)
}

// PlanSink puts a step between a changelog and its sink, which then receives rows with an operation column. It returns
// the name of that column, or "" if the sink does not read a changelog. The sink must not be a reader of its inputs yet.
func PlanSink(g *graph.Graph, sink *graph.Block) (operation string) {
	if sink.InSchema == nil || !slices.ContainsFunc(sink.Inputs, (*graph.Stream).IsChangelog) {
		return ""
	}
	step := &plan.Step{Kind: plan.StepKind(changelog.Changes.Name), Timed: &plan.Timed{Incremental: true}}
	if operation = cmp.Or(operationColumn(sink), "op"); sink.Upserts() {
		step.Key = strings.Split(sink.Connector.Options["key"], ",")
		for operationColumn(sink) == "" && sink.InSchema.Field(operation) != nil {
			operation += "_"
		}
	}
	if sink.InSchema.Field(operation) != nil {
		g.StreamingError(sink, "sink %q receives changes, which need a column %s, but the rows already have one", sink.Name, operation).WithHint("rename that column")
	}
	if i := slices.IndexFunc(step.Key, func(name string) bool { return sink.InSchema.Field(name) == nil }); i >= 0 {
		g.StreamingError(sink, "the rows of sink %q have no column %s", sink.Name, step.Key[i]).WithHint("name the columns that identify a row in key=")
	}
	b := addStep(g, sink, "changes", "the net changes for "+sink.Name, slices.Index(g.Blocks, sink), sink.Inputs...)
	b.Step, b.InSchema, b.When, b.WhenPos, b.IsOtherwise = step, sink.InSchema, sink.When, sink.WhenPos, sink.IsOtherwise
	setOutput(b, append(slices.Clone(sink.InSchema.Fields), plan.Field{Name: operation, Type: "string"}), sink.Inputs...)
	sink.Inputs, sink.InSchema, sink.When, sink.IsOtherwise = []*graph.Stream{b.Output}, b.OutSchema, "", false
	b.Flow, sink.Flow = &plan.Flow{}, &plan.Flow{}
	return operation
}

// checkIncremental checks what lies downstream of incremental steps, and records what their state is derived from.
func checkIncremental(g *graph.Graph) {
	delayedBy, derivations := map[*graph.Block]*graph.Block{}, map[*graph.Block]string{}
	for _, b := range g.Blocks {
		for _, in := range b.Upstream() {
			delayedBy[b] = cmp.Or(delayedBy[b], delayedBy[in.Block])
		}
		switch {
		case b.IsCounter && slices.ContainsFunc(b.Upstream(), (*graph.Stream).IsChangelog):
			g.StreamingError(b, "this rule cannot check rows that are updated or deleted later").WithHint("find the rows with an aggregate or an anti join, and write them to a sink")
		case delayedBy[b] == nil:
		case b.Step != nil && b.Step.Timed != nil && len(b.Step.Timed.Times) > 0:
			g.StreamingError(b, "the rows of %s have no event time, because it may emit a row at any time", delayedBy[b].Name).WithHint("limit the join to a time interval, or group by a truncated time")
		case b.Kind == plan.KindSink && b.Connector != nil && b.IsStreaming() && b.Flow.AtLeastOnce:
			g.StreamingError(b, "with delivery=at_least_once, a restart could leave outdated rows of %s in the sink", delayedBy[b].UserBlock().Name).WithHint("remove delivery=")
		}
		if b.IsIncremental() || b.IsStreaming() && b.Flow.Changelog && b.OutSchema != nil {
			var err error
			if derivations[b], err = derivation(b, derivations); err != nil {
				g.StreamingError(b, "%v", err).WithHint("this is a compiler bug; please report it and include the .dsl file")
			}
		}
		if b.IsIncremental() {
			delayedBy[b], b.Step.Timed.Derivation = b, derivations[b]
		}
	}
}

var parameterReference = regexp.MustCompile(`\$\{\w+\}`)

// derivation returns plan.Timed.Derivation for any block of a changelog, given those of the blocks above it.
func derivation(b *graph.Block, derivations map[*graph.Block]string) (string, error) {
	parts := []any{b.When}
	for _, sc := range []*graph.Schema{b.InSchema, b.RightSchema, b.OutSchema} {
		for i := 0; sc != nil && i < len(sc.Fields); i++ {
			f := sc.Fields[i]
			parts = append(parts, f.Name, f.Type, f.Nullable, f.Rules, f.Default, f.Layout)
		}
	}
	if st := b.Step; st != nil {
		definition := *st
		definition.With, definition.Build, definition.Retry, definition.SpreadBy = "", "", nil, nil
		if isMemoizable(b) { // Its stored results stay valid, whatever computes the next ones.
			definition = plan.Step{Kind: st.Kind}
		}
		parts = append(parts, definition)
	}
	for _, in := range b.Upstream() {
		parts = append(parts, derivations[in.Block])
		for i := 0; b.IsOtherwise && i < len(in.Readers); i++ {
			parts = append(parts, in.Readers[i].When)
		}
	}
	if b.Kind == plan.KindSource {
		parts = append(parts, b.Name)
	}
	text, err := json.Marshal(parts)
	parameters := parameterReference.FindAllString(string(text), -1)
	slices.Sort(parameters)
	return strings.Join(append([]string{fmt.Sprintf("%.6x", sha256.Sum256(text))}, slices.Compact(parameters)...), " "), err
}
