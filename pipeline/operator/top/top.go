// Package top is the step top.
package top

import (
	"context"
	"math"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// Def is the step.
var Def = operator.Def{
	Name: "top", Usage: `top(n=3, by=["-amount"], key=[shop])`, Shared: []string{"key"}, Check: check, Bind: bind,
	Doc: "The first `n` rows of each key in that order, sorted by the key and then by `by=`. Without `key=`, those of all rows. Of equal rows the earlier ones count. With [`@window`](../pipelines/streams.md#windows), those of each key and window",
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
	if w := c.Window; w == nil || c.In == nil || w.Window != plan.Tumbling && w.Window != plan.Sliding {
		return
	}
	if c.Step.Timed = c.Window; plan.FieldIndex(c.In, plan.WindowEnd) < 0 {
		c.Window.Adds = true
		c.Makes(c.Windowed(c.Keeps()))
	}
}

type top struct {
	operator.Ordering
	groups int // of the keys
	n      int64
}

func bind(s *operator.Setup) (operator.Operator, error) {
	st := s.Block.Step
	keys, err := operator.GroupOrder(s.In(0), st)
	if err == nil && st.Timed != nil {
		return newWindows(s, keys)
	}
	t := &top{Ordering: operator.Ordering{Fields: s.In(0), Keys: keys}, groups: len(st.Key), n: st.N}
	if t.groups == 0 {
		t.Most = st.N
	}
	return t, err
}

// mostSieved is the greatest n for which rows are sieved.
const mostSieved = 64

// Worker implements operator.Operator. It leaves out most rows that cannot count before they are sorted: for each key it
// has the first words in the order of the n best rows that it has seen, and a row with a greater word than all is no use.
func (t *top) Worker(number, input int) operator.Push {
	push := t.Ordering.Worker(number, input)
	if t.groups == 0 || t.n == 0 || t.n > mostSieved {
		return push
	}
	var (
		table       vector.Numbering
		columns     []int
		words, best []uint64 // best has n for each key, ascending
		rows        []int32
		kept        vector.Batch
	)
	for _, k := range t.Keys[:t.groups] {
		columns = append(columns, k.Column)
	}
	by, n := t.Keys[t.groups], int(t.n)
	return func(in *vector.Batch, out operator.Output) error {
		if table.Size()+8*int64(len(best)) > t.Account.Work() {
			table.Clear()
			best = best[:0]
		}
		groups, _ := table.Number(in, columns, t.Account.Work()/4)
		for len(best) < n*table.Len() {
			best = append(best, math.MaxUint64)
		}
		words, rows = vector.OrderWords(words, in.Cols[by.Column], by.Descending), vector.Sized(rows, in.Len)
		likely := 0
		for i, word := range words {
			rows[likely] = int32(i)
			likely += vector.Bit(word <= best[(int(groups[i])+1)*n-1])
		}
		for _, i := range rows[:likely] {
			word, own := words[i], best[int(groups[i])*n:][:n]
			for k, other := range own {
				own[k], word = min(word, other), max(word, other)
			}
		}
		if likely == 0 {
			return nil
		}
		return push(kept.Keep(in, rows[:likely], nil), out)
	}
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
