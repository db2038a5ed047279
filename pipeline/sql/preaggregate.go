package sql

import (
	"slices"

	"github.com/runink/runink/internal/types"
)

// combiners maps each aggregate function that can be computed in two stages to the function of the second stage.
var combiners = map[string]string{"count": "sum", "sum": "sum", "min": "min", "max": "max"}

// preaggregation is a way to aggregate the rows of one relation before they are joined.
type preaggregation struct {
	in   relation
	keys []*column // all columns of in that the nodes above it read
	// optional is true if in is on the right side of a left join, which adds rows that no group stands for.
	optional bool
	// rebuild returns the input of the original aggregate, with groups in place of in.
	rebuild func(groups relation) relation
}

// preaggregate splits an optimized aggregate in two, if grouping first leaves few rows to join. In a star schema, the
// facts are then grouped by their foreign keys instead of by the texts of the dimensions. The method is that of Yan and
// Larson, "Eager Aggregation and Lazy Aggregation" (1995).
func (o *optimizer) preaggregate(a *aggregate) *aggregate {
	args := resultArgs(a.calls)
	if len(a.keys) == 0 || !allMayMove(args) || slices.ContainsFunc(a.calls, func(c result) bool { return combiners[c.function] == "" }) {
		return a
	}
	p := o.findPreaggregation(a)
	if p == nil {
		return a
	}
	first, second := &aggregate{in: p.in, keys: p.keys, at: a.at}, &aggregate{keys: a.keys, at: a.at}
	for _, c := range a.calls {
		partial := new(*c.column)
		value := columnRef(partial, a.at)
		if partial.nullable = true; p.optional && c.isCount() { // count(*) counts a row without a match, and count(x) does not.
			value = coalesce(a.at, value, intLiteral(int64(1-len(c.args)), a.at))
		}
		first.calls = append(first.calls, result{partial, c.function, c.args})
		second.calls = append(second.calls, result{c.column, combiners[c.function], []*scalar{value}})
	}
	second.in = p.rebuild(first)
	return second
}

// findPreaggregation follows the arguments of an aggregate down through its joins. It returns the lowest place at which
// grouping pays off, or nil.
func (o *optimizer) findPreaggregation(a *aggregate) (best *preaggregation) {
	args, read := resultArgs(a.calls), slices.Clone(a.keys)
	hasArgs := func(r relation) bool {
		return len(setOf(outputs(r)).among(columnsOf(args...))) == len(columnsOf(args...))
	}
	p := preaggregation{in: a.in, rebuild: func(r relation) relation { return r }}
	// An expression that failed for a group would reject all its rows as one.
	for !slices.ContainsFunc(expressions(p.in), func(s *scalar) bool { return s.canFail }) {
		read = append(read, columnsOf(expressions(p.in)...)...)
		above := p.rebuild
		switch r := p.in.(type) {
		case *derive:
			p.in, p.rebuild = r.in, func(in relation) relation { return above(&derive{in, r.columns, r.values}) }
			continue
		case *join:
			switch {
			case r.kind != innerJoin && r.kind != leftJoin || !hasKnownSize(r) && !readsChanges(r):
				return best
			case hasArgs(r.left):
				p.in, p.rebuild = r.left, func(in relation) relation { return above(&join{r.kind, in, r.right, r.conditions, r.at}) }
			case hasArgs(r.right) && !slices.ContainsFunc(args, func(s *scalar) bool { return s.op != opColumn }):
				p.in, p.rebuild = r.right, func(in relation) relation { return above(&join{r.kind, r.left, in, r.conditions, r.at}) }
				p.optional = p.optional || r.kind == leftJoin
			default:
				return best
			}
		default:
			return best
		}
		p.keys = setOf(setOf(outputs(p.in)).among(read)).list
		if canPreaggregateBy(p.keys) && o.paysOff(&p, a) {
			best = new(p)
		}
	}
	return best
}

// paysOff reports whether p is likely to make a cheaper.
func (o *optimizer) paysOff(p *preaggregation, a *aggregate) bool {
	if readsChanges(a.in) {
		// Changing tables have no statistics, but a single key is usually a foreign key. The join then stores one row
		// for each key instead of all rows. Partial sums of floats would be rounded, and incremental sums are exact.
		return readsChanges(p.in) && len(p.keys) == 1 &&
			!slices.ContainsFunc(a.calls, func(c result) bool { return c.function == "sum" && hasFloat(c.args) })
	}
	const minRows, rowsPerGroup, maxExtraRows = 100_000, 8, 1.5
	rows := o.rows(p.in)
	return rows >= minRows && rows <= maxExtraRows*o.rows(a.in) && rows >= rowsPerGroup*o.groups(p.in, p.keys)
}

// canPreaggregateBy reports whether the number of groups can be estimated, and whether the keys of a group are identical.
// Those of a float are not, because 0 equals -0.
func canPreaggregateBy(keys []*column) bool {
	return len(keys) > 0 && !needKeys(keys) && !slices.ContainsFunc(keys, func(c *column) bool {
		return c.origin.table == nil || c.typ.Kind == types.FloatKind || isJSON(c.typ)
	})
}
