package sql

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/logical/rules"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// timeWindowKeys holds the keys of @window for the intervals that each function takes.
var timeWindowKeys = map[string][]string{"tumble": {plan.Tumbling}, "hop": {"every", plan.Sliding}, "session": {plan.Session}}

// timeWindows binds a call of a function in timeWindowKeys. It also returns the name of the table.
func (b *binder) timeWindows(f *syntax.Call, with *withQuery) (query, string) {
	const hint = "write tumble(TABLE, TIME, LENGTH), hop(TABLE, TIME, EVERY, LENGTH) or session(TABLE, TIME, GAP), as in tumble(bids, at, INTERVAL '1 minute')"
	keys := timeWindowKeys[f.Name]
	args, early := cutEarly(f.Args)
	if len(args) != 2+len(keys) {
		fail(f.Pos(), hint, "wrong arguments for %s", f.Name)
	}
	name, ok := simpleName(args[0])
	if !ok {
		fail(f.Pos(), hint, "wrong arguments for %s", f.Name)
	}
	table := name.Name
	q := b.table(name.Pos(), table, with)
	if len(logical.FreeColumns(q.rel)) > 0 {
		refuse(f.Pos(), "move the condition out of the WITH query", "a window of time over a correlated query")
	}
	e := &exprBinder{binder: b, scope: &scope{columns: named(f.Pos(), q, table, syntax.Alias{}).columns}, with: with, clause: "FROM"}
	at := e.bind(f.Args[1])
	if at.Op != logical.OpColumn || !at.Type.HasDate() {
		fail(at.At, "compute a timestamp in a WITH query, and use that query as the table", "the time of a window must be a timestamp column, not %s", typeName(at.Type))
	}
	bound := types.Timestamp
	if at.Type.Zoned {
		bound = types.TimestampTZ
	}
	w := &logical.TimeWindows{In: q.rel, Function: f.Name, Time: at.Column, At: f.Pos()}
	w.Start = &logical.Column{Hint: plan.WindowStart, Type: bound}
	w.End = &logical.Column{Hint: plan.WindowEnd, Type: bound}
	for _, length := range args[2:] {
		w.Lengths = append(w.Lengths, windowLength(length, hint))
	}
	if session, ok := b.catalog.(Session); ok {
		w.Zone = session.WindowZone()
	}
	if early {
		w.Final = &logical.Column{Hint: plan.WindowFinal, Type: types.Boolean}
	}
	// The bounds of an earlier window are replaced.
	kept := slicesx.Without(q.outputs, func(o output) bool { return w.Adds(o.name) })
	for _, c := range logical.Defines(w) {
		kept = append(kept, output{name: c.Hint, column: c})
	}
	return query{rel: w, outputs: kept}, table
}

// cutEarly removes a last argument of the form early => true or early => false.
func cutEarly(args []syntax.Expr) (_ []syntax.Expr, early bool) {
	if len(args) == 0 {
		return nil, false
	}
	named, ok := args[len(args)-1].(*syntax.NamedArg)
	if !ok || !strings.EqualFold(named.Name, "early") {
		return args, false
	}
	value, ok := syntax.LiteralText(named.X, syntax.Bool)
	if !ok {
		return args, false
	}
	return args[:len(args)-1], value == "true"
}

func refuseUngrouped(w *logical.TimeWindows) {
	refuse(w.At, "add GROUP BY window_start, window_end, and use these columns only in SELECT, HAVING and ORDER BY", "this use of a window of time")
}

// groupByWindow merges an aggregate with the timeWindows whose bounds it groups by. It returns nil if there are none.
func groupByWindow(a *logical.Aggregate) *logical.WindowAggregate {
	var (
		found *logical.TimeWindows
		read  = logical.ColumnsOf(logical.Expressions(a)...)
		strip func(logical.Relation) logical.Relation
	)
	strip = func(r logical.Relation) logical.Relation {
		read = append(read, logical.ColumnsOf(logical.Expressions(r)...)...)
		switch r := r.(type) {
		case *logical.TimeWindows:
			if found == nil && (slices.Contains(a.Keys, r.Start) || slices.Contains(a.Keys, r.End)) {
				found = r
				return r.In
			}
		case *logical.Filter:
			return &logical.Filter{In: strip(r.In), Conditions: r.Conditions}
		case *logical.Derive:
			return &logical.Derive{In: strip(r.In), Columns: r.Columns, Values: r.Values}
		case *logical.Join:
			if r.Kind == logical.InnerJoin {
				return &logical.Join{Kind: r.Kind, Left: strip(r.Left), Right: strip(r.Right), Conditions: r.Conditions, At: r.At}
			} else if r.Kind != logical.FullJoin {
				return &logical.Join{Kind: r.Kind, Left: strip(r.Left), Right: r.Right, Conditions: r.Conditions, At: r.At}
			}
		}
		return r
	}
	grouped := *a
	if grouped.In = strip(a.In); found == nil {
		return nil
	}
	isBound := func(c *logical.Column) bool { return slices.Contains(logical.Defines(found), c) }
	if slices.ContainsFunc(read, isBound) {
		refuseUngrouped(found)
	}
	grouped.Keys = slicesx.Without(a.Keys, isBound)
	return &logical.WindowAggregate{Aggregate: &grouped, Window: found}
}

// lowered is a relation whose steps exist already.
type lowered struct {
	logical.Relation
	stream
	time *logical.Column // which its reader needs for its windows
}

