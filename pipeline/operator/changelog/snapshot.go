package changelog

import (
	"context"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// Snapshot defines the step that turns a bounded stream, its second input, into a changelog. Every run reads that
// stream again, and the step emits what has changed since the previous run.
//
// The first input is the unbounded stream that the rows will be combined with. The step waits until that stream has
// started, so that no result is published without it.
var Snapshot = operator.Def{Name: "snapshot", Bind: bindSnapshot}

type snapshot struct {
	*Step
	set        *Rows
	hasStarted bool
	isSealed   bool
}

func bindSnapshot(setup *operator.Setup) (_ operator.Operator, err error) {
	if len(setup.Block.In) != 2 {
		return nil, errs.E(errs.Invalid, "read snapshot", "expected 2 inputs, got %d", len(setup.Block.In))
	}
	s := &snapshot{}
	if s.Step, err = NewStep(setup, s.flush); err != nil {
		return nil, err
	}
	s.set = s.NewRows(Layout{Fields: setup.In(1)})
	s.set.keepsPending = true
	s.NeedsFlush = func() bool { return s.set.keepsPending && (s.Ready || s.hasStarted) }
	return s, nil
}

// Use implements operator.Operator.
func (s *snapshot) Use([]bool) [][]bool {
	return [][]bool{make([]bool, len(s.In(0))), operator.AllColumns(s.In(1))}
}

// Worker implements operator.Operator.
func (s *snapshot) Worker(_, input int) operator.Push {
	return s.InOrder(func(in *vector.Batch, out operator.Output) error {
		if s.hasStarted = s.hasStarted || input == 0; s.isSealed {
			return nil
		}
		return s.set.Push(in, out)
	})
}

// Seal implements operator.Holder. The rows come again if another step has refresh=, and are then ignored.
func (s *snapshot) Seal(context.Context) error {
	s.isSealed = true
	return nil
}

// Drain implements operator.Holder. The end of the bounded input is not the end of the step.
func (s *snapshot) Drain(context.Context, bool) (operator.Results, error) { return nil, nil }

func (s *snapshot) flush(out operator.Output) error {
	if !s.NeedsFlush() {
		return nil
	}
	s.set.keepsPending = false
	for e := range s.Tree.Scan([]byte{s.set.tag}) {
		s.set.AddEncoded(e.Key, e.Group, -Count(e.Value))
	}
	emitter := s.set.NewEmitter(Pass, out)
	for change := range s.set.Pending.Scan(nil) {
		before, after, err := s.set.Commit(change)
		if err == nil {
			err = emitter.Add(change.Key, after-before)
		}
		if err != nil {
			return err
		}
	}
	return emitter.Flush()
}
