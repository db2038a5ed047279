package dynamic

import (
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/ops"
)

// more is the state of a call that one value does not hold.
type more struct {
	set    ops.Set[Value]
	values ops.Values
	spread ops.Spread
	list   ops.Elements
}

func (k *aggregateCall) holdsMore() bool {
	return k.Func == "count_distinct" || k.Func == "percentile" || k.Func == "stddev" || k.Func == "list"
}

func (m *more) add(k *aggregateCall, v *Value) {
	switch k.Func {
	case "list":
		switch k.Arg.Kind {
		case expr.String:
			ops.AddElement(&m.list, v.S)
		case expr.Float:
			ops.AddElement(&m.list, v.float())
		case expr.Bool:
			ops.AddElement(&m.list, v.bool())
		default:
			ops.AddElement(&m.list, int64(v.N))
		}
	case "count_distinct":
		m.set.Add(*v)
	case "percentile":
		m.values = append(m.values, v.float())
	default:
		m.spread.Merge(ops.Spread{N: 1, Mean: v.float()})
	}
}

func (m *more) merge(from *more) {
	m.set.Merge(from.set)
	m.values = append(m.values, from.values...)
	m.spread.Merge(from.spread)
	m.list.Merge(from.list)
}

// code writes a group, or reads it into one that may be an old one.
func (g *group) code(c *ops.Coder, calls []aggregateCall) {
	if c.Reading {
		g.blank(len(calls))
	}
	for i := range calls {
		k, x := &calls[i], &g.cells[i]
		ops.Number(c, &x.n)
		switch {
		case k.Func == "count":
		case k.Exact():
			ops.Number(c, &x.carry)
			x.v.code(c, k.Arg.Kind)
		case !k.holdsMore():
			x.v.code(c, k.Arg.Kind)
		default:
			if c.Reading {
				x.more = &more{}
			}
			c.Values(&x.more.values)
			c.Spread(&x.more.spread)
			c.Elements(&x.more.list)
			ops.CodeSet(c, &x.more.set, func(c *ops.Coder, v *Value) { v.code(c, k.Arg.Kind) })
		}
	}
}

func (v *Value) code(c *ops.Coder, kind expr.Kind) {
	switch kind {
	case expr.String, expr.JSON:
		c.Text(&v.S)
	case expr.Float:
		c.Uint(&v.N)
	case expr.Time:
		ops.Number(c, &v.N)
		ops.Number(c, &v.X)
	default:
		ops.Number(c, &v.N)
	}
}
