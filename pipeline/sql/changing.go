package sql

import (
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
)

// Steps that wait for a watermark cannot take a row back. Over rows that change, windows of time and ASOF joins are
// therefore rewritten to relations that have incremental results.

// readsChanges reports whether the rows of r depend on rows that can be updated or deleted. The changes on the right side
// of a temporal join do not count, because they are new versions.
func readsChanges(r relation) bool {
	seen := map[relation]bool{}
	var visit func(relation) bool
	visit = func(r relation) bool {
		if seen[r] {
			return false
		}
		seen[r] = true
		switch r := r.(type) {
		case *scan:
			return r.table.Changes && !r.table.readAsEvents
		case *reuse:
			return visit(r.of.rel)
		case *join:
			if r.kind == asOfJoin && isUnbounded(r.left) {
				return visit(r.left)
			}
		}
		return slices.ContainsFunc(inputs(r), visit)
	}
	return visit(r)
}

// asRangeJoin returns an ASOF join as a left join, in which a right row matches unless the next closer one does too.
func (j *join) asRangeJoin() relation {
	_, rightKeys, tests := j.split()
	inequality, side := tests[0], 1
	if setOf(outputs(j.right)).touches(inequality.args[0]) {
		side = 0
	}
	looksBack := strings.HasPrefix(infix(inequality), ">") == (side == 1)
	right, keys := materialize(j.right, rightKeys...)
	right, compared := materialize(right, inequality.args[side])
	value := columnRef(compared[0], j.at)
	right, order := sortKeys(right, []ordering{{value: value, descending: !looksBack}}, false)
	right, next := overWindow(right, setOf(keys).list, order, "lead", value)
	args := slices.Clone(inequality.args)
	args[side] = next
	isClosest := not(isTrue(call(j.at, inequality.function(), args...)))
	return newJoin(j.at, leftJoin, j.left, right, append(slices.Clip(j.conditions), isClosest)...)
}

// overWindow adds a call of a window function whose result has the type of its argument, which must be a column.
func overWindow(in relation, keys []*column, order []sortKey, function string, arg *scalar) (relation, *scalar) {
	c := &column{hint: function, typ: arg.typ, nullable: true}
	return &window{in: in, keys: keys, order: order, calls: []result{{c, function, []*scalar{arg}}}, at: arg.at}, columnRef(c, arg.at)
}

// withBounds returns the input of the aggregate, with the bounds of each row's windows as ordinary columns.
func (r *windowAggregate) withBounds() relation {
	w := r.window
	isSession, every := w.args[0].Key == plan.Session, w.lengths[0]
	if w.zone != "" && (isSession || every.rest%(24*time.Hour) != 0) {
		fail(w.at, "remove it", "zone= sets where days begin, so it applies only to windows of whole days")
	}
	var start, end *scalar
	in := where(r.in, not(isNull(columnRef(w.time, w.at))))
	if isSession {
		in, start, end = w.sessions(in, r.keys)
	} else {
		in, start, end = w.fixedWindows(in)
	}
	// The bounds are instants, like those that the engine assigns. No result is final.
	columns, values := defines(w), []*scalar{start.as(types.TimestampTZ), end.as(types.TimestampTZ), boolLiteral(false, w.at)}
	return &derive{in, columns, values[:len(columns)]}
}

func (w *timeWindows) sessions(in relation, keys []*column) (_ relation, start, end *scalar) {
	if w.lengths[0].months != 0 {
		fail(w.at, "write a number of days", "the gap of a session cannot be in calendar months")
	}
	t, order, gap := columnRef(w.time, w.at), []sortKey{{column: w.time}}, w.lengths[0].duration(w.at)
	in, previous := overWindow(in, keys, order, "lag", t)
	continues := isTrue(callAs(w.at, "$is_in_gap", types.Boolean, t, previous, gap))
	in, starts := extend(in, choose(continues, null(t.typ, w.at), t))
	in, start = overWindow(in, keys, order, "max", columnRef(starts[0], w.at))
	in, last := overWindow(in, append(slices.Clip(keys), start.column), nil, "max", t)
	return in, call(w.at, "+", start, zero(types.Duration, w.at)), call(w.at, "+", last, gap)
}

// maxWindowsPerRow limits the copies that hop makes of each changing row.
const maxWindowsPerRow = 10_000

// fixedWindows has a row for each tumbling or sliding window of a row. It aligns them like operator.Panes.
func (w *timeWindows) fixedWindows(in relation) (_ relation, start, end *scalar) {
	at, every, size := w.at, w.lengths[0], w.lengths[len(w.lengths)-1]
	step, length := every.months+int64(every.rest), size.months+int64(size.rest) // One term of each is 0.
	switch {
	case (every.months == 0) != (size.months == 0):
		fail(at, "give both lengths in months, or both in days", "months differ in length, so they cannot be combined with other units")
	case length%step != 0:
		fail(at, "write hop(TABLE, TIME, EVERY, LENGTH)", "%s is not a multiple of %s", w.args[1].Value, w.args[0].Value)
	case length/step > maxWindowsPerRow:
		refuse(at, "use a longer EVERY", "putting each changing row into more than %d windows", maxWindowsPerRow)
	}
	panes, back := intLiteral(length/step, at), intLiteral(0, at)
	if length > step {
		listed, list := extend(in, call(at, "range", panes))
		x := &explode{in: listed, list: list[0], element: &column{hint: "pane", typ: types.Int64, nullable: true}, at: at}
		in, back = x, columnRef(x.element, at)
	}
	t, origin := columnRef(w.time, at), "1970-01-01"
	if w.zone != "" {
		t = call(at, "$local", textLiteral(w.zone, at), t)
	}
	if every.isWeeks {
		origin = "2000-01-03"
	}
	bound := func(ahead *scalar) *scalar {
		local := callAs(at, "$window_bound", types.Timestamp, t, ahead, back, every.duration(at), textLiteral(origin, at))
		if every.months != 0 {
			local = callAs(at, "$month_bound", types.Timestamp, t, ahead, back, intLiteral(step, at))
		}
		if w.zone == "" {
			return local
		}
		return callAs(at, "$start_of_day", types.TimestampTZ, local, textLiteral(w.zone, at))
	}
	return in, bound(intLiteral(0, at)), bound(panes)
}
