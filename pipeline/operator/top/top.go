// Package top is the step top.
package top

import (
	"context"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// Def is the step.
var Def = operator.Def{
	Name: "top", Usage: `top(n=3, by=["-amount"], key=[shop])`, Shared: []string{"key"}, Check: check, Bind: bind,
	Doc: "The first `n` rows of each key in that order, sorted by the key and then by `by=`. Without `key=`, those of all rows. Of equal rows the earlier ones count",
}

func check(c *operator.Call) {
	c.Passes()
	c.Args("n", "by", "key")
	n, by := c.Head.Arg("n"), c.Head.Arg("by")
	if n == nil || by == nil || len(by.Value.Elems()) == 0 {
		c.Need("n= and by=", `@step("top", n=3, by=["-amount"], key=[shop])`)
		return
	}
	if c.Step.N, c.Step.Blocking = c.Rows(n), true; c.In != nil {
		c.Keys()
		c.Order(by)
	}
	c.Third()
}

type top struct {
	operator.Ordering
	groups int // of the keys
	n      int64
}

func bind(s *operator.Setup) (operator.Operator, error) {
	st := s.Block.Step
	keys, err := operator.GroupOrder(s.In(0), st)
	t := &top{Ordering: operator.Ordering{Fields: s.In(0), Keys: keys}, groups: len(st.Key), n: st.N}
	if t.groups == 0 {
		t.Most = st.N
	}
	return t, err
}

// Drain implements operator.Holder.
func (t *top) Drain(ctx context.Context, last bool) (operator.Results, error) {
	if t.groups == 0 {
		return t.Ordering.Drain(ctx, last)
	}
	if !t.Begin() {
		return nil, nil
	}
	return operator.Groups(ctx, t.Sorter, t.Account, t.Keys[:t.groups], t.n, func(rows *vector.Batch, _ []int32, out operator.Output) error {
		return out.Emit(&vector.Batch{Cols: rows.Cols[:len(t.Fields)], Len: rows.Len})
	})
}
