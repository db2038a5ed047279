// Package top implements the top step.
package top

import (
	"context"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/operator/changelog"
	"github.com/runink/runink/pipeline/vector"
)

// Def defines the top step.
var Def = operator.Def{
	Name: "top", Usage: `top(n=3, by=["-amount"], key=[shop])`, SharedKeys: []string{"key"}, Check: check, Bind: bind,
	Doc: "The first `n` rows of each key in `by=` order. The output is sorted by the key and then by `by=`. Without `key=`, the first `n` rows " +
		"overall. Ties go to the earlier row. With [`@window`](../pipelines/streams.md#windows), the first `n` rows of each key and window",
	Properties: properties,
}

func properties(*plan.Step) operator.Properties {
	return operator.Properties{Merge: operator.MergeRerun, SetsOrder: true, Incremental: true}
}

func check(c *operator.Call) {
	c.PassThrough()
	c.Args("n", "by", "key")
	n, by := c.Head.Arg("n"), c.Head.Arg("by")
	if n == nil || by == nil || len(by.Value.Elems()) == 0 {
		c.ReportMissing("n= and by=", `@step("top", n=3, by=["-amount"], key=[shop])`)
		return
	}
	c.Step.N, c.Step.Blocking = c.Rows(n), true
	if c.In != nil {
		c.Keys()
		c.Order(by)
	}
	if w := c.Window; w == nil || c.In == nil || w.Window != plan.Tumbling && w.Window != plan.Sliding {
		return
	}
	c.Step.Timed = c.Window
	if plan.FieldIndex(c.In, plan.WindowEnd) < 0 {
		c.Window.AddsWindowColumns = true
		c.SetOutput(c.Windowed(c.CopyInput()))
	}
}

type top struct {
	operator.Ordering
	groupKeys int // number of leading sort keys that come from key=
	n         int64
}

func bind(s *operator.Setup) (operator.Operator, error) {
	st := s.Block.Step
	keys, err := operator.GroupOrder(s.In(0), st)
	if err == nil && s.Block.IsIncremental() {
		return changelog.NewRanked(s, changelog.Ranking{Order: keys, Keys: len(st.Key), Limit: st.N})
	}
	if err == nil && st.Timed != nil {
		return newWindowedTop(s, keys)
	}
	t := &top{Fields: s.In(0), Keys: keys, groupKeys: len(st.Key), n: st.N}
	if t.groupKeys == 0 {
		t.MaxRows = st.N
	}
	return t, err
}

// Worker implements operator.Operator.
func (t *top) Worker(number, input int) operator.Push {
	push := t.Ordering.Worker(number, input)
	if t.groupKeys == 0 { // The sorter has a limit.
		return push
	}
	return t.SkipLowRanks(push, t.groupKeys, t.n)
}

// Ranges implements operator.Splitter. All rows of a key go to the same task.
func (t *top) Ranges() []vector.SortKey { return t.Keys[:t.groupKeys] }

// Drain implements operator.Holder.
func (t *top) Drain(ctx context.Context, last bool) (operator.Results, error) {
	if t.groupKeys == 0 {
		return t.Ordering.Drain(ctx, last)
	}
	if !t.BeginDrain() {
		return nil, nil
	}
	return operator.Groups(ctx, t.Sorter, t.Account, operator.GroupStep{
		Keys: t.Keys[:t.groupKeys], Limit: operator.GroupLimit{Rows: t.n}, Columns: len(t.Fields),
		Compute: func(rows *vector.Batch, _ []int32, out operator.Output) error {
			return out.Emit(&vector.Batch{Cols: rows.Cols[:len(t.Fields)], Len: rows.Len})
		},
	})
}
