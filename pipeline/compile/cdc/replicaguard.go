package cdc

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
)

// guardReplicas sets on_error=fail on the blocks between a CDC source and a table replica, because a rejected change
// would leave the replica permanently wrong. If a block already handles its rejected rows explicitly, it is left
// unchanged and gets a warning.
func guardReplicas(g *graph.Graph) {
	guarded := map[*graph.Block]bool{}
	var guard func(b, sink *graph.Block)
	guard = func(b, sink *graph.Block) {
		if guarded[b] || len(changeSources(b, false)) == 0 || b.IsPort() && b.Inputs[0].Port == "rejected" {
			return
		}
		guarded[b] = true
		guardBlock(g, b, sink)
		for _, in := range b.Inputs {
			guard(in.Block, sink)
		}
		if b.IsIncremental() && b.Right != nil {
			guard(b.Right.Block, sink)
		}
	}
	for _, b := range g.Blocks {
		if operationColumn(b) != "" {
			guard(b, b)
		}
	}
}

func guardBlock(g *graph.Graph, b, sink *graph.Block) {
	rejects := b.SinkMayReject || slices.ContainsFunc(b.Failures, func(f graph.Failure) bool { return f.Port == "rejected" })
	switch {
	case !rejects || b.OnError == "fail":
	case b.Properties().Filters: // The replica loses nothing: a row whose condition cannot be evaluated would not have passed the filter.
	case routesRejected(g, b):
		g.StreamingError(b, "if %s %q rejects a change, replica %q will miss the row or keep its old version", b.Kind, b.Name, sink.Name).Warn().
			WithHint("write on_error=fail to fail the run instead")
	case b.DivertsRows():
		b.MustNotReject = true
	default:
		b.OnError, g.GuardsReplica = "fail", true
	}
}

// routesRejected reports whether the pipeline explicitly handles the rejected rows of this particular block.
func routesRejected(g *graph.Graph, b *graph.Block) bool {
	return b.OnError != "" || b.MaxRejected != "" || g.PortStep(b, "rejected") != nil || slices.ContainsFunc(g.Blocks, func(d *graph.Block) bool {
		from := d.AST.Head.Arg("from")
		return d.Kind == plan.KindDLQ && (d.AttachedTo == b || from != nil && slices.ContainsFunc(from.Value.Strings(), func(text string) bool {
			name, _, _ := strings.Cut(text, ".")
			return name == b.Name
		}))
	})
}
