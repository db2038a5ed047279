package planner

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/logical/rules"
	"github.com/runink/runink/pipeline/logical/stepplan"
	"github.com/runink/runink/pipeline/operator"
)

// applyRules binds the slice to the logical plan, runs the shared rules, and passes their findings to sources, edges and operators.
func applyRules(s *Slice, files Files, disabled []rules.Rule) {
	if !slices.ContainsFunc(s.Blocks, dropsRows) { // Every rule starts from a filter or a join.
		return
	}
	p := &logicalPlan{Slice: s, files: files, outputs: make([]stepplan.Stream, len(s.Blocks)), shared: map[*Block]*logical.SharedResult{}, inputs: map[*Edge]*logical.Input{}}
	var results []*logical.SharedResult
	for _, b := range s.Blocks {
		out := p.bindBlock(b)
		out.Rel = &logical.Step{In: out.Rel, RejectsRows: rejectsRows(b), Measured: isMeasured(b)}
		p.outputs[b.Number] = out
		if e := onlyReader(b); e == nil || !isBound(e.Dst) {
			p.shared[b] = &logical.SharedResult{Rel: out.Rel, Columns: out.Columns}
			results = append(results, p.shared[b])
		}
	}
	o := rules.ForSteps(disabled)
	p.chooseSides(o)
	p.Steps = o.OptimizeSteps(results)
	for _, b := range s.Blocks {
		if e := onlyReader(b); e != nil {
			needed := p.Needed[p.inputs[e]]
			p.skipRowGroups(b, needed)
			p.filterEarly(e, needed)
			p.limitRank(e, needed)
		}
	}
}

// logicalPlan links the blocks and edges of a slice to their nodes.
type logicalPlan struct {
	*Slice
	rules.Steps
	files   Files
	outputs []stepplan.Stream // by block
	shared  map[*Block]*logical.SharedResult
	inputs  map[*Edge]*logical.Input
	early   []*logical.Expr // the conditions that an edge applies
}

func dropsRows(b *Block) bool {
	switch b.Op.(type) {
	case operator.Filter, operator.KeyFilter:
		return true
	}
	return false
}

// isBound reports whether the logical plan shows how a block gets its rows.
func isBound(b *Block) bool { return b.Op != nil && len(b.Inputs) > 0 }

func (p *logicalPlan) bindBlock(b *Block) stepplan.Stream {
	if !isBound(b) {
		return stepplan.Scan(&logical.Table{Fields: b.Fields, Statistics: &fileSize{files: p.files, block: b.Block}})
	}
	var sides [2]stepplan.Stream
	for input, schema := range b.In {
		var streams []stepplan.Stream
		for _, e := range b.Inputs {
			if e.Input == input {
				streams = append(streams, p.bindEdge(e))
			}
		}
		sides[input] = stepplan.Merge(p.Plan.Schemas[schema].Fields, streams...)
	}
	// OnError is empty if nothing can fail.
	step := stepplan.Step{Block: b.Block, Number: b.Number, Params: p.Plan.Params, Fields: b.Fields, Pinned: b.OnError != "" || isObserved(b)}
	step.Copied = func(result string) (string, bool) { return copiedField(b, sides[0].Fields, result) }
	// The operator's condition has extra tests for nulls, which could hide its form from a rule. A query has been optimized already.
	if op, ok := b.Op.(operator.Filter); ok && b.Step.SQL {
		step.Condition = op.Condition()
	}
	return step.Bind(sides[0], sides[1])
}

// copiedField is stepplan.Step.Copied. It knows only the results that are in use.
func copiedField(b *Block, in []plan.Field, result string) (field string, ok bool) {
	column := plan.FieldIndex(b.Fields, result)
	op, ok := b.Op.(*operator.Compute)
	if !ok || !b.Use[column] || op.Copied()[column] < 0 {
		return "", false
	}
	return in[op.From[column]].Name, true
}

func (p *logicalPlan) bindEdge(e *Edge) (in stepplan.Stream) {
	switch {
	case e.Src == nil || e.Port != "":
		in = stepplan.Scan(&logical.Table{Fields: p.Plan.Schemas[e.Schema].Fields, Statistics: logical.RowCount(0)})
	case p.shared[e.Src] != nil:
		in = stepplan.Reuse(p.shared[e.Src], e.Src.Fields)
	default:
		in = p.outputs[e.Src.Number]
	}
	// The manual names the inputs whose counts an optimization may lower.
	p.inputs[e] = &logical.Input{In: in.Rel, Counted: e.Input != 0 || !isRowWise(e.Dst), Tests: boundsTests(e, in)}
	in.Rel = p.inputs[e]
	return in
}
