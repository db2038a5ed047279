package sql

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
)

func (r result) isCount() bool { return strings.HasPrefix(r.function, "count") }

func usedCalls(calls []result, need *columnSet) []result {
	return slices.DeleteFunc(slices.Clone(calls), func(c result) bool { return !need.has[c.column] })
}

func (l *lowerer) aggregate(r *aggregate, need *columnSet) stream {
	calls := usedCalls(r.calls, need)
	if len(calls) == 0 {
		calls = []result{count()}
	}
	in := l.lower(r.in, slices.Concat(r.keys, columnsOf(resultArgs(calls)...)))
	out := l.add(r.at, "aggregate", in, list("key", in.namesOf(r.keys)))
	out.fields = in.namesOf(r.keys)
	maps.DeleteFunc(out.names, func(c *column, _ string) bool { return !slices.Contains(r.keys, c) })
	for _, c := range calls {
		l.defineCall(&out, c, in)
	}
	return out
}

// keepTopGroups tells an aggregate that only its first groups in some order are needed. in is the input of r, which has
// just been lowered.
func (l *lowerer) keepTopGroups(r *order, in stream) {
	canFail := func(s *scalar) bool { return s.canFail }
	below := r.in
	for d, ok := below.(*derive); ok && !slices.ContainsFunc(d.values, canFail); d, ok = below.(*derive) {
		below = d.in
	}
	var keys []sortKey // rank_by has SQL's order for NaN.
	for _, k := range r.keys {
		keys = append(keys, sortKey{column: cmp.Or(k.standsFor, k.column), descending: k.descending})
	}
	keys = slices.Compact(keys)
	a, ok := below.(*aggregate)
	if !ok || r.limit == 0 || slices.Contains(in.namesOf(sortColumns(keys)), "") || len(setOf(outputs(a)).among(sortColumns(keys))) < len(keys) {
		return
	}
	if slices.ContainsFunc(a.calls, func(c result) bool {
		return c.function != "sum" && c.function != "mean" && slices.ContainsFunc(c.args, canFail)
	}) {
		return // The step rejects a group whose result is too large, and another group must then take its place.
	}
	for i, step := range slices.Backward(l.steps) {
		if step.Kind == "aggregate" {
			l.steps[i].Args = append(step.Args, list("rank_by", in.sortOrder(keys)), Arg{Key: "max_rank", Value: strconv.FormatInt(r.limit, 10)})
			return
		}
	}
}

func (l *lowerer) subtotals(r *subtotals, need *columnSet) stream {
	out := l.aggregate(r.aggregate, need)
	var levels []string
	for _, keys := range r.levels {
		levels = append(levels, strings.Join(out.namesOf(keys), ", "))
	}
	step := &l.steps[len(l.steps)-1]
	step.Args = append(step.Args, list("subtotals", levels))
	return out
}

func (l *lowerer) window(r *window, need *columnSet) stream {
	calls := usedCalls(r.calls, need)
	if len(calls) == 0 {
		return l.lower(r.in, need.list)
	}
	needed := setOf(outputs(r.in)).among(slices.Concat(need.list, r.keys, sortColumns(r.order), columnsOf(resultArgs(calls)...)))
	in := l.keep(r.at, l.lower(r.in, needed), needed)
	var args []Arg
	if len(r.keys) > 0 {
		args = append(args, list("key", in.namesOf(r.keys)))
	}
	if len(r.order) > 0 {
		args = append(args, list("by", in.sortOrder(r.order)))
	}
	if r.maxRank > 0 {
		args = append(args, Arg{Key: "max_rank", Value: strconv.FormatInt(r.maxRank, 10)})
	}
	out := l.add(r.at, "window", in, args...)
	for _, c := range calls {
		l.defineCall(&out, c, in)
	}
	if in.unbounded && r.inEventTime() {
		step := l.nameStateful(&out, "lag")
		step.Window, step.Ordered = []Arg{{Key: "time", Value: in.names[r.order[0].column]}}, true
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

func (l *lowerer) defineCall(out *stream, c result, in stream) {
	l.define(out, c.column, l.printer(in.names).callText(c))
	name, _, _ := strings.Cut(c.function, "(")
	l.label(cmp.Or(c.column.written, name+"("+strings.Join(mapAll(c.args, (*scalar).label), ", ")+")"))
}
