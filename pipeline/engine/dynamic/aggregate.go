package dynamic

import (
	"fmt"
	"unsafe"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/ops"
)

// cell is the state of one call in one group.
type cell struct {
	n     int64 // rows counted; 0: v is not set
	v     Value
	carry int64 // of an exact sum
	more  *more // of calls that one value does not hold
}

// group is the state of one key. The key itself has the values of its fields.
type group struct{ cells []cell }

// blank makes a group empty, in the memory that it has.
func (g *group) blank(calls int) {
	if g.cells == nil {
		g.cells = make([]cell, calls)
		return
	}
	clear(g.cells)
}

// moveGroups makes a function that copies groups. Many share a piece of memory.
func moveGroups() func(into, from *group) {
	var (
		cells []cell
		n     = 16
	)
	return func(into, from *group) {
		c := len(from.cells)
		if len(cells) < c {
			cells = make([]cell, n*c)
			n = min(2*n, 1024)
		}
		into.cells, cells = cells[:c:c], cells[c:]
		copy(into.cells, from.cells)
	}
}

// aggregateCall is an aggregate call over the rows of a schema.
type aggregateCall struct {
	expr.Aggregate
	get  func(*scope, *Value)
	out  int
	name string
}

func (b *tableBuilder) aggregate(blk *plan.Block, in, out *schema, from, to *engine.RowType[Row]) error {
	c := &compiler{s: in, env: b.env}
	var keys, keyOut []int
	for _, k := range blk.Step.Key {
		if in.find(k) < 0 || out.find(k) < 0 {
			return errs.E(errs.Invalid, "read key", "no field %q", k)
		}
		keys, keyOut = append(keys, in.find(k)), append(keyOut, out.find(k))
	}
	var calls []aggregateCall
	for _, e := range blk.Step.Exprs {
		a, err := expr.ParseAggregate(e.Expr, in.Fields, b.p.Params)
		if err != nil {
			return errs.E(errs.Invalid, "read "+e.Name, "%w", err)
		}
		k := aggregateCall{Aggregate: a, out: out.find(e.Name)}
		if k.out < 0 {
			return errs.E(errs.Invalid, "read "+e.Name, "the output has no such field")
		}
		k.name = e.Name
		if a.Arg != nil {
			// Partial results keep their full width; Result fits them into the field.
			k.get = c.value(a.Arg, a.Arg.PlanType(), a.SkipsNull())
		}
		calls = append(calls, k)
	}
	b.t.Steps[blk.Name] = &engine.AggregateOf[Row, string, group, Row]{
		From: from, To: to,
		Make: func() (func(*Row) string, func(*group, *Row, bool) error) {
			return keyMaker(in, keys), (&adder{calls: calls}).add
		},
		Reuse:  &engine.Reuse[string, group]{Own: ownKeys, Move: moveGroups},
		Behind: int64(len(calls)) * int64(unsafe.Sizeof(cell{})),
		Code: func(c *ops.Coder, k *string, g *group) {
			c.Lent(k)
			g.code(c, calls)
		},
		Merge: func(into, from *group) error {
			for i := range calls {
				calls[i].merge(&into.cells[i], &from.cells[i])
			}
			return nil
		},
		Result: func(key *string, g *group, res *Row) error {
			row := append(Row(nil), out.zero...)
			rest := *key
			for i, k := range keyOut {
				row[k], rest = cutKey(rest, &in.fields[keys[i]])
			}
			for i := range calls {
				if err := calls[i].result(&g.cells[i], &row[calls[i].out], &out.fields[calls[i].out]); err != nil {
					return err
				}
			}
			*res = row
			return nil
		},
	}
	return nil
}

// adder adds rows to groups, for one worker.
type adder struct {
	calls []aggregateCall
	sc    scope
	one   cell
	next  []cell
}

