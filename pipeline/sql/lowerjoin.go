package sql

import (
	"maps"
	"slices"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
)

// joinKeys returns the pairs of values that the engine can match for a condition, or nil if it must test each pair of rows.
func joinKeys(c *logical.Expr, left, right *logical.ColumnSet) [][2]*logical.Expr {
	l, r, ok := logical.SidesOf(c, left)
	if !ok || !right.Covers(r) || r.Constant {
		return nil
	}
	if l.Type.IsNumber() { // The engine's joins compare exactly, but SQL converts an integer to a float first.
		if l.Type.Kind == types.FloatKind || r.Type.Kind == types.FloatKind {
			l, r = cast(c.At, l, types.Float64), cast(c.At, r, types.Float64)
		}
	} else if !logical.AreHeldAlike(l.Type, r.Type) {
		return nil
	}
	if c.Op == logical.OpEqual || !l.Nullable() || !r.Nullable() {
		return [][2]*logical.Expr{{l, r}}
	}
	return [][2]*logical.Expr{{isNull(l), isNull(r)}, {coalesce(c.At, l, zero(l.Type, c.At)), coalesce(c.At, r, zero(r.Type, c.At))}}
}

// joinSide lowers one side of a join, and returns the columns of its keys. A join drops the keys of its right side, and
// a right or full join puts them into the keys of its left side. Such keys are copies, unless nothing else needs them.
func (l *lowerer) joinSide(at offset, r logical.Relation, keys []*logical.Expr, carried []*logical.Column, changesKeys bool) (stream, []*logical.Column) {
	var keyColumns, computed []*logical.Column
	var values []*logical.Expr
	for _, value := range keys {
		key := value.Column
		if key == nil || slices.Contains(keyColumns, key) || changesKeys && slices.Contains(carried, key) {
			key = &logical.Column{Hint: "key"}
			computed, values = append(computed, key), append(values, value)
		}
		keyColumns = append(keyColumns, key)
	}
	own := logical.SetOf(logical.Outputs(r)).Among(carried)
	s := l.derive(l.lower(r, slices.Concat(own, logical.ColumnsOf(keys...))), computed, values)
	if changesKeys || l.streaming { // A join of two streams keeps all columns in its state.
		s = l.keep(at, s, slices.Concat(own, keyColumns))
	}
	return s, keyColumns
}

// splitConditions returns the keys of each side of a join, and the conditions that must be tested for each pair of rows.
func splitConditions(j *logical.Join) (leftKeys, rightKeys, tests []*logical.Expr) {
	left, right := logical.SetOf(logical.Outputs(j.Left)), logical.SetOf(logical.Outputs(j.Right))
	for _, c := range j.Conditions {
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

func (l *lowerer) join(j *logical.Join, needed []*logical.Column) stream {
	j, build := l.BuildSide(j)
	leftValues, rightValues, tests := splitConditions(j)
	at, kind, testKey, carried := j.At, string(j.Kind), "where", slices.Concat(needed, logical.ColumnsOf(tests...))
	if len(j.Conditions) > 0 {
		at = j.Conditions[0].At
	}
	var bounds *timeBounds
	isTemporal := j.Kind == logical.AsOfJoin && l.streaming && logical.IsUnbounded(j.Right)
	if isTemporal {
		carried = append(carried, operationColumns(j.Right)...)
	} else if l.streaming && logical.IsUnbounded(j.Right) && j.Kind != logical.FullJoin && isEventStream(j.Left) && isEventStream(j.Right) {
		bounds = findTimeBounds(j)
	}
	if bounds != nil && bounds.low == bounds.high && l.TimesAsKeys {
		bounds = nil
	}
	if bounds != nil {
		carried = append(carried, bounds.left, bounds.right)
	}
	if j.Kind == logical.AsOfJoin {
		kind, testKey = string(logical.LeftJoin), "asof"
	}
	keyed := len(leftValues) > 0
	if !keyed && j.Kind == logical.InnerJoin && bounds == nil {
		kind = "cross"
	} else if !keyed {
		leftValues, rightValues = []*logical.Expr{logical.IntLiteral(0, at)}, []*logical.Expr{logical.IntLiteral(0, at)}
	}
	left, leftKeys := l.joinSide(at, j.Left, leftValues, carried, j.Kind == logical.FullJoin || j.Kind == logical.RightJoin)
	right, rightKeys := l.joinSide(at, j.Right, rightValues, carried, true)
	right = l.rename(at, right, func(name string) bool { return slices.Contains(left.fields, name) })

	args, names := []Arg{{Key: "with", Value: right.name}, {Key: "kind", Value: kind}}, maps.Clone(left.names)
	for _, c := range logical.SetOf(logical.Outputs(j.Right)).Among(carried) {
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
		args = append(args, Arg{Key: testKey, Value: l.printer(names).Text(logical.And(tests...))})
	}
	out := l.add(at, "join", left, args...)
	l.label(logical.LabelOfAll(j.Conditions))
	step := &l.steps[len(l.steps)-1]
	step.Build, step.Parallel, step.Lookup = build, keyed, left.unbounded && !right.unbounded
	if bounds != nil {
		step.Args = append(step.Args, list("within", []string{bounds.low.String(), bounds.high.String()}))
		l.nameStateful(&out, "join").Window = []Arg{list("time", []string{names[bounds.left], names[bounds.right]})}
	} else if right.unbounded {
		l.nameStateful(&out, "join")
	}
	if isTemporal {
		rowTime, versionTime := eventTimes(j, tests[0])
		step.Window, step.Ordered = []Arg{list("time", []string{names[rowTime], names[versionTime]})}, true
	}
	if !j.Kind.OnlyFilters() {
		dropped := right.namesOf(rightKeys)
		out.names, out.fields = names, append(out.fields, slicesx.Without(right.fields, func(name string) bool { return slices.Contains(dropped, name) })...)
	}
	return out
}
