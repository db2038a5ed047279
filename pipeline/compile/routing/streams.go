package routing

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
)

// Route fills g.Edges, and removes the dead-letter outputs that no row can reach. The inputs of all blocks must have
// been resolved.
func Route(g *graph.Graph) {
	routeStreams(g)
	routeFailures(g)
}

// routeStreams reports streams that have unconsumed rows, and creates the edges for all streams.
func routeStreams(g *graph.Graph) {
	// A SQL step with an error may have read any stream.
	unknownReaders := slices.ContainsFunc(g.Blocks, func(b *graph.Block) bool { return b.Query == b && b.OutSchema == nil })
	for _, b := range g.Blocks {
		if b.Output == nil || b.IsMalformed() || unknownReaders {
			continue
		}
		checkAllRowsRead(g, b)
	}
	for _, b := range g.Blocks {
		if b.IsCounter { // its edges already exist
			continue
		}
		for _, st := range b.Inputs {
			addEdge(g, st, b, 0)
		}
		if b.Right != nil {
			addEdge(g, b.Right, b, 1)
		}
	}
}

func checkAllRowsRead(g *graph.Graph, b *graph.Block) {
	readers := b.Output.Readers
	if len(readers) == 0 {
		g.Diags.AddAt(lang.CodeRouting, b, "stream %q is never read", b.Name).
			WithHint(`add a sink, such as @sink("file://out/%s.jsonl", from="%s"), or remove the block`, b.Name, b.Name)
		return
	}
	var conditions []string
	for _, r := range readers {
		if r.IsCounter || r.Query != nil && r.Query.MeasuresRule {
			continue // a counter step does not count as a consumer, because it does not pass rows on
		}
		if r.When == "" || r.Right == b.Output {
			return
		}
		if r.IsOtherwise {
			return
		}
		conditions = append(conditions, r.When)
	}
	if len(conditions) == 0 {
		return // only quality rules refer to the stream
	}
	last := readers[len(conditions)-1]
	g.Diags.AddAt(lang.CodeRouting, last.WhenPos, "rows of stream %q that match no condition have no destination", b.Name).
		Note("the conditions of its readers are: %s", strings.Join(conditions, "; ")).
		WithHint(`add a reader with when="otherwise"`)
}

func addEdge(g *graph.Graph, from *graph.Stream, to *graph.Block, input int) {
	e := plan.Edge{From: from.Block.Name, Port: from.Port, To: to.Name, Input: input}
	if from.Schema != nil {
		e.Schema = from.Schema.Name
	}
	if input == 0 {
		e.Otherwise = to.IsOtherwise
		if !to.IsOtherwise {
			e.When = to.When
		}
	}
	g.Edges = append(g.Edges, e)
}
