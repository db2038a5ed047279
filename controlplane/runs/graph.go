package runs

import (
	"context"
	"slices"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/plan"
)

// graphWait bounds how long a run is not shown because another control node has to send its bundle first.
const graphWait = 2 * time.Second

// graph returns the blocks of a bundle's pipeline for users. The bundle is kept as long as its run, so no run's record
// has them. Without a copy of the bundle there are none: a run must be seen while control nodes are away.
func (m *Manager) graph(ctx context.Context, bundle string) []*apiv1.RunBlock {
	if bundle == "" { // a batch job
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, graphWait)
	defer cancel()
	p, err := m.plan(ctx, "read the graph of a run", bundle)
	if err != nil {
		m.log.Warn("a run is shown without its graph", "bundle", bundle, "err", err)
		return nil
	}
	return graphOf(p)
}

func graphOf(p *plan.Plan) []*apiv1.RunBlock {
	out := make([]*apiv1.RunBlock, len(p.Blocks))
	byName := make(map[string]*apiv1.RunBlock, len(p.Blocks))
	for i, b := range p.Blocks {
		out[i] = &apiv1.RunBlock{Name: b.Name, Kind: string(b.Kind), Resumes: b.Kind == plan.KindSource && b.Outside != nil && b.Outside.Resume}
		out[i].Connector = b.Outside != nil
		if b.Kind == plan.KindSink {
			out[i].Format, out[i].Delimiter, out[i].Compression = b.Format, b.How().Delimiter, b.How().Compression
			out[i].Partitioned = len(b.Files) > 0
		}
		byName[b.Name] = out[i]
	}
	if at := slices.IndexFunc(p.Blocks, func(b plan.Block) bool { return b.Kind == plan.KindAnnotations }); at >= 0 {
		for _, b := range p.Blocks {
			if b.Annotates != nil {
				out[at].Reads = append(out[at].Reads, b.Name)
			}
		}
	}
	for _, e := range p.Edges {
		// Several edges join the same blocks where a slice has copies, or a step takes rows and rejected rows.
		if to := byName[e.To]; to != nil && !slices.Contains(to.Reads, e.From) {
			to.Reads = append(to.Reads, e.From)
		}
	}
	return out
}
