package sql

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// timeWindows is a call of tumble, hop or session, which adds the bounds of a window to each row. The engine assigns
// windows only while it aggregates, so the optimizer merges this node with the aggregate above it.
type timeWindows struct {
	in               relation
	time, start, end *column
	final            *column // nil without early results
	args             []Arg   // of @window, except for time=
	lengths          []interval
	zone             string
	at               offset
}

// windowAggregate is an aggregate that also groups by windows. The bounds are not among its keys.
type windowAggregate struct {
	*aggregate
	window *timeWindows
}

func (*timeWindows) isRelation() {}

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
	if len(freeColumns(q.rel)) > 0 {
		refuse(f.Pos(), "move the condition out of the WITH query", "a window of time over a correlated query")
	}
	e := &exprBinder{binder: b, scope: &scope{columns: named(f.Pos(), q, table, syntax.Alias{}).columns}, with: with, clause: "FROM"}
	at := e.bind(f.Args[1])
	if at.op != opColumn || !at.typ.HasDate() {
		fail(at.at, "compute a timestamp in a WITH query, and use that query as the table", "the time of a window must be a timestamp column, not %s", typeName(at.typ))
	}
	w := &timeWindows{in: q.rel, time: at.column, start: &column{hint: plan.WindowStart, typ: types.Timestamp}, end: &column{hint: plan.WindowEnd, typ: types.Timestamp}, at: f.Pos()}
	for i, key := range keys {
		w.args = append(w.args, Arg{Key: key, Value: windowLength(args[2+i], key, hint)})
		length, _ := intervalLiteral(args[2+i])
		w.lengths = append(w.lengths, length)
	}
	if session, ok := b.catalog.(Session); ok {
		w.zone = session.WindowZone()
	}
	if early {
		w.final, w.args = &column{hint: plan.WindowFinal, typ: types.Boolean}, append(w.args, Arg{Key: "early", Value: "true"})
	}
	// The bounds of an earlier window are replaced.
	kept := slices.DeleteFunc(slices.Clone(q.outputs), func(o output) bool { return w.adds(o.name) })
	for _, c := range defines(w) {
		kept = append(kept, output{name: c.hint, column: c})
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

// adds reports whether the windows add a column with the given name.
func (w *timeWindows) adds(name string) bool {
	return slices.ContainsFunc(defines(w), func(c *column) bool { return c.hint == name })
}

func (w *timeWindows) refuseUngrouped() {
	refuse(w.at, "add GROUP BY window_start, window_end, and use these columns only in SELECT, HAVING and ORDER BY", "this use of a window of time")
}

// groupByWindow merges an aggregate with the timeWindows whose bounds it groups by. It returns nil if there are none.
func groupByWindow(a *aggregate) *windowAggregate {
	var (
		found *timeWindows
		read  = columnsOf(expressions(a)...)
		strip func(relation) relation
	)
	strip = func(r relation) relation {
		read = append(read, columnsOf(expressions(r)...)...)
		switch r := r.(type) {
		case *timeWindows:
			if found == nil && (slices.Contains(a.keys, r.start) || slices.Contains(a.keys, r.end)) {
				found = r
				return r.in
			}
		case *filter:
			return &filter{strip(r.in), r.conditions}
		case *derive:
			return &derive{strip(r.in), r.columns, r.values}
		case *join:
			if r.kind == innerJoin {
				return &join{r.kind, strip(r.left), strip(r.right), r.conditions, r.at}
			} else if r.kind != fullJoin {
				return &join{r.kind, strip(r.left), r.right, r.conditions, r.at}
			}
		}
		return r
	}
	grouped := *a
	if grouped.in = strip(a.in); found == nil {
		return nil
	}
	isBound := func(c *column) bool { return slices.Contains(defines(found), c) }
	if slices.ContainsFunc(read, isBound) {
		found.refuseUngrouped()
	}
	grouped.keys = slices.DeleteFunc(slices.Clone(a.keys), isBound)
	return &windowAggregate{&grouped, found}
}

// lowered is a relation whose steps exist already.
type lowered struct {
	stream
	time *column // which its reader needs for its windows
}

func (*lowered) isRelation() {}

func (l *lowerer) windowAggregate(r *windowAggregate, need *columnSet) stream {
	refuseEncodedState(r.aggregate)
	w, a := r.window, *r.aggregate
	in := l.lower(a.in, slices.Concat(a.keys, columnsOf(resultArgs(usedCalls(a.calls, need))...), []*column{w.time}))
	in = l.rename(w.at, in, w.adds)
	a.in = &lowered{in, w.time}
	out := l.aggregate(&a, need)
	step := l.nameStateful(&out, "window")
	step.At, step.Window = w.at, append(slices.Clone(w.args), Arg{Key: "time", Value: in.names[w.time]})
	for _, c := range defines(w) {
		out.fields, out.names[c] = append(out.fields, c.hint), c.hint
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
func checkStreamable(r relation) {
	refuseEncodedState(r)
	switch r := r.(type) {
	case *order:
		if isUnbounded(r) && (r.limit == 0 || len(r.keys) == 0) {
			refuse(r.at, "use both to keep the first rows, or sort the rows where they are read", "ORDER BY or LIMIT alone on an unbounded stream")
		}
	case *join:
		if r.kind == asOfJoin && isUnbounded(r.right) && !isUnbounded(r.left) {
			refuse(r.at, "follow the left side too", "an ASOF join of a bounded table with an unbounded stream")
		}
	}
}

// isEventStream reports whether r is unbounded, and its rows never change.
func isEventStream(r relation) bool {
	changes := readsChanges(r)
	walk(r, func(r relation) {
		switch r.(type) {
		case *aggregate, *order:
			changes = changes || isUnbounded(r)
		}
	})
	return !changes && isUnbounded(r)
}

// timeBounds limits the time of a join's right row, minus that of its left row.
type timeBounds struct {
	left, right *column
	low, high   time.Duration
}

// findTimeBounds returns the limits that the conditions of a join between two streams put on their times. The limits are
// inclusive, so the conditions must still be tested. It returns nil if there are none.
func findTimeBounds(j *join) *timeBounds {
	var found []*timeBounds
	leftColumns := setOf(outputs(j.left))
	for _, c := range factorAll(j.conditions) {
		operator := infix(c)
		if !slices.Contains([]string{"=", "<", "<=", ">", ">="}, operator) {
			continue
		}
		right, rightShift := shiftedTime(c.args[0])
		left, leftShift := shiftedTime(c.args[1])
		isUpper, isLower := operator[0] != '>', operator[0] != '<'
		if leftColumns.has[right] {
			left, right, leftShift, rightShift, isUpper, isLower = right, left, rightShift, leftShift, isLower, isUpper
		}
		if right == nil || !leftColumns.has[left] || leftColumns.has[right] {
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
		fail(j.at, hint, "the time interval of this join is empty")
	}
	return found[i]
}

// shiftedTime splits an expression into a time column and a constant that is added to it. The column is nil if the
// expression has another form.
func shiftedTime(s *scalar) (*column, time.Duration) {
	switch operator := infix(s); {
	case s.op == opColumn && s.typ.HasDate():
		return s.column, 0

	case operator == registry.AddMonths && s.args[1].literal == "0":
		return shiftedTime(s.args[0])
	case (operator == "+" || operator == "-") && s.args[1].op == opConstant && s.args[1].typ == types.Duration:
		nanoseconds, _ := evaluateWord(s.args[1])
		c, shift := shiftedTime(s.args[0])
		if operator == "-" {
			return c, shift - time.Duration(nanoseconds)
		}
		return c, shift + time.Duration(nanoseconds)
	}
	return nil, 0
}
