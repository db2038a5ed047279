package engine

import (
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/operator/all"
	"github.com/runink/runink/pipeline/planner"
)

// Notes returns what the planner will do to each block of a plan. It needs no Go step and no model. Sizes are those
// of the files that the default parameters name in dir.
func Notes(p *plan.Plan, dir string, formats []*format.Def) (map[string][]string, error) {
	files := planFiles{program: Program{Formats: formats}, inputs: map[string]Source{}}
	if text, err := Resolve(p, nil); err == nil { // otherwise only a run has the names
		for _, b := range p.Blocks {
			if path, _, err := blockPath(&b, dir, text, nil); err == nil && b.Kind == plan.KindSource && b.Outside == nil {
				files.inputs[b.Name] = &FileSource{Path: path, Dir: dir}
			}
		}
	}
	notes := map[string][]string{}
	for _, slice := range p.Slices {
		if slice.Publish || slice.List || slice.Copy > 0 {
			continue
		}
		s, err := planner.Prepare(setupOf(p, nil), slice.Name, bindPlanned, files)
		if err != nil {
			return nil, err
		}
		for _, b := range s.Blocks {
			notes[b.Name] = append(notes[b.Name], b.Notes...)
		}
	}
	return notes, nil
}

// Reads returns which columns a slice reads of the edges into it, by their ids. It needs no Go step and no model.
func Reads(p *plan.Plan, slice string) (map[int][]bool, error) {
	s, err := planner.Prepare(setupOf(p, nil), slice, bindPlanned, planFiles{})
	if err != nil {
		return nil, err
	}
	reads := map[int][]bool{}
	for _, e := range s.Edges {
		if e.Src == nil {
			reads[e.ID] = e.Use
		}
	}
	return reads, nil
}

func bindPlanned(s *operator.Setup) (operator.Operator, error) {
	if s.Block.Step.Func != "" || s.Block.Asks() {
		return readsAll{s}, nil
	}
	return all.Bind(s)
}

// readsAll stands for a step that is only planned.
type readsAll struct{ *operator.Setup }

func (r readsAll) Use([]bool) (in [][]bool) {
	for i := range r.Block.In {
		in = append(in, operator.Every(r.In(i)))
	}
	return in
}

func (readsAll) Worker(int, int) operator.Push { return nil }
