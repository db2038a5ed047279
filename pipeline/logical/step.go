package logical

import (
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
)

// Step marks the output of a pipeline's step. Users see its row order, its counts and its dead letters, and checkpoints hold its
// state. Rules therefore never move or merge steps, and only find out which rows each step needs.
type Step struct {
	In Relation
	// RejectsRows is true if a row that the step rejects is kept or fails the run, and Measured if a rule or an annotation reads
	// its rows. Such a step must compute even the rows that no later step needs.
	RejectsRows, Measured bool
}

// Input marks a stream that enters a step.
type Input struct {
	In Relation
	// Counted is true if the step must receive even the rows that it does not need, so that its counts stay the same.
	Counted bool
	// Tests holds the step's conditions of the form OpBounds.
	Tests []*Expr
}

func (*Step) isRelation()  {}
func (*Input) isRelation() {}

// BoundsTest returns the OpBounds for a field of a step's input. Without a column, it stands for the step as a whole.
func BoundsTest(step int, field string, column ...*Column) *Expr {
	s := &Expr{Op: OpBounds, Type: types.Boolean, Spelling: field, At: step}
	s.SetArgs(Refs(step, column...))
	return s
}

// StepNode returns the engine's node for an expression of a step, over the fields that nameOf gives.
func StepNode(s *Expr, nameOf func(*Column) string) *expr.Node {
	var n expr.Node
	switch {
	case s.Node != nil:
		n = *s.Node
	case s.Op == OpAnd: // A rule has built it.
		n = expr.Node{Op: expr.OpAnd, Kind: expr.Bool}
	case s.Op == OpOr:
		n = expr.Node{Op: expr.OpOr, Kind: expr.Bool}
	default:
		panic("logical: not an expression of a step")
	}
	if s.Op == OpColumn {
		n.Name = nameOf(s.Column)
	}
	n.Args = slicesx.Map(s.Args, func(arg *Expr) *expr.Node { return StepNode(arg, nameOf) })
	return &n
}
