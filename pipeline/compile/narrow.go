package compile

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
)

// narrow leaves the columns that nobody reads off the edges between slices, in a bounded plan that has a step with
// @parallel. The plan says which columns travel, so the two ends agree even if their engines are of different releases.
func narrow(p *plan.Plan) error {
	if p.Stream != nil || !slices.ContainsFunc(p.Edges, func(e plan.Edge) bool { return e.Spread != "" || e.Partial }) {
		return nil
	}
	n := &narrowing{plan: p, first: map[string]*plan.Slice{}, done: map[string]bool{}}
	for i, sl := range slices.Backward(p.Slices) {
		for _, name := range sl.Blocks {
			n.first[name] = &p.Slices[i]
		}
	}
	for _, e := range p.Edges {
		if e.Remote {
			if err := n.into(n.first[e.To]); err != nil {
				return err
			}
		}
	}
	return nil
}

type narrowing struct {
	plan  *plan.Plan
	first map[string]*plan.Slice // by block
	done  map[string]bool        // by slice
}

// into narrows the edges into a slice and its copies, after those out of it.
func (n *narrowing) into(sl *plan.Slice) error {
	if n.done[sl.Name] {
		return nil
	}
	n.done[sl.Name] = true
	p := n.plan
	for _, e := range p.Edges {
		if e.Remote && n.first[e.From] == sl {
			if err := n.into(n.first[e.To]); err != nil {
				return err
			}
		}
	}
	reads, err := engine.Reads(p, sl.Name)
	if err != nil {
		return err
	}
	for i := range p.Edges {
		e := &p.Edges[i]
		use := reads[e.ID-e.ToCopy]
		if !e.Remote || e.Port != "" || !slices.Contains(use, false) {
			continue
		}
		var keys []string
		if e.Spread == plan.SpreadKey {
			keys = p.SpreadBy(p.Find(e.To), e.Input)
		}
		some := &schema{}
		some.Name = e.From + ">" + e.To + [...]string{"", ".right"}[e.Input]
		for k, f := range p.Schemas[e.Schema].Fields {
			if use[k] || slices.Contains(keys, f.Name) {
				some.Fields = append(some.Fields, f)
			}
		}
		e.Schema, p.Schemas[some.Name] = some.Name, some.seal().Schema
	}
	return nil
}
