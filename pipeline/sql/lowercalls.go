package sql

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

func (r result) isCount() bool { return strings.HasPrefix(r.function, "count") }

func callText(c result, names map[*column]string) string {
	if strings.Contains(c.function, "(") {
		return (&scalar{template: c.function, args: c.args}).text(names)
	}
	args := make([]string, len(c.args))
	for i, a := range c.args {
		args[i] = a.text(names)
	}
	return c.function + "(" + strings.Join(args, ", ") + ")"
}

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
		l.define(&out, c.column, callText(c, in.names))
	}
	return out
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
		l.define(&out, c.column, callText(c, in.names))
	}
	return out
}
