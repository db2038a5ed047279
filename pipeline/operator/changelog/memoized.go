package changelog

import (
	"slices"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
)

// memoized runs a step that may not be deterministic, such as a Go function or a model. The step sees each distinct
// row once. Its results are stored, so that retracting the row retracts exactly those.
type memoized struct {
	*Step
	inner   operator.Operator
	push    operator.Push
	inputs  *Rows
	results *Rows // the columns of an input row, followed by those of one result

	newRows []state.Entry // the changes whose rows are in inputs.Batch
	key     []byte
}

// Memoize returns the incremental form of a step that processes one row at a time.
func Memoize(setup *operator.Setup, inner operator.Operator) (_ operator.Operator, err error) {
	m := &memoized{inner: inner}
	if m.Step, err = NewStep(setup, m.flush); err != nil {
		return nil, err
	}
	m.inputs, m.results = m.NewRows(Layout{Fields: setup.In(0)}), m.NewRows(Layout{Fields: slices.Concat(setup.In(0), setup.Out())})
	inner.Use(operator.AllColumns(setup.Out()))
	return m, nil
}

// Connect implements operator.Opener.
func (m *memoized) Connect() error {
	if opener, ok := m.inner.(operator.Opener); ok {
		return opener.Connect()
	}
	return nil
}

// End implements operator.Ender.
func (m *memoized) End() error {
	if ender, ok := m.inner.(operator.Ender); ok {
		return ender.End()
	}
	return nil
}

// Worker implements operator.Operator.
func (m *memoized) Worker(int, int) operator.Push { return m.InOrder(m.inputs.Push) }

// resultsOf returns the prefix of a row's results.
func (m *memoized) resultsOf(row []byte) []byte {
	m.key = append(append(m.key[:0], m.results.tag), row[1:]...)
	return m.key
}

func (m *memoized) flush(out operator.Output) error {
	for change := range m.inputs.Pending.Scan(nil) {
		if Count(change.Value) < 0 || m.Tree.Find(change.Key) != nil {
			continue
		}
		m.inputs.Load(change.Key)
		if m.newRows = append(m.newRows, change); IsFull(&m.inputs.Batch) {
			if err := m.compute(out); err != nil {
				return err
			}
		}
	}
	if err := m.compute(out); err != nil {
		return err
	}
	return m.emitResults(out)
}

// compute runs the step on the new rows, and stores their results.
func (m *memoized) compute(out operator.Output) error {
	if len(m.newRows) == 0 {
		return nil
	}
	if m.push == nil {
		m.push = m.inner.Worker(0, 0)
	}
	err := m.push(m.inputs.Rejectable(out), Intercept(out, func(b *vector.Batch) error {
		for i := range b.Len {
			input := m.newRows[b.Origin(i).Pos]
			m.resultsOf(input.Key)
			for _, v := range b.Cols {
				m.key = state.AppendSorted(m.key, v, i, 0)
			}
			m.results.setCount(m.Tree, input.Group, Count(m.Tree.Find(m.key))+1, nil)
		}
		return nil
	}))
	m.inputs.Unload()
	m.newRows = m.newRows[:0]
	return err
}

func (m *memoized) emitResults(out operator.Output) error {
	emitter := m.results.NewEmitter(func(b *vector.Batch, out operator.Output) error {
		b.Cols = slices.Delete(b.Cols, 0, len(m.inputs.Fields))
		return out.Emit(b)
	}, out)
	for change := range m.inputs.Pending.Scan(nil) {
		before, after, err := m.inputs.Commit(change)
		if err != nil {
			return err
		}
		for result := range m.Tree.Scan(m.resultsOf(change.Key)) {
			if err := emitter.Add(result.Key, (after-before)*Count(result.Value)); err != nil {
				return err
			}
			if after == 0 {
				m.results.AddEncoded(result.Key, result.Group, -Count(result.Value))
			}
		}
	}
	if _, err := m.results.CommitKey(nil); err != nil {
		return err
	}
	return emitter.Flush()
}
