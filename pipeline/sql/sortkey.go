package sql

import (
	"slices"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
)

// Operators compare the words and bytes of vectors. A type whose values have another equality or order gets a sort key,
// which the operators use in place of the value.

// keyOf returns a value that operators compare like s.
func keyOf(s *scalar) *scalar {
	if !needsKey(s.typ) {
		return s
	}
	return call(s.at, registry.SortKey, s)
}

// needsKey reports whether a type has a sort key. JSON has none, because the databases disagree about its equality.
func needsKey(t types.Type) bool {
	return t == types.Interval || t.IsNested() && sortsAsText(t) && !t.Contains(types.JSONKind)
}

// comparableOperands returns two values that the engine compares as SQL compares l and r.
func comparableOperands(at offset, operator string, l, r *scalar) (_, _ *scalar) {
	if parsesAsOther(l, r) || parsesAsOther(r, l) {
		l, r = withLogicalType(l), withLogicalType(r)
		l, r = adapt(l, r), adapt(r, l)
	}
	needsCommonType := func(t types.Type) bool { return needsKey(t) || t == types.Time || t == types.UUID }
	if !needsCommonType(l.typ) && !needsCommonType(r.typ) {
		return l, r
	}
	common, ok := types.Common(l.typ, r.typ)
	if !ok {
		mismatch(at, "operator "+operator, l, r)
	}
	key := func(s *scalar) *scalar {
		if s.typ.Bare() != common {
			s = castByKernel(at, s, common)
		}
		return keyOf(s)
	}
	return key(l), key(r)
}

func needKeys(columns []*column) bool {
	return slices.ContainsFunc(columns, func(c *column) bool { return needsKey(c.typ) })
}

// withKeys returns a copy of a that groups by keys. GROUP BY tags becomes GROUP BY key(tags), with min_by(tags, key) AS tags.
func (a *aggregate) withKeys() *aggregate {
	keyed := *a
	keyed.in, keyed.keys = materialize(a.in, mapAll(refs(a.at, a.keys...), keyOf)...)
	for i, c := range a.keys {
		if c != keyed.keys[i] {
			keyed.calls = append(slices.Clip(keyed.calls), result{c, "min_by", refs(a.at, c, keyed.keys[i])})
		}
	}
	return &keyed
}

// withKeys returns a copy of w that partitions by keys.
func (w *window) withKeys() *window {
	keyed := *w
	keyed.in, keyed.keys = materialize(w.in, mapAll(refs(w.at, w.keys...), keyOf)...)
	return &keyed
}

// refuseEncodedState refuses sort keys and encoded elements where a stream may store them, because `runink forget` would
// not find a value in them.
func refuseEncodedState(r relation) {
	if _, isFilter := r.(*filter); isFilter {
		return
	}
	for _, s := range expressions(r) {
		isEncoded := s.contains(func(part *scalar) bool {
			return slices.Contains([]string{registry.SortKey, registry.Sortable, registry.Encode}, part.function())
		})
		if isEncoded && isUnbounded(r) {
			refuse(s.at, "use a member, or cast it to text or a number", "grouping, ordering, joining or collecting this value on an unbounded stream")
		}
	}
}
