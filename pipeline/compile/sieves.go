package compile

import (
	"slices"

	"github.com/runink/runink/internal/plan"
)

// mostSieves bounds the slices that sieve for one join, because each of them gets every key of its right side.
const mostSieves = 8

// sieves adds a step X.sieve to the slices that feed a join by key, where the join drops the rows without a partner anyway.
// group has the block that stands for the slices of each block.
func (s *scenario) sieves(group map[*block]*block) {
	for _, b := range slices.Clone(s.blocks) {
		if b.parallelAt == nil || b.right == nil || !b.keyed() || len(b.inputs) != 1 || !s.dropsUnmatched(b) {
			continue
		}
		left := b.inputs[0]
		if left.block.copies > mostSieves || s.leads(group, group[left.block], group[b.right.block], map[*block]bool{}) {
			continue
		}
		v := &block{ast: b.ast, index: b.index, inputs: b.inputs, right: b.right, in: left.schema, rightIn: b.right.schema, out: left.schema, fromFields: map[string][]ref{}}
		v.Name, v.Kind, v.Pos, v.Prose = b.Name+".sieve", plan.KindStep, b.Pos, "most rows without a partner in "+b.Name+" are dropped before they travel"
		v.Step = &plan.Step{Kind: plan.StepSieve, With: b.Step.With, On: b.Step.On, JoinKind: "semi"}
		if b.Step.JoinKind != "semi" && b.Step.JoinKind != "right" {
			v.OnError = b.OnError
		}
		if left.block.copies > 1 {
			v.copying = copying{copies: left.block.copies, parallelAt: b.parallelAt, broadcast: true, follows: true}
		}
		for _, name := range v.out.names() {
			v.fromFields[name] = []ref{{left.block.Name, name}}
		}
		s.blocks, s.byName[v.Name], group[v] = slices.Insert(s.blocks, slices.Index(s.blocks, b), v), v, group[left.block]
		at := slices.IndexFunc(s.edges, func(e plan.Edge) bool { return e.To == b.Name && e.Input == 0 })
		s.edges[at].To = v.Name
		s.edges = slices.Insert(s.edges, at+1,
			plan.Edge{From: b.right.block.Name, To: v.Name, Input: 1, Schema: v.rightIn.Name},
			plan.Edge{From: v.Name, To: b.Name, Schema: v.out.Name})
	}
}

// dropsUnmatched reports whether nobody sees the rows of a bounded join's stream that have no partner.
func (s *scenario) dropsUnmatched(b *block) bool {
	if b.Step.Func != "" || b.Step.Timed != nil || b.Endless() {
		return false
	}
	switch b.Step.JoinKind {
	case "semi", "right":
		return true
	case "", "inner":
		return b.OnError == "skip" && s.readsPort(b, "unmatched") == nil
	}
	return false
}

// leads reports whether rows can get from one group to another, or the two are the same.
func (s *scenario) leads(group map[*block]*block, from, to *block, seen map[*block]bool) bool {
	seen[from] = true
	return from == to || slices.ContainsFunc(s.links(), func(l link) bool {
		return group[l.from] == from && !seen[group[l.to]] && s.leads(group, group[l.to], to, seen)
	})
}
