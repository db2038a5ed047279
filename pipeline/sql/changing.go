package sql

import (
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
)

// Steps that wait for a watermark cannot take a row back. Over rows that change, windows of time and ASOF joins are
// therefore rewritten to relations that have incremental results.

// asRangeJoin returns an ASOF join as a left join, in which a right row matches unless the next closer one does too.
func asRangeJoin(j *logical.Join) logical.Relation {
	_, rightKeys, tests := splitConditions(j)
	inequality, side := tests[0], 1
	if logical.SetOf(logical.Outputs(j.Right)).Touches(inequality.Args[0]) {
		side = 0
	}
	looksBack := strings.HasPrefix(logical.Infix(inequality), ">") == (side == 1)
	right, keys := logical.Materialize(j.Right, rightKeys...)
	right, compared := logical.Materialize(right, inequality.Args[side])
	value := logical.ColumnRef(compared[0], j.At)
	right, order := sortKeys(right, []ordering{{value: value, descending: !looksBack}}, false)
	right, next := overWindow(right, logical.SetOf(keys).List, order, "lead", value)
	args := slices.Clone(inequality.Args)
	args[side] = next
	isClosest := not(isTrue(call(j.At, inequality.Function(), args...)))
	return logical.NewJoin(j.At, logical.LeftJoin, j.Left, right, append(slices.Clip(j.Conditions), isClosest)...)
}

// overWindow adds a call of a window function whose result has the type of its argument, which must be a column.
func overWindow(in logical.Relation, keys []*logical.Column, order []logical.SortKey, function string, arg *logical.Expr) (logical.Relation, *logical.Expr) {
	c := &logical.Column{Hint: function, Type: arg.Type, Nullable: true}
	return &logical.Window{In: in, Keys: keys, Order: order, Calls: []logical.Result{{Column: c, Function: function, Args: []*logical.Expr{arg}}}, At: arg.At}, logical.ColumnRef(c, arg.At)
}

// withBounds returns the input of the aggregate, with the bounds of each row's windows as ordinary columns.
func withBounds(r *logical.WindowAggregate) logical.Relation {
	w := r.Window
	isSession, every := w.Function == "session", w.Lengths[0]
	if w.Zone != "" && (isSession || every.Rest%(24*time.Hour) != 0) {
		fail(w.At, "remove it", "zone= sets where days begin, so it applies only to windows of whole days")
	}
	var start, end *logical.Expr
	in := logical.Where(r.In, not(isNull(logical.ColumnRef(w.Time, w.At))))
	if isSession {
		in, start, end = sessionWindows(w, in, r.Keys)
	} else {
		in, start, end = fixedWindows(w, in)
	}
	// The bounds are instants, like those that the engine assigns. No result is final.
	columns, values := logical.Defines(w), []*logical.Expr{start.As(types.TimestampTZ), end.As(types.TimestampTZ), boolLiteral(false, w.At)}
	return &logical.Derive{In: in, Columns: columns, Values: values[:len(columns)]}
}

func sessionWindows(w *logical.TimeWindows, in logical.Relation, keys []*logical.Column) (_ logical.Relation, start, end *logical.Expr) {
	if w.Lengths[0].Months != 0 {
		fail(w.At, "write a number of days", "the gap of a session cannot be in calendar months")
	}
	t, order, gap := logical.ColumnRef(w.Time, w.At), []logical.SortKey{{Column: w.Time}}, restOf(w.Lengths[0], w.At)
	in, previous := overWindow(in, keys, order, "lag", t)
	continues := isTrue(callAs(w.At, "$is_in_gap", types.Boolean, t, previous, gap))
	in, starts := logical.Extend(in, choose(continues, null(t.Type, w.At), t))
	in, start = overWindow(in, keys, order, "max", logical.ColumnRef(starts[0], w.At))
	in, last := overWindow(in, append(slices.Clip(keys), start.Column), nil, "max", t)
	return in, call(w.At, "+", start, zero(types.Duration, w.At)), call(w.At, "+", last, gap)
}

// maxWindowsPerRow limits the copies that hop makes of each changing row.
const maxWindowsPerRow = 10_000

// fixedWindows has a row for each tumbling or sliding window of a row. It aligns them like operator.Panes.
func fixedWindows(w *logical.TimeWindows, in logical.Relation) (_ logical.Relation, start, end *logical.Expr) {
	at, every, size := w.At, w.Lengths[0], w.Lengths[len(w.Lengths)-1]
	step, length := every.Months+int64(every.Rest), size.Months+int64(size.Rest) // One term of each is 0.
	switch {
	case (every.Months == 0) != (size.Months == 0):
		fail(at, "give both lengths in months, or both in days", "months differ in length, so they cannot be combined with other units")
	case length%step != 0:
		fail(at, "write hop(TABLE, TIME, EVERY, LENGTH)", "%s is not a multiple of %s", windowArgs(w)[1].Value, windowArgs(w)[0].Value)
	case length/step > maxWindowsPerRow:
		refuse(at, "use a longer EVERY", "putting each changing row into more than %d windows", maxWindowsPerRow)
	}
	panes, back := logical.IntLiteral(length/step, at), logical.IntLiteral(0, at)
	if length > step {
		listed, list := logical.Extend(in, call(at, "range", panes))
		x := &logical.Explode{In: listed, List: list[0], Element: &logical.Column{Hint: "pane", Type: types.Int64, Nullable: true}, At: at}
		in, back = x, logical.ColumnRef(x.Element, at)
	}
	t, origin := logical.ColumnRef(w.Time, at), "1970-01-01"
	if w.Zone != "" {
		t = call(at, "$local", textLiteral(w.Zone, at), t)
	}
	if every.IsWeeks {
		origin = "2000-01-03"
	}
	bound := func(ahead *logical.Expr) *logical.Expr {
		local := callAs(at, "$window_bound", types.Timestamp, t, ahead, back, restOf(every, at), textLiteral(origin, at))
		if every.Months != 0 {
			local = callAs(at, "$month_bound", types.Timestamp, t, ahead, back, logical.IntLiteral(step, at))
		}
		if w.Zone == "" {
			return local
		}
		return callAs(at, "$start_of_day", types.TimestampTZ, local, textLiteral(w.Zone, at))
	}
	return in, bound(logical.IntLiteral(0, at)), bound(panes)
}
