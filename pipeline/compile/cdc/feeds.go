package cdc

import (
	"fmt"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/sdk/connector"
)

// PlanFeeds decides how each CDC source is read: whether it has a row store, which sources share its feed, and how a
// truncation reaches the sinks. It must run after Check.
func PlanFeeds(g *graph.Graph) {
	if g.Diags.HasErrors() {
		return
	}
	for _, b := range g.Blocks {
		if b.Kind != plan.KindSource || b.Operation == "" || b.OutSchema == nil || !b.Feed.Keyed && !b.Flow.Changelog {
			continue
		}
		if b.Flow.Polled {
			g.StreamingError(b, "source %q is polled, so its changes cannot keep a result up to date", b.Name).WithHint("use a connector that streams its changes")
		}
		b.Flow.Changes = &plan.Changes{Operation: b.Operation, Keyed: b.Feed.Keyed}
		if b.Feed.Keyed && b.Feed.Log != "" {
			b.Flow.Changes.Log = fmt.Sprintf("%q", []string{plan.Scheme(b.URI), b.Feed.Log, b.Feed.Login, b.Auth()})
		}
		if err := extendUsage(g, b); err != nil {
			g.StreamingError(b, "%v", err).WithHint("this is a compiler bug; please report it and include the .dsl file")
		}
	}
}

func extendUsage(g *graph.Graph, b *graph.Block) error {
	usage, err := connector.UsageOf(b.Connector.Options)
	if err != nil {
		return err
	}
	if !b.Feed.Keyed { // Without a row store, only the connector knows the old values.
		usage.Identity = slices.DeleteFunc(b.OutSchema.Names(), func(name string) bool { return name == b.Operation })
	}
	usage.Truncates = !b.Flow.Changelog && passesTruncate(g, b, b.Operation)
	b.Connector.Options, err = usage.Into(b.Connector.Options)
	return err
}

// passesTruncate reports whether a row that has only an operation gets from b to all its sinks unchanged, and whether
// those sinks hold nothing but the source's rows.
func passesTruncate(g *graph.Graph, b *graph.Block, op string) bool {
	if len(b.Quality) > 0 || len(b.Inputs) > 1 || b.When != "" || b.IsOtherwise || b.ParallelAt != nil || len(b.AST.Mod("contract")) > 0 {
		return false
	}
	switch b.Kind {
	case plan.KindSink:
		return b.Feed.Truncates && operationColumn(b) == op && !slices.ContainsFunc(g.Blocks, func(o *graph.Block) bool {
			return o != b && o.Kind == plan.KindSink && o.Connector != nil && o.Connector.Namespace == b.Connector.Namespace && o.Connector.Name == b.Connector.Name
		})
	case plan.KindSource:
		if slices.ContainsFunc(b.OutSchema.Fields, func(f plan.Field) bool { return !f.Nullable && f.Name != op }) {
			return false
		}
	default:
		if b.Step == nil || b.Step.Kind != plan.StepSelect && b.Step.Kind != plan.StepRename {
			return false
		}
		if column, copied := graph.CopiedColumn(b, op); !copied || column != op {
			return false
		}
	}
	return !slices.ContainsFunc(b.Output.Readers, func(r *graph.Block) bool { return !passesTruncate(g, r, op) })
}
