package placement

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/engine"
)

// PruneEdgeColumns removes unused columns from the edges between the slices of a batch plan. The plan lists the columns
// that each edge carries, so both ends agree even if their engines are from different releases.
func PruneEdgeColumns(p *plan.Plan) error {
	if p.Stream != nil {
		return nil
	}
	n := &edgePruner{plan: p, firstSlice: map[string]*plan.Slice{}, done: map[string]bool{}}
	for i, sl := range slices.Backward(p.Slices) {
		for _, name := range sl.Blocks {
			n.firstSlice[name] = &p.Slices[i]
		}
	}
	for _, e := range p.Edges {
		if e.Remote {
			if err := n.pruneInputs(n.firstSlice[e.To]); err != nil {
				return err
			}
		}
	}
	return nil
}

type edgePruner struct {
	plan       *plan.Plan
	firstSlice map[string]*plan.Slice // by block name
	done       map[string]bool        // by slice name
}

// pruneInputs prunes the edges into a slice and its copies, after first pruning the edges out of it.
func (n *edgePruner) pruneInputs(sl *plan.Slice) error {
	if n.done[sl.Name] {
		return nil
	}
	n.done[sl.Name] = true
	p := n.plan
	for _, e := range p.Edges {
		if e.Remote && n.firstSlice[e.From] == sl {
			if err := n.pruneInputs(n.firstSlice[e.To]); err != nil {
				return err
			}
		}
	}
	reads, err := engine.InputColumns(p, sl.Name)
	if err != nil {
		return err
	}
	for i := range p.Edges {
		e := &p.Edges[i]
		used := reads[e.ID]
		if !e.Remote || e.Port != "" || !slices.Contains(used, false) {
			continue
		}
		var keys []string
		if e.Spread == plan.SpreadKey {
			keys = p.SpreadBy(p.Find(e.To), e.Input)
		}
		pruned := &graph.Schema{}
		pruned.Name = e.From + ">" + e.To + [...]string{"", ".right"}[e.Input]
		for k, f := range p.Schemas[e.Schema].Fields {
			if used[k] || slices.Contains(keys, f.Name) {
				pruned.Fields = append(pruned.Fields, f)
			}
		}
		e.Schema, p.Schemas[pruned.Name] = pruned.Name, pruned.WithDigest().Schema
	}
	return nil
}