func (a *adder) add(g *group, r *Row, first bool) error {
	if first {
		g.blank(len(a.calls))
		for i := range a.calls {
			if a.calls[i].holdsMore() {
				g.cells[i].more = &more{}
			}
		}
	}
	// All calls or none: a row that one of them rejects must not count in another. A group whose first
	// row is rejected is none.
	next, one := g.cells, &a.one
	if !first {
		a.next = append(a.next[:0], g.cells...)
		next = a.next
	}
	a.sc.row, a.sc.err = *r, nil
	for i := range a.calls {
		k := &a.calls[i]
		if k.Func == "count" {
			next[i].n++
			continue
		}
		*one = cell{n: 1}
		if k.get(&a.sc, &one.v); a.sc.err != nil {
			if k.Exact() {
				return ops.SumError(k.name, 0, a.sc.err)
			}
			return a.sc.err
		}
		if one.v.Null {
			continue
		}
		if k.holdsMore() {
			next[i].n++
			next[i].v = one.v // until every call has taken the row
		} else {
			k.merge(&next[i], one)
		}
	}
	for i := range a.calls {
		if m := next[i].more; m != nil && (first && next[i].n > 0 || next[i].n != g.cells[i].n) {
			m.add(&a.calls[i], &next[i].v)
		}
	}
	if !first {
		copy(g.cells, next)
	}
	return nil
}

func (k *aggregateCall) merge(into, from *cell) {
	switch {
	case from.n == 0:
		return
	case k.Func == "count":
	case into.more != nil:
		into.more.merge(from.more)
	case into.n == 0, k.Func == "last":
		into.v = from.v
	case k.Func == "first":
	case k.Exact():
		into.v.N = uint64(ops.AddWide(&into.carry, int64(into.v.N), int64(from.v.N)))
	case k.Func == "sum" || k.Func == "mean":
		into.v.setFloat(into.v.float() + from.v.float())
	case (k.Func == "min") == k.less(&from.v, &into.v) && !k.equal(&from.v, &into.v):
		into.v = from.v
	}
	into.n += from.n
	into.carry += from.carry
}

func (k *aggregateCall) less(a, b *Value) bool {
	switch k.Arg.Kind {
	case expr.Float:
		return a.float() < b.float()
	case expr.String:
		return a.S < b.S
	case expr.Time:
		return a.time().Before(b.time())
	}
	return int64(a.N) < int64(b.N)
}

func (k *aggregateCall) equal(a, b *Value) bool { return !k.less(a, b) && !k.less(b, a) }

// result stores a call's value into its field.
func (k *aggregateCall) result(c *cell, v *Value, f *field) error {
	var err error
	switch {
	case k.Func == "count":
		v.N = uint64(ops.FitInt(&err, c.n, f.bits))
	case k.Func == "count_distinct":
		v.N = uint64(ops.FitInt(&err, int64(len(c.more.set)), f.bits))
	case k.Func == "list":
		v.S = string(c.more.list.List())
	case c.n < k.Least() && f.Nullable:
		v.Null = true
		return nil
	case c.n == 0:
		ops.Null(&err, f.Name)
	case k.Func == "mean":
		v.setFloat(c.v.float() / float64(c.n))
	case k.Func == "percentile":
		v.setFloat(c.more.values.Percentile(k.Part))
	case k.Func == "stddev":
		v.setFloat(c.more.spread.Deviation())
	case k.Arg.Kind == expr.Decimal:
		v.N = uint64(ops.FitDecimal(&err, int64(c.v.N)))
	case k.Arg.Kind == expr.Int && f.unsigned:
		v.N = ops.FitUint(&err, int64(c.v.N), f.bits)
	case k.Arg.Kind == expr.Int:
		v.N = uint64(ops.FitInt(&err, int64(c.v.N), f.bits))
	default:
		*v = c.v
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", f.Name, err)
	}
	if k.Exact() {
		err = ops.SumError(f.Name, c.carry, err)
	}
	v.Null = false
	return err
}
