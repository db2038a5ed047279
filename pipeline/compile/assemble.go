package compile

import (
	"github.com/runink/runink/internal/plan"
)

// plan assembles what the passes found. It is called only when nothing is wrong.
func (s *scenario) plan() *plan.Plan {
	s.place()
	s.oneRegion()
	s.lineage()
	p := &plan.Plan{
		Feature: s.file.Feature.Title(), Scenario: s.ast.Title(),
		Herd: s.herd, Owner: s.owner, Module: s.module, Source: s.file.Name, Schedule: s.schedule, Stream: s.stream,
		Params: s.params.list, Schemas: map[string]plan.Schema{}, Columns: s.columns,
		Edges: s.edges, Slices: s.slices, Regions: s.regions,
	}
	for i := range p.Edges {
		p.Edges[i].ID = i
	}
	for _, b := range s.ordered() {
		for _, sc := range []*schema{b.in, b.rightIn, b.out, b.answer, b.annotated, b.row} {
			if sc != nil {
				p.Schemas[sc.Name] = sc.Schema
			}
		}
		switch b.Kind {
		case plan.KindStep:
			b.In = []string{b.in.Name}
			if b.rightIn != nil {
				b.In = append(b.In, b.rightIn.Name)
			}
		case plan.KindSink:
			b.In = []string{b.in.Name}
		}
		if b.out != nil {
			b.Out = b.out.Name
		}
		p.Native = p.Native || b.Step != nil && b.Step.Func != ""
		p.Blocks = append(p.Blocks, b.Block)
	}
	s.annotationOutput(p)
	doubtful := p.Doubtful()
	s.warnOfDoubtful(doubtful)
	s.markAnnotated(p, doubtful)
	if s.sqlMatters {
		p.Nulls = plan.NullsSQL
	}
	s.together(p)
	s.checkKeyOrder(p)
	p.Stamp(s.minimumVersion())
	return p
}

// minimumVersion is the oldest plan version that has every step, argument and function that the passes have met.
func (s *scenario) minimumVersion() int {
	switch {
	case s.needsV4:
		return 4
	case s.third:
		return 3
	}
	return 1
}
