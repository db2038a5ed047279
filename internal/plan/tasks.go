package plan

import (
	"fmt"
	"slices"
)

// Limits on a plan that runs as tasks although it has several slices. Each slice needs its own worker on each node,
// and the counts of all blocks must fit in one report.
const (
	maxTaskSlices = 32
	maxTaskBlocks = 512
)

// TaskSlices returns the slices that are not auxiliary, in an order in which each follows the slices that send it
// rows. If the plan cannot run as tasks, it returns the reason instead.
func (p *Plan) TaskSlices() (ordered []*Slice, whyNot string) {
	var all []*Slice
	for i := range p.Slices {
		if !p.Slices[i].IsAuxiliary() {
			all = append(all, &p.Slices[i])
		}
	}
	switch {
	case p.Stream != nil:
		return nil, "it is a streaming pipeline"
	case len(all) == 1:
		return all, ""
	case slices.ContainsFunc(all, func(s *Slice) bool { return s.Copies > 1 }) || slices.ContainsFunc(p.Edges, func(e Edge) bool { return e.Spread != "" || e.Partial }):
		return nil, "@parallel sets its number of slices"
	case slices.ContainsFunc(all, func(s *Slice) bool { return s.Region != all[0].Region }):
		return nil, "it consists of unconnected parts"
	case p.Version < 5 && slices.ContainsFunc(all, func(s *Slice) bool { return s.Affinity.SpreadNode || len(s.Affinity.ColocateWith) > 0 }):
		// The engine in such a bundle would refuse to coordinate it.
		return nil, "@affinity places its slices relative to each other"
	case len(all) > maxTaskSlices || len(p.Blocks) > maxTaskBlocks:
		return nil, fmt.Sprintf("it has more than %d slices, or several slices and more than %d blocks", maxTaskSlices, maxTaskBlocks)
	case slices.ContainsFunc(p.Edges, func(e Edge) bool { return e.Remote && e.CarriesDeadLetters() }):
		return nil, "its dead letters are written by a separate slice"
	case !p.SamplesByFile && slices.ContainsFunc(p.Blocks, isSample):
		return nil, "a sample selects rows by their position" // in their batch, if a step has generated them
	}
	for len(all) > 0 {
		next := slices.IndexFunc(all, func(s *Slice) bool {
			return !slices.ContainsFunc(all, func(other *Slice) bool { return p.sends(other, s) })
		})
		if next < 0 {
			return nil, "its slices form a cycle"
		}
		ordered, all = append(ordered, all[next]), slices.Delete(all, next, next+1)
	}
	return ordered, ""
}

// sends reports whether an edge leads from one slice to another.
func (p *Plan) sends(from, to *Slice) bool {
	return slices.ContainsFunc(p.Edges, func(e Edge) bool {
		return e.Remote && slices.Contains(from.Blocks, e.From) && slices.Contains(to.Blocks, e.To)
	})
}

func isSample(b Block) bool { return b.Step != nil && b.Step.Kind == StepSample }

// SamplesOnlyRecords reports whether the plan has samples, and each of their rows is a different record of a source. The
// position of any other row depends on its batch.
func (p *Plan) SamplesOnlyRecords() bool {
	return slices.ContainsFunc(p.Blocks, isSample) && !slices.ContainsFunc(p.Blocks, func(b Block) bool { return isSample(b) && !p.receivesRecords(b.Name) })
}

func (p *Plan) receivesRecords(block string) bool {
	for _, e := range p.Edges {
		if e.To != block {
			continue
		}
		from := p.Find(e.From)
		if e.CarriesDeadLetters() || from.Kind != KindSource && !(from.Step != nil && keepsRecords(from.Step) && p.receivesRecords(from.Name)) {
			return false
		}
	}
	return true
}

func keepsRecords(st *Step) bool {
	return slices.Contains([]StepKind{StepFilter, StepDerive, StepSelect, StepRename, StepCast}, st.Kind) || st.Kind == StepSample && st.N == 0
}
