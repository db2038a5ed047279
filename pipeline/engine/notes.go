package engine

import (
	"cmp"
	"context"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/operator/all"
	"github.com/runink/runink/pipeline/planner"
)

// Notes returns the planner's notes on how it will optimize each block of a plan. It does not need Go steps or
// models. To get the sizes of the input files, it expands the sources' paths with the default parameters and looks
// for the files in dir.
func Notes(p *plan.Plan, dir string, formats []*format.Def) (map[string][]string, error) {
	sources := plannedFiles(p, dir, formats)
	notes := map[string][]string{}
	for _, slice := range p.Slices {
		if slice.Publish || slice.List || slice.Copy > 0 {
			continue
		}
		sources.whole = true
		s, err := planner.Prepare(setupOf(p, nil), slice.Name, bindPlanned, sources)
		if err != nil {
			return nil, err
		}
		for _, b := range s.Blocks {
			notes[b.Name] = append(notes[b.Name], b.Notes...)
		}
	}
	return notes, nil
}

func plannedFiles(p *plan.Plan, dir string, formats []*format.Def) planFiles {
	sources := planFiles{program: Program{Formats: formats}, inputs: map[string]files.Source{}}
	if params, err := Resolve(p, nil); err == nil { // otherwise the file names are known only at run time
		for _, b := range p.Blocks {
			if path, _, err := files.BlockPath(&b, dir, params, nil); err == nil && b.Kind == plan.KindSource && b.Connector == nil {
				sources.inputs[b.Name] = &files.FileSource{Path: path, Dir: dir}
			}
		}
	}
	return sources
}

// PlannedStage describes a stage for a user.
type PlannedStage struct {
	// Input says where the stage's rows come from, and Division how they are divided among tasks.
	Input, Division string
	// Steps lists the steps that the rows pass. Ends lists the blocks that keep them.
	Steps, Ends []string
}

// PlannedStages returns the stages of a batch plan in the order in which they run, or else the reason why the plan
// cannot be divided into tasks. The arguments are those of Notes.
func PlannedStages(p *plan.Plan, dir string, formats []*format.Def) (stages []PlannedStage, unsplittable string, err error) {
	return plannedStages(p, plannedFiles(p, dir, formats))
}

// WhyUnsplittable returns the reason why a batch plan cannot be divided into tasks, or "".
func WhyUnsplittable(p *plan.Plan, formats []*format.Def) (string, error) {
	_, reason, err := plannedStages(p, planFiles{program: Program{Formats: formats}})
	return reason, err
}

func plannedStages(p *plan.Plan, sources planFiles) (stages []PlannedStage, unsplittable string, err error) {
	all, unsplittable := p.TaskSlices()
	divided := false
	for _, sl := range all {
		s, err := planner.Prepare(setupOf(p, nil), sl.Name, bindPlanned, sources)
		if err != nil {
			return nil, "", err
		}
		g, err := newGraph(s)
		if err != nil {
			return nil, "", err
		}
		// The tasks of an earlier slice would change the batches that this one receives.
		if reason := g.whyInterleaved(); reason != "" && slices.ContainsFunc(g.edges, func(e *edge) bool { return e.from == nil }) {
			return nil, reason, nil
		}
		if reason := g.whyUnsplittable(); reason != "" {
			stages, unsplittable = append(stages, g.plannedWhole(reason)), cmp.Or(unsplittable, reason)
		} else {
			stages, divided = append(stages, g.plannedStages()...), true
		}
	}
	if !divided {
		return nil, unsplittable, nil
	}
	return stages, "", nil
}

// plannedWhole describes a slice that runs as one task.
func (g *graph) plannedWhole(reason string) PlannedStage {
	planned := PlannedStage{Input: "all inputs of slice " + g.Name, Division: "one task, because " + reason}
	for _, b := range g.blocks {
		if b.Kind == plan.KindStep {
			planned.Steps = append(planned.Steps, b.Name)
		} else if b.Kind == plan.KindSink {
			planned.Ends = append(planned.Ends, b.Name)
		}
	}
	for _, e := range g.edges {
		if e.to == nil {
			planned.Ends = append(planned.Ends, e.To)
		}
	}
	return planned
}

func (g *graph) plannedStages() (stages []PlannedStage) {
	for i, info := range g.describeStages(nil) {
		var planned PlannedStage
		switch t := &g.stages[i]; {
		case t.source != nil:
			planned.Input, planned.Division = "source "+info.Name, "files and byte ranges"
		case info.Sender != "":
			planned.Input, planned.Division = "rows of "+info.Sender, "as stored"
		case t.in != nil:
			planned.Input, planned.Division = "stored rows of "+t.in.From, "as stored"
		case info.Scanned:
			planned.Input, planned.Division = "results of "+info.Name, "by range, with one scan of the arguments"
		case info.AnyOrder:
			planned.Input, planned.Division = "results of "+info.Name, "by key"
		case info.Merged && !info.Ranged:
			planned.Input, planned.Division = "results of "+info.Name, "by value, then one task"
		case info.Merged:
			planned.Input, planned.Division = "results of "+info.Name, "by key, then by first row"
		case info.Ranged:
			planned.Input, planned.Division = "results of "+info.Name, "by range"
		default:
			planned.Input, planned.Division = "results of "+info.Name, "one task"
		}
		segment := g.segmentOf(&g.stages[i])
		for _, b := range segment.steps {
			planned.Steps = append(planned.Steps, b.Name)
		}
		for _, e := range segment.stored {
			planned.Ends = append(planned.Ends, [...]string{"", "right side of "}[e.Input]+e.To)
		}
		for _, b := range slices.Concat(segment.splits, segment.outputs) {
			if b.Kind != plan.KindDLQ {
				planned.Ends = append(planned.Ends, b.Name)
			}
		}
		stages = append(stages, planned)
	}
	return stages
}

// InputColumns returns the columns that a slice reads from each incoming edge, by edge ID. It does not need Go steps or
// models.
func InputColumns(p *plan.Plan, slice string) (map[int][]bool, error) {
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
	if s.Block.Step.Kind == plan.StepBytes {
		return &placeholderBytes{operator.Ordering{Fields: s.In(0)}}, nil
	}
	if s.Block.RunsUserCode() || s.Block.UsesLLM() {
		return placeholderStep{s}, nil
	}
	return all.Bind(s)
}

// placeholderStep stands in for a step that is planned but never run. It claims to read every column.
type placeholderStep struct{ *operator.Setup }

func (r placeholderStep) Use([]bool) (in [][]bool) {
	for i := range r.Block.In {
		in = append(in, operator.AllColumns(r.In(i)))
	}
	return in
}

func (placeholderStep) Worker(int, int) operator.Push { return nil }

// placeholderBytes is the placeholderStep for a byte stream step, which holds its rows in order.
type placeholderBytes struct{ operator.Ordering }

func (p *placeholderBytes) Use([]bool) [][]bool { return [][]bool{operator.AllColumns(p.Fields)} }

func (*placeholderBytes) Drain(context.Context, bool) (operator.Results, error) { return nil, nil }
