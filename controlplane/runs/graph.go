package runs

import (
	"cmp"
	"context"
	"slices"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/plan"
)

// graphTimeout limits how long a request to show a run waits for another control node to send the run's bundle.
const graphTimeout = 2 * time.Second

// graph returns the blocks of a bundle's pipeline in API form. Run records do not need to store the blocks, because
// a bundle is retained as long as its run. If no copy of the bundle is available, graph returns nil instead of an
// error, so that users can still view runs while some control nodes are down.
func (m *Manager) graph(ctx context.Context, bundle string) []*apiv1.RunBlock {
	if bundle == "" { // a batch job
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, graphTimeout)
	defer cancel()
	p, err := m.plan(ctx, "read run graph", bundle)
	if err != nil {
		m.log.Warn("cannot read the graph; showing the run without it", "bundle", bundle, "err", err)
		return nil
	}
	return GraphOf(p)
}

// GraphOf returns the blocks of a plan in API form.
func GraphOf(p *plan.Plan) []*apiv1.RunBlock {
	out := make([]*apiv1.RunBlock, len(p.Blocks))
	byName := make(map[string]*apiv1.RunBlock, len(p.Blocks))
	for i, b := range p.Blocks {
		out[i] = &apiv1.RunBlock{Name: b.Name, Kind: string(b.Kind), Resumes: b.Kind == plan.KindSource && b.Connector != nil && b.Connector.Resume}
		out[i].Connector = b.Connector != nil
		out[i].PartOf = p.QueryOf(&b)
		out[i].Sql = cmp.Or(b.QueryText(), b.Expressions())
		if b.Step != nil {
			out[i].Operation = string(b.Step.Kind)
		}
		if b.Kind == plan.KindSink {
			out[i].Format, out[i].Delimiter, out[i].Compression = b.Format, b.FileOptions().Delimiter, b.FileOptions().Compression
			out[i].Partitioned = len(b.Files) > 0
		}
		byName[b.Name] = out[i]
	}
	if annotationsIndex := slices.IndexFunc(p.Blocks, func(b plan.Block) bool { return b.Kind == plan.KindAnnotations }); annotationsIndex >= 0 {
		for _, b := range p.Blocks {
			if b.Annotates != nil {
				out[annotationsIndex].Reads = append(out[annotationsIndex].Reads, b.Name)
			}
		}
	}
	for _, e := range p.Edges {
		// Two blocks are joined by several edges when a slice has copies, or when a step reads both rows and
		// rejected rows.
		if to := byName[e.To]; to != nil && !slices.Contains(to.Reads, e.From) {
			to.Reads = append(to.Reads, e.From)
		}
	}
	return out
}