func (l *lowerer) windowAggregate(r *logical.WindowAggregate, need *logical.ColumnSet) stream {
	refuseEncodedState(r.Aggregate)
	w, a := r.Window, *r.Aggregate
	in := l.lower(a.In, slices.Concat(a.Keys, logical.ColumnsOf(logical.ResultArgs(usedCalls(a.Calls, need))...), []*logical.Column{w.Time}))
	in = l.rename(w.At, in, w.Adds)
	a.In = &lowered{stream: in, time: w.Time}
	out := l.aggregate(&a, need)
	step := l.nameStateful(&out, "window")
	step.At, step.Window = w.At, append(windowArgs(w), Arg{Key: "time", Value: in.names[w.Time]})
	for _, c := range logical.Defines(w) {
		out.fields, out.names[c] = append(out.fields, c.Hint), c.Hint
	}
	return out
}

// nameStateful renames the latest step, whose output is out, and returns it. Checkpoints find a step's state by its
// name, so the name must not depend on the number of stateless steps before it.
func (l *lowerer) nameStateful(out *stream, kind string) *Step {
	out.name = l.name + "." + kind
	if l.stateful[kind]++; l.stateful[kind] > 1 {
		out.name += fmt.Sprint("-", l.stateful[kind])
	}
	step := &l.steps[len(l.steps)-1]
	step.Name = out.name
	return step
}

// checkStreamable refuses a relation that would need all rows of an unbounded input.
func checkStreamable(r logical.Relation) {
	refuseEncodedState(r)
	switch r := r.(type) {
	case *logical.Order:
		if logical.IsUnbounded(r) && (r.Limit == 0 || len(r.Keys) == 0) {
			refuse(r.At, "use both to keep the first rows, or sort the rows where they are read", "ORDER BY or LIMIT alone on an unbounded stream")
		}
	case *logical.Join:
		if r.Kind == logical.AsOfJoin && logical.IsUnbounded(r.Right) && !logical.IsUnbounded(r.Left) {
			refuse(r.At, "follow the left side too", "an ASOF join of a bounded table with an unbounded stream")
		}
	}
}

// isEventStream reports whether r is unbounded, and its rows never change.
func isEventStream(r logical.Relation) bool {
	changes := logical.ReadsChanges(r)
	logical.Walk(r, func(r logical.Relation) {
		switch r.(type) {
		case *logical.Aggregate, *logical.Order:
			changes = changes || logical.IsUnbounded(r)
		}
	})
	return !changes && logical.IsUnbounded(r)
}

// timeBounds limits the time of a join's right row, minus that of its left row.
type timeBounds struct {
	left, right *logical.Column
	low, high   time.Duration
}

// findTimeBounds returns the limits that the conditions of a join between two streams put on their times. The limits are
// inclusive, so the conditions must still be tested. It returns nil if there are none.
func findTimeBounds(j *logical.Join) *timeBounds {
	var found []*timeBounds
	leftColumns := logical.SetOf(logical.Outputs(j.Left))
	for _, c := range rules.FactorAll(j.Conditions) {
		operator := logical.Infix(c)
		if !slices.Contains([]string{"=", "<", "<=", ">", ">="}, operator) {
			continue
		}
		right, rightShift := shiftedTime(c.Args[0])
		left, leftShift := shiftedTime(c.Args[1])
		isUpper, isLower := operator[0] != '>', operator[0] != '<'
		if leftColumns.Has[right] {
			left, right, leftShift, rightShift, isUpper, isLower = right, left, rightShift, leftShift, isLower, isUpper
		}
		if right == nil || !leftColumns.Has[left] || leftColumns.Has[right] {
			continue
		}
		i := slices.IndexFunc(found, func(b *timeBounds) bool { return b.left == left && b.right == right })
		if i < 0 {
			i, found = len(found), append(found, &timeBounds{left, right, math.MinInt64, math.MaxInt64})
		}
		if isUpper {
			found[i].high = min(found[i].high, leftShift-rightShift)
		}
		if isLower {
			found[i].low = max(found[i].low, leftShift-rightShift)
		}
	}
	const hint = "limit the times in both directions, as in p.at BETWEEN o.at AND o.at + INTERVAL '10 minutes'"
	i := slices.IndexFunc(found, func(b *timeBounds) bool { return b.low != math.MinInt64 && b.high != math.MaxInt64 })
	if i < 0 {
		return nil
	}
	if found[i].low > found[i].high {
		fail(j.At, hint, "the time interval of this join is empty")
	}
	return found[i]
}

// shiftedTime splits an expression into a time column and a constant that is added to it. The column is nil if the
// expression has another form.
func shiftedTime(s *logical.Expr) (*logical.Column, time.Duration) {
	switch operator := logical.Infix(s); {
	case s.Op == logical.OpColumn && s.Type.HasDate():
		return s.Column, 0

	case operator == registry.AddMonths && s.Args[1].Literal == "0":
		return shiftedTime(s.Args[0])
	case (operator == "+" || operator == "-") && s.Args[1].Op == logical.OpConstant && s.Args[1].Type == types.Duration:
		nanoseconds, _ := logical.EvaluateWord(s.Args[1])
		c, shift := shiftedTime(s.Args[0])
		if operator == "-" {
			return c, shift - time.Duration(nanoseconds)
		}
		return c, shift + time.Duration(nanoseconds)
	}
	return nil, 0
}

// windowArgs returns the arguments of @window, except for time=.
func windowArgs(w *logical.TimeWindows) (args []Arg) {
	for i, key := range timeWindowKeys[w.Function] {
		length := w.Lengths[i]
		text := length.Rest.String()
		switch {
		case length.Months > 0:
			text = fmt.Sprint(length.Months, "mo")
		case length.IsWeeks && key != plan.Session:
			text = fmt.Sprint(int64(length.Rest/plan.Week), "w")
		}
		args = append(args, Arg{Key: key, Value: text})
	}
	if w.Final != nil {
		args = append(args, Arg{Key: "early", Value: "true"})
	}
	return args
}
