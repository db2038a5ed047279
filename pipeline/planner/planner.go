// Package planner prepares the blocks of a slice for the engine: it binds their steps, and then saves work in small passes.
//
// It runs where the slice runs, so old bundles gain from it, too. It knows steps only by the interfaces of package operator.
package planner

import (
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/contract"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/operator"
)

// Slice is a prepared slice of a plan.
type Slice struct {
	Plan *plan.Plan
	*plan.Slice
	Blocks []*Block // in topological order
	Edges  []*Edge
}

// Block is a block of the slice.
type Block struct {
	*plan.Block
	Number int // in Slice.Blocks
	// Fields are those of the output; of a sink, those that it writes.
	Fields []plan.Field
	// Use says which of them are read or judged.
	Use []bool
	Op  operator.Operator // of a step
	// Rules are those of the block's contract, and Holds has the condition of each quality rule that has one.
	Rules []contract.Rule
	Holds []*expr.Node
	// Limited says that the step makes only the rows that its reader passes on.
	Limited bool
	// Pushed is the condition of the filter that reads a source.
	Pushed *expr.Node
	// Swapped says that a join is to see its first input first.
	Swapped bool

	Inputs, Outputs []*Edge // Outputs are of all ports
	// Notes say what the passes have done.
	Notes []string
}

// Edge is an edge with at least one end in the slice.
type Edge struct {
	*plan.Edge
	Number   int    // in Slice.Edges
	Src, Dst *Block // nil: in another slice
	// Condition is that of the reader, about the rows that Src emits.
	Condition *expr.Node
	// Send makes rows of the edge's schema, and Read those that Dst takes. They are nil for rejected rows and for an end in
	// another slice; Read is also nil where Dst takes no columns.
	Send, Read *operator.Projection
	// Use says which columns of the edge's schema travel.
	Use []bool
	// Original says that a later block may reject the rows, and then needs the content of their records.
	Original bool
	// Spreading is set on the first edge to the copies of a step, and on one that may carry partial results.
	Spreading *Spreading
}

// BlockError is an error of one block.
type BlockError struct {
	Block *plan.Block
	Err   error
}

// Error is that of the cause.
func (e *BlockError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *BlockError) Unwrap() error { return e.Err }

// Files is what is known of the files of sources.
type Files interface {
	// Skips reports whether the format has bounds for groups of rows.
	Skips(source *plan.Block) bool
	// Bytes returns the size of all files, or -1.
	Bytes(source *plan.Block) int64
}

// Prepare binds the steps of a slice and runs the passes. run has all of a Setup but what is about one block.
func Prepare(run operator.Setup, slice string, bind operator.Bind, files Files) (*Slice, error) {
	s, err := cut(run.Plan, slice)
	if err != nil {
		return nil, err
	}
	may := rejecting(run.Plan)
	for _, e := range s.Edges {
		e.Original = may[e.To] && (e.Input == 0 || run.Plan.Find(e.To).Step.Timed != nil)
	}
	for _, b := range s.Blocks {
		setup := run
		setup.Block, setup.Original = b.Block, may[b.Name]
		if err := s.bind(b, &setup, bind); err != nil {
			return nil, &BlockError{b.Block, err}
		}
	}
	for _, e := range s.Edges {
		s.project(e)
		if err := s.spread(e, run, bind); err != nil {
			return nil, err
		}
	}
	fuseLimits(s)
	prune(s)
	pushFilters(s, files)
	chooseSides(s, files)
	return s, nil
}

// cut finds the blocks and edges of a slice.
func cut(p *plan.Plan, name string) (*Slice, error) {
	s, own := &Slice{Plan: p}, map[string]*Block{}
	for i := range p.Slices {
		if p.Slices[i].Name == name {
			s.Slice = &p.Slices[i]
		}
	}
	if s.Slice == nil {
		return nil, errs.E(errs.NotFound, "prepare slice", "the plan has no slice %q", name)
	}
	for _, name := range s.Slice.Blocks {
		own[name] = &Block{}
	}
	for i := range p.Blocks {
		if b := own[p.Blocks[i].Name]; b != nil {
			b.Block, b.Number = &p.Blocks[i], len(s.Blocks)
			s.Blocks = append(s.Blocks, b)
		}
	}
	for i := range p.Edges {
		e := &Edge{Edge: &p.Edges[i], Number: len(s.Edges), Src: own[p.Edges[i].From], Dst: own[p.Edges[i].To]}
		if e.Src == nil && (e.Dst == nil || !e.Remote || e.ToCopy != s.Copy) || e.Src != nil && e.Remote && e.Copy != s.Copy {
			continue // of other slices
		}
		if e.Src != nil {
			if e.Src.Outputs = append(e.Src.Outputs, e); e.Remote {
				e.Dst = nil
			}
		}
		if e.Dst != nil {
			e.Dst.Inputs = append(e.Dst.Inputs, e)
		}
		s.Edges = append(s.Edges, e)
	}
	return s, nil
}

func (s *Slice) bind(b *Block, setup *operator.Setup, bind operator.Bind) (err error) {
	b.Fields = s.Plan.Schemas[b.Out].Fields
	switch b.Kind {
	case plan.KindSink:
		b.Fields = s.Plan.Schemas[SinkSchema(s.Plan, b.Block)].Fields
	case plan.KindStep:
		if b.Op, err = bind(setup); err != nil {
			return err
		}
	}
	if b.Contract != "" && b.Kind != plan.KindSink {
		if b.Rules, err = contract.Rules(s.Plan.Schemas[b.Contract].Fields); err != nil {
			return err
		}
	}
	b.Holds = make([]*expr.Node, len(b.Quality))
	for i, q := range b.Quality {
		if q.Holds == "" || q.Metric == plan.MetricFreshness {
			continue
		}
		if b.Holds[i], err = setup.Condition("rule "+q.Name, q.Holds, b.Fields); err != nil {
			return err
		}
	}
	for _, e := range b.Outputs {
		if e.When == "" || e.Schema == "" {
			continue
		}
		if e.Condition, err = setup.Condition("when of "+e.To, e.When, s.emitted(e)); err != nil {
			return err
		}
	}
	return nil
}

// emitted returns the fields of the rows that a block hands to an edge.
func (s *Slice) emitted(e *Edge) []plan.Field {
	if e.Port == "rejected" {
		return s.Plan.Schemas[e.Schema].Fields
	}
	if e.Port != "" && len(e.Src.In) > 0 {
		return s.Plan.Schemas[e.Src.In[0]].Fields
	}
	return e.Src.Fields
}

func (s *Slice) project(e *Edge) {
	if e.Schema == "" {
		return
	}
	fields := s.Plan.Schemas[e.Schema].Fields
	if e.Src != nil {
		e.Send = operator.Project(s.emitted(e), fields)
	}
	switch {
	case e.Dst == nil:
	case e.Dst.Kind == plan.KindSink:
		e.Read = operator.Project(fields, e.Dst.Fields)
	case e.Dst.Kind == plan.KindStep:
		e.Read = operator.Project(fields, s.Plan.Schemas[e.Dst.In[e.Input]].Fields)
	}
}

// SinkSchema returns the schema that a sink writes: its declared input, else what its first edge carries.
func SinkSchema(p *plan.Plan, sink *plan.Block) string {
	if len(sink.In) > 0 && sink.In[0] != "" {
		return sink.In[0]
	}
	for _, e := range p.Edges {
		if e.To == sink.Name && e.Schema != "" {
			return e.Schema
		}
	}
	return ""
}
