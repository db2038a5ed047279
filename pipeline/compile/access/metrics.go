package access

import (
	"strconv"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
)

// parseMetrics parses the @metrics annotation of a block.
func parseMetrics(g *graph.Graph, b *graph.Block) {
	const example = `write @metrics(port=9100, path="/metrics")`
	for i, a := range b.AST.Mod("metrics") {
		port := a.Arg("port")
		switch {
		case a.Broken(): // already reported
		case b.Kind != plan.KindStep || b.IsBuiltin():
			g.Diags.AddAt(lang.CodeMisplaced, a, "@metrics is not allowed on %s, which is not a Go step", b.Name).
				WithHint("move it to the Go step that serves metrics")
		case i > 0:
			g.Diags.AddAt(lang.CodeDuplicate, a, "block has more than one @metrics annotation").WithHint("remove one of them")
		case port == nil:
			g.Diags.AddAt(lang.CodeValue, a, "@metrics requires port=").WithHint(example)
		default:
			n, err := strconv.Atoi(port.Value.Text)
			if err != nil {
				g.Diags.AddAt(lang.CodeValue, port.Value, "%q is not a port number", port.Value.Text).WithHint(example)
				continue
			}
			m := plan.Metrics{Port: n, Path: "/metrics"}
			if path := a.Arg("path"); path != nil {
				m.Path = path.Value.Text
			}
			if err := m.Validate(); err != nil {
				g.Diags.AddAt(lang.CodeValue, a, "%v", err).WithHint(example)
				continue
			}
			b.Metrics = &m
		}
	}
}
