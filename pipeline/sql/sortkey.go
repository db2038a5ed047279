package sql

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/logical"
)

// Operators compare the words and bytes of vectors. A type whose values have another equality or order gets a sort key,
// which the operators use in place of the value.

// keyOf returns a value that operators compare like s.
func keyOf(s *logical.Expr) *logical.Expr {
	if !needsKey(s.Type) {
		return s
	}
	return call(s.At, registry.SortKey, s)
}

// needsKey reports whether a type has a sort key. JSON has none, because the databases disagree about its equality.
func needsKey(t types.Type) bool {
	return t == types.Interval || t.IsNested() && sortsAsText(t) && !t.Contains(types.JSONKind)
}

// comparableOperands returns two values that the engine compares as SQL compares l and r.
func comparableOperands(at offset, operator string, l, r *logical.Expr) (_, _ *logical.Expr) {
	if parsesAsOther(l, r) || parsesAsOther(r, l) {
		l, r = withLogicalType(l), withLogicalType(r)
		l, r = adapt(l, r), adapt(r, l)
	}
	l, r = sinceMidnight(l, r), sinceMidnight(r, l)
	if a, b := microsOf(l), microsOf(r); a != nil && b != nil {
		return a, b
	}
	needsCommonType := func(t types.Type) bool { return needsKey(t) || t == types.Time || t == types.UUID }
	if !needsCommonType(l.Type) && !needsCommonType(r.Type) {
		return l, r
	}
	common, ok := types.Common(l.Type, r.Type)
	if !ok {
		mismatch(at, "operator "+operator, l, r)
	}
	key := func(s *logical.Expr) *logical.Expr {
		if s.Type.Bare() != common {
			s = castByKernel(at, s, common)
		}
		return keyOf(s)
	}
	return key(l), key(r)
}

// sinceMidnight makes a time of day an interval if it is compared with one, as PostgreSQL does.
func sinceMidnight(s, other *logical.Expr) *logical.Expr {
	if s.Type == types.Time && other.Type == types.Interval {
		return castByKernel(s.At, s, other.Type)
	}
	return s
}

func needKeys(columns []*logical.Column) bool {
	return slices.ContainsFunc(columns, func(c *logical.Column) bool { return needsKey(c.Type) })
}

// groupByKeys returns a copy of a that groups by keys. GROUP BY tags becomes GROUP BY key(tags), with min_by(tags, key) AS tags.
func groupByKeys(a *logical.Aggregate) *logical.Aggregate {
	keyed := *a
	keyed.In, keyed.Keys = logical.Materialize(a.In, slicesx.Map(logical.Refs(a.At, a.Keys...), keyOf)...)
	for i, c := range a.Keys {
		if c != keyed.Keys[i] {
			keyed.Calls = append(slices.Clip(keyed.Calls), logical.Result{Column: c, Function: "min_by", Args: logical.Refs(a.At, c, keyed.Keys[i])})
		}
	}
	return &keyed
}

// partitionByKeys returns a copy of w that partitions by keys.
func partitionByKeys(w *logical.Window) *logical.Window {
	keyed := *w
	keyed.In, keyed.Keys = logical.Materialize(w.In, slicesx.Map(logical.Refs(w.At, w.Keys...), keyOf)...)
	return &keyed
}

// refuseEncodedState refuses sort keys and encoded elements of personal data where a stream may store them, because `runink forget`
// would not find a value in them.
func refuseEncodedState(r logical.Relation) {
	if _, isFilter := r.(*logical.Filter); isFilter {
		return
	}
	isPersonal := func(f plan.Field) bool { return f.PII != "" }
	mayBePersonal := func(c *logical.Column) bool {
		if t := c.Origin.Table; t != nil {
			return isPersonal(t.Fields[c.Origin.Field])
		}
		return logical.ReadsTable(r, func(t *logical.Table) bool { return slices.ContainsFunc(t.Fields, isPersonal) })
	}
	hidesPerson := func(s *logical.Expr) bool {
		isEncoded := slices.Contains([]string{registry.SortKey, registry.Sortable, registry.Encode}, s.Function())
		return isEncoded && s.Args[0].Type != types.Interval && slices.ContainsFunc(logical.ColumnsOf(s), mayBePersonal)
	}
	for _, s := range logical.Expressions(r) {
		if s.Contains(hidesPerson) && logical.IsUnbounded(r) {
			refuse(s.At, "it may hold personal data; use a member, or cast it to text or a number", "grouping, ordering, joining or collecting this value on an unbounded stream")
		}
	}
}
