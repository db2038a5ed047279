package changelog

import (
	"bytes"
	"errors"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
)

// Changes defines the step that turns a changelog into the rows of a sink, with the operation in an additional last
// column. A checkpoint's deletes come first. With a key, a retraction and an insertion of the same key are one update.
var Changes = operator.Def{Name: string(plan.StepChanges), Bind: bindChanges, Properties: func(*plan.Step) operator.Properties {
	return operator.Properties{Auxiliary: true}
}}

type changes struct {
	*Step
	set *Rows // never committed
	// keys holds the keys that the sink has. If two rows had the same key, the sink would silently keep one of them.
	keys *Rows
}

func bindChanges(setup *operator.Setup) (operator.Operator, error) {
	key, err := operator.Columns(setup.In(0), setup.Block.Step.Key...)
	if err != nil {
		return nil, err
	}
	c := &changes{}
	if c.Step, err = NewStep(setup, c.flush); err != nil {
		return nil, err
	}
	if c.set = c.NewRows(Layout{Fields: setup.In(0), Key: key}); len(key) > 0 {
		c.keys = c.NewRows(Layout{Fields: setup.In(0), Key: key, KeyOnly: true})
	}
	return c, nil
}

// Worker implements operator.Operator.
func (c *changes) Worker(int, int) operator.Push { return c.InOrder(c.set.Push) }

func (c *changes) emitter(op string, out operator.Output) *Emitter {
	var word, column vector.Vector
	word.Reset(vector.Text, 1)
	word.SetString(0, op)
	return c.set.NewEmitter(func(b *vector.Batch, out operator.Output) error {
		column.Repeat(&word, b.Len)
		b.Cols = append(b.Cols, &column)
		return out.Emit(b)
	}, out)
}

func (c *changes) flush(out operator.Output) error {
	if c.keys != nil {
		return c.flushByKey(out)
	}
	for i, op := range []string{opDelete, opInsert} {
		emitter := c.emitter(op, out)
		for change := range c.set.Pending.Scan(nil) {
			if err := emitter.Add(change.Key, max(Count(change.Value)*int64(2*i-1), 0)); err != nil {
				return err
			}
		}
		if err := emitter.Flush(); err != nil {
			return err
		}
	}
	return nil
}

// keyChange is the net change of one key.
type keyChange struct {
	state.Entry    // the new row, or the old row of a deleted key
	added, removed int64
}

func (c *changes) keyChanges(yield func(keyChange) bool) {
	var (
		key []byte
		k   keyChange
	)
	for change := range c.set.Pending.Scan(nil) {
		if key == nil || !bytes.HasPrefix(change.Key, key) {
			if key != nil && !yield(k) {
				return
			}
			key, k = Prefix(change.Key, len(c.set.Key)), keyChange{Entry: change}
		}
		if n := Count(change.Value); n > 0 {
			k.Entry, k.added = change, k.added+n
		} else {
			k.removed -= n
		}
	}
	if key != nil {
		yield(k)
	}
}

func (c *changes) flushByKey(out operator.Output) error {
	deletes, inserts, updates := c.emitter(opDelete, out), c.emitter(opInsert, out), c.emitter(opUpdate, out)
	for k := range c.keyChanges {
		if err := c.commit(k); err != nil {
			return err
		}
		if err := deletes.Add(k.Key, 1-k.added); err != nil {
			return err
		}
	}
	if err := deletes.Flush(); err != nil {
		return err
	}
	for k := range c.keyChanges {
		to := inserts
		if k.removed > 0 {
			to = updates
		}
		if err := to.Add(k.Key, k.added); err != nil {
			return err
		}
	}
	return errors.Join(updates.Flush(), inserts.Flush())
}

func (c *changes) commit(k keyChange) error {
	before := Count(c.Tree.Find(c.keys.KeyOf(k.Key)))
	kept, err := c.CheckCount(before - k.removed)
	switch after := kept + k.added; {
	case err != nil:
	case after > 1:
		return errs.E(errs.Invalid, "", "the result has several rows with the same %s, so the sink would lose all but one", strings.Join(c.Block.Step.Key, ", ")).
			WithHint("add columns to the sink's key=, or keep one row for each key with top(n=1); then run with --reread")
	case after != before:
		c.keys.setCount(c.Tree, k.Group, after, nil)
	}
	return err
}
