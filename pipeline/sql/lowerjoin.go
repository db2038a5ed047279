package sql

import (
	"maps"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
)

// joinKeys returns the pairs of values that the engine can match for a condition, or nil if it must test each pair of rows.
func joinKeys(c *scalar, left, right *columnSet) [][2]*scalar {
	l, r, ok := sidesOf(c, left)
	if !ok || !right.covers(r) || r.constant {
		return nil
	}
	if l.typ.IsNumber() { // The engine's joins compare exactly, but SQL converts an integer to a float first.
		if l.typ.Kind == types.FloatKind || r.typ.Kind == types.FloatKind {
			l, r = cast(c.at, l, types.Float64), cast(c.at, r, types.Float64)
		}
	} else if !areHeldAlike(l.typ, r.typ) {
		return nil
	}
	if c.op == opEqual || !l.nullable() || !r.nullable() {
		return [][2]*scalar{{l, r}}
	}
	return [][2]*scalar{{isNull(l), isNull(r)}, {coalesce(c.at, l, zero(l.typ, c.at)), coalesce(c.at, r, zero(r.typ, c.at))}}
}

// The left side of a join is indexed instead of the right side if that has at least swapRows rows, and swapFactor times
// as many as the left side.
const (
	swapRows   = 100_000
	swapFactor = 3
)

// rightJoin is a left join whose sides lowering has swapped. It never appears in a tree.
const rightJoin joinKind = "right"

// chooseBuildSide keeps the engine from holding a large right side in memory, for the joins whose sides the join order
// cannot swap.
func (l *lowerer) chooseBuildSide(j *join) (*join, plan.BuildSide) {
	const mostKeys = 0.5
	switch {
	case isUnbounded(j) || !hasKnownSize(j):
		return j, ""
	case l.rows(j.right) < max(swapRows, swapFactor*l.rows(j.left)):
		return j, plan.BuildRight
	}
	// Filtering the right side by the left side's keys helps only if it lacks most of them.
	swapped := &join{semiJoin, j.right, j.left, j.conditions, j.at}
	if j.kind != fullJoin && (j.kind != leftJoin || l.fanOut(swapped) < mostKeys) || slices.ContainsFunc(j.conditions, func(c *scalar) bool { return c.canFail }) {
		return j, plan.BuildLeft
	}
	if swapped.kind = fullJoin; j.kind == leftJoin {
		swapped.kind = rightJoin
	}
	return swapped, plan.BuildRight
}

// joinSide lowers one side of a join, and returns the columns of its keys. A join drops the keys of its right side, and
// a right or full join puts them into the keys of its left side. Such keys are copies, unless nothing else needs them.
func (l *lowerer) joinSide(at offset, r relation, keys []*scalar, carried []*column, changesKeys bool) (stream, []*column) {
	var keyColumns, computed []*column
	var values []*scalar
	for _, value := range keys {
		key := value.column
		if key == nil || slices.Contains(keyColumns, key) || changesKeys && slices.Contains(carried, key) {
			key = &column{hint: "key"}
			computed, values = append(computed, key), append(values, value)
		}
		keyColumns = append(keyColumns, key)
	}
	own := setOf(outputs(r)).among(carried)
	s := l.derive(l.lower(r, slices.Concat(own, columnsOf(keys...))), computed, values)
	if changesKeys || l.streaming { // A join of two streams keeps all columns in its state.
		s = l.keep(at, s, slices.Concat(own, keyColumns))
	}
	return s, keyColumns
}

// split returns the keys of each side of a join, and the conditions that must be tested for each pair of rows.
func (j *join) split() (leftKeys, rightKeys, tests []*scalar) {
	left, right := setOf(outputs(j.left)), setOf(outputs(j.right))
	for _, c := range j.conditions {
		pairs := joinKeys(c, left, right)
		for _, pair := range pairs {
			leftKeys, rightKeys = append(leftKeys, pair[0]), append(rightKeys, pair[1])
		}
		if pairs == nil {
			tests = append(tests, c)
		}
	}
	return leftKeys, rightKeys, tests
}

func (l *lowerer) join(j *join, needed []*column) stream {
	j, build := l.chooseBuildSide(j)
	leftValues, rightValues, tests := j.split()
	at, kind, testKey, carried := j.at, string(j.kind), "where", slices.Concat(needed, columnsOf(tests...))
	if len(j.conditions) > 0 {
		at = j.conditions[0].at
	}
	var bounds *timeBounds
	isTemporal := j.kind == asOfJoin && l.streaming && isUnbounded(j.right)
	if isTemporal {
		carried = append(carried, operationColumns(j.right)...)
	} else if l.streaming && isUnbounded(j.right) && j.kind != fullJoin && isEventStream(j.left) && isEventStream(j.right) {
		bounds = findTimeBounds(j)
	}
	if bounds != nil {
		carried = append(carried, bounds.left, bounds.right)
	}
	if j.kind == asOfJoin {
		kind, testKey = string(leftJoin), "asof"
	}
	keyed := len(leftValues) > 0
	if !keyed && j.kind == innerJoin && bounds == nil {
		kind = "cross"
	} else if !keyed {
		leftValues, rightValues = []*scalar{intLiteral(0, at)}, []*scalar{intLiteral(0, at)}
	}
	left, leftKeys := l.joinSide(at, j.left, leftValues, carried, j.kind == fullJoin || j.kind == rightJoin)
	right, rightKeys := l.joinSide(at, j.right, rightValues, carried, true)
	right = l.rename(at, right, func(name string) bool { return slices.Contains(left.fields, name) })

	args, names := []Arg{{Key: "with", Value: right.name}, {Key: "kind", Value: kind}}, maps.Clone(left.names)
	for _, c := range setOf(outputs(j.right)).among(carried) {
		names[c] = right.names[c]
	}
	var on []string
	for i := range leftKeys {
		on = append(on, left.names[leftKeys[i]]+"="+right.names[rightKeys[i]])
	}
	if len(on) > 0 {
		args = append(args, list("on", on))
	}
	if len(tests) > 0 {
		args = append(args, Arg{Key: testKey, Value: l.printer(names).text(and(tests...))})
	}
	out := l.add(at, "join", left, args...)
	l.label(labelOfAll(j.conditions))
	step := &l.steps[len(l.steps)-1]
	step.Build, step.Parallel, step.Lookup = build, keyed, left.unbounded && !right.unbounded
	if bounds != nil {
		step.Args = append(step.Args, list("within", []string{bounds.low.String(), bounds.high.String()}))
		l.nameStateful(&out, "join").Window = []Arg{list("time", []string{names[bounds.left], names[bounds.right]})}
	} else if right.unbounded {
		l.nameStateful(&out, "join")
	}
	if isTemporal {
		rowTime, versionTime := j.eventTimes(tests[0])
		step.Window, step.Ordered = []Arg{list("time", []string{names[rowTime], names[versionTime]})}, true
	}
	if !j.kind.onlyFilters() {
		dropped := right.namesOf(rightKeys)
		out.names, out.fields = names, append(out.fields, slices.DeleteFunc(slices.Clone(right.fields), func(name string) bool { return slices.Contains(dropped, name) })...)
	}
	return out
}
