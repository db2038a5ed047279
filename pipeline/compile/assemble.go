package compile

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/compile/placement"
)

// buildPlan assembles the plan from the results of the passes. It is called only if there are no errors.
func (s *scenario) buildPlan() *plan.Plan {
	slices, regions := placement.Place(s.Graph)
	s.computeLineage()
	p := &plan.Plan{
		Version: plan.Version, Name: s.name, Named: s.nameAt != nil, Feature: s.file.Feature.Title(), Scenario: s.ast.Title(),
		Herd: s.herd, Owner: s.owner, Module: s.module, Source: s.file.Name, Schedule: s.schedule, Partitioned: s.partitioned, Stream: s.Stream,
		Params: s.Params.List, Schemas: map[string]plan.Schema{}, Columns: s.columns, Definitions: s.definitions,
		Edges: s.Edges, Slices: slices, Regions: regions,
	}
	for i := range p.Edges {
		p.Edges[i].ID = i
	}
	for _, b := range s.OrderedBlocks() {
		for _, sc := range []*graph.Schema{b.InSchema, b.RightSchema, b.OutSchema, b.AnswerSchema, b.AnnotatedSchema, b.RowSchema} {
			if sc != nil {
				p.Schemas[sc.Name] = sc.Schema
			}
		}
		switch b.Kind {
		case plan.KindStep:
			b.In = []string{b.InSchema.Name}
			if b.RightSchema != nil {
				b.In = append(b.In, b.RightSchema.Name)
			}
		case plan.KindSink:
			s.setSinkTypes(b)
			b.In = []string{b.InSchema.Name}
		}
		if b.OutSchema != nil {
			b.Out = b.OutSchema.Name
		}
		p.Native = p.Native || b.Step != nil && b.Step.Func != ""
		p.Blocks = append(p.Blocks, b.Block)
	}
	s.addAnnotationOutput(p)
	s.findReadRanges(p)
	p.PartitionInputs = s.partitionInputs(p)
	unknownOrigin := p.SuspectedPII()
	s.warnOfUnknownOrigin(unknownOrigin)
	s.markAnnotationPII(p, unknownOrigin)
	if s.usesSQLNulls {
		p.Nulls = plan.NullsSQL
	}
	p.OrdersBranches = p.Stream == nil && s.MergesBranches()
	p.SamplesByFile = p.Stream == nil && p.SamplesOnlyRecords()
	placement.CheckSameSlice(s.Graph, p)
	placement.CheckKeyOrder(s.Graph, p)
	return p
}

// computeLineage computes the column lineage of every step.
func (s *scenario) computeLineage() {
	for _, b := range s.OrderedBlocks() {
		if b.OutSchema == nil || b.Step == nil || b.IsCounter {
			continue
		}
		switch {
		case b.IsGoPredicate():
			for _, f := range b.OutSchema.Fields {
				setLineage(b, f.Name, []string{f.Name})
			}
		case b.Binding != nil:
			s.loader.TraceLineage(b)
		}
		for _, f := range b.OutSchema.Fields {
			refs, known := b.FromFields[f.Name]
			c := plan.ColumnLineage{Block: b.Name, Field: f.Name, Unknown: !known, NotPII: !known && b.Binding != nil && slices.Contains(b.OutSchema.NotPII, f.Name)}
			c.From = columnRefs(refs)
			s.columns = append(s.columns, c)
		}
	}
}
