package sql

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
)

func usedCalls(calls []logical.Result, need *logical.ColumnSet) []logical.Result {
	return slicesx.Filter(calls, func(c logical.Result) bool { return need.Has[c.Column] })
}

func (l *lowerer) aggregate(r *logical.Aggregate, need *logical.ColumnSet) stream {
	return l.aggregateStep(r, append(usedCalls(r.Calls, need), l.signedKeys(r, need)...))
}

// signedKeys returns a call of max for each float key, which restores the sign of -0: the step stores that key as 0.
// It returns none for a stream, where a later 0 would change the key of a group.
func (l *lowerer) signedKeys(r *logical.Aggregate, need *logical.ColumnSet) (calls []logical.Result) {
	for _, key := range need.Among(r.Keys) {
		if key.Type.Kind == types.FloatKind && !l.streaming {
			calls = append(calls, logical.Result{Column: key, Function: "max", Args: logical.Refs(r.At, key)})
		}
	}
	return calls
}

func (l *lowerer) aggregateStep(r *logical.Aggregate, calls []logical.Result) stream {
	if len(calls) == 0 {
		calls = []logical.Result{count()}
	}
	in := l.lower(r.In, slices.Concat(r.Keys, logical.ColumnsOf(logical.ResultArgs(calls)...)))
	out := l.add(r.At, "aggregate", in, list("key", in.namesOf(r.Keys)))
	out.fields = in.namesOf(r.Keys)
	maps.DeleteFunc(out.names, func(c *logical.Column, _ string) bool { return !slices.Contains(r.Keys, c) })
	for _, c := range calls {
		l.defineCall(&out, c, in)
	}
	return out
}

// keepTopGroups tells an aggregate that only its first groups in some order are needed. in is the input of r, which has
// just been lowered.
func (l *lowerer) keepTopGroups(r *logical.Order, in stream) {
	keys := l.TopGroups(r)
	if keys == nil || slices.Contains(in.namesOf(logical.SortColumns(keys)), "") {
		return
	}
	for i, step := range slices.Backward(l.steps) {
		if step.Kind == "aggregate" {
			l.steps[i].Args = append(step.Args, list("rank_by", in.sortOrder(keys)), Arg{Key: "max_rank", Value: strconv.FormatInt(r.Limit, 10)})
			return
		}
	}
}

func (l *lowerer) subtotals(r *logical.Subtotals, need *logical.ColumnSet) stream {
	var (
		keys   []*logical.Column
		values []*logical.Expr
	)
	calls := usedCalls(r.Calls, need)
	for _, c := range l.signedKeys(r.Aggregate, need) { // A key stays null in the levels that omit it.
		key := c.Args[0]
		keys = append(keys, c.Column)
		c.Column = &logical.Column{Hint: c.Column.Hint, Type: c.Column.Type, Nullable: true}
		calls = append(calls, c)
		values = append(values, choose(isNull(key), key, logical.ColumnRef(c.Column, r.At)))
	}
	out := l.aggregateStep(r.Aggregate, calls)
	var levels []string
	for _, level := range r.Levels {
		levels = append(levels, strings.Join(out.namesOf(level), ", "))
	}
	step := &l.steps[len(l.steps)-1]
	step.Args = append(step.Args, list("subtotals", levels))
	return l.derive(out, keys, values)
}

func (l *lowerer) window(r *logical.Window, need *logical.ColumnSet) stream {
	calls := usedCalls(r.Calls, need)
	if len(calls) == 0 {
		return l.lower(r.In, need.List)
	}
	needed := logical.SetOf(logical.Outputs(r.In)).Among(slices.Concat(need.List, r.Keys, logical.SortColumns(r.Order), logical.ColumnsOf(logical.ResultArgs(calls)...)))
	in := l.keep(r.At, l.lower(r.In, needed), needed)
	var args []Arg
	if len(r.Keys) > 0 {
		args = append(args, list("key", in.namesOf(r.Keys)))
	}
	if len(r.Order) > 0 {
		args = append(args, list("by", in.sortOrder(r.Order)))
	}
	if r.MaxRank > 0 {
		args = append(args, Arg{Key: "max_rank", Value: strconv.FormatInt(r.MaxRank, 10)})
	}
	out := l.add(r.At, "window", in, args...)
	for _, c := range calls {
		l.defineCall(&out, c, in)
	}
	if in.unbounded && inEventTime(r) {
		step := l.nameStateful(&out, "lag")
		step.Window, step.Ordered = []Arg{{Key: "time", Value: in.names[r.Order[0].Column]}}, true
	}
	return out
}

// keepArrivalOrder keeps the row-by-row steps of a query in their source's slice if the query has lag or ASOF JOIN on a
// stream. Those order rows with equal times by arrival, which spreading the rows would change.
func (l *lowerer) keepArrivalOrder() {
	if !slices.ContainsFunc(l.steps, func(step Step) bool { return step.Ordered }) {
		return
	}
	for i, step := range l.steps {
		l.steps[i].Parallel = step.Parallel && step.Kind != "filter" && step.Kind != "derive"
	}
}

func (l *lowerer) defineCall(out *stream, c logical.Result, in stream) {
	l.define(out, c.Column, l.printer(in.names).CallText(c))
	name, _, _ := strings.Cut(c.Function, "(")
	l.label(cmp.Or(c.Column.Written, name+"("+strings.Join(slicesx.Map(c.Args, (*logical.Expr).Label), ", ")+")"))
}
