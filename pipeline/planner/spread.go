package planner

import (
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
)

// Spreading is what the producer of an edge knows of a step in other slices.
type Spreading struct {
	// Input makes rows of the step's input, and Keys are the columns of those that decide which copy gets a row.
	Input *operator.Projection
	Keys  []int
	// Combiner is the step, if the producer may send it partial results.
	Combiner operator.Combiner
}

// spread prepares the first of the edges from a block of the slice to the copies of a step.
func (s *Slice) spread(e *Edge, setup operator.Setup, bind operator.Bind) (err error) {
	if e.Src == nil || e.ToCopy > 0 || e.Spread == "" && !e.Partial {
		return nil
	}
	to := s.Plan.Find(e.To)
	fields := s.Plan.Schemas[to.In[e.Input]].Fields
	sp := &Spreading{Input: operator.Project(s.Plan.Schemas[e.Schema].Fields, fields)}
	if e.Spread == plan.SpreadKey {
		if sp.Keys, err = operator.Columns(fields, s.Plan.SpreadBy(to, e.Input)...); err != nil {
			return &BlockError{to, err}
		}
	}
	use := make([]bool, len(fields))
	if e.Partial {
		setup.Block = to
		op, err := bind(&setup)
		if err != nil {
			return &BlockError{to, err}
		}
		sp.Combiner, _ = op.(operator.Combiner)
		for i, from := range sp.Input.From {
			use[i] = from >= 0
		}
	}
	if sp.Input.Reads(operator.With(use, sp.Keys...)); e.Spread != "" || sp.Combiner != nil {
		e.Spreading = sp
	}
	return nil
}
