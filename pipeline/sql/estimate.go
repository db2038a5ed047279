package sql

import (
	"math"
	"slices"
	"strconv"
)

// origin is the field of a table that a column's values come from.
type origin struct {
	table *Table
	field int
}

// unknownRows is the assumed size of a table without statistics.
const unknownRows = 1e6

func (t *Table) rows() float64 {
	if rows, known := t.Statistics.Rows(); known {
		return max(rows, 1)
	}
	return unknownRows
}

// estimator estimates the sizes of optimized trees. Statistics may have to be read from files, so it asks for each only
// when it is needed, and only once.
type estimator struct {
	sizes   map[relation]float64
	domains map[origin]float64
	sampled map[sampledCondition]float64
}

type sampledCondition struct {
	table *Table
	text  string
}

func newEstimator() *estimator {
	return &estimator{map[relation]float64{}, map[origin]float64{}, map[sampledCondition]float64{}}
}

// rows returns the estimated number of rows of a relation, which is at least 1.
func (e *estimator) rows(r relation) float64 {
	if e.sizes[r] == 0 {
		e.sizes[r] = clampRows(e.computeRows(r))
	}
	return e.sizes[r]
}

// clampRows keeps the products of sizes finite.
func clampRows(rows float64) float64 { return min(max(rows, 1), 1e25) }

func (e *estimator) computeRows(r relation) float64 {
	switch r := r.(type) {
	case *scan:
		return r.table.rows()
	case *explode:
		const elementsPerList = 4
		return elementsPerList * e.rows(r.in)
	case *series:
		return float64(r.rows)
	case *reuse:
		return e.rows(r.of.rel)
	case *filter:
		if s, ok := r.in.(*scan); ok {
			return e.rows(s) * e.sample(s.table, r.conditions)
		}
		return e.rows(r.in) * guessSelectivity(r.conditions...)
	case *subtotals:
		sum := 0.0
		for _, keys := range r.levels {
			sum += e.groups(r.in, keys)
		}
		return sum
	case *aggregate:
		return e.groups(r.in, r.keys)
	case *order:
		if r.limit > 0 {
			return min(e.rows(r.in), float64(r.limit))
		}
	case *union:
		sum := 0.0
		for _, in := range r.inputs {
			sum += e.rows(in)
		}
		return sum
	case *join: // The join order records better estimates for the joins that it builds.
		return e.rows(r.left) * e.fanOut(r)
	}
	return e.rows(inputs(r)[0])
}

// sample returns the share of a table's rows that satisfy some conditions. They are tested together, because they are
// often correlated.
func (e *estimator) sample(t *Table, conditions []*scalar) float64 {
	names, fields := map[*column]string{}, map[int]string{}
	for _, c := range columnsOf(conditions...) {
		names[c] = "c" + strconv.Itoa(c.origin.field)
		fields[c.origin.field] = names[c]
	}
	key := sampledCondition{t, printer{names: names}.text(and(conditions...))}
	share, known := e.sampled[key]
	if !known {
		share, known = t.Statistics.Selectivity(key.text, fields)
	}
	if !known {
		share = guessSelectivity(conditions...)
	}
	e.sampled[key] = share
	return share
}

// domain returns the number of distinct values that a column has in its table. It is infinite for a computed column.
func (e *estimator) domain(c *column) float64 {
	t := c.origin.table
	if t == nil {
		return math.Inf(1)
	}
	if e.domains[c.origin] == 0 {
		distinct, known := t.Statistics.Distinct(c.origin.field)
		if !known {
			distinct = t.rows()
		}
		e.domains[c.origin] = max(distinct, 1)
	}
	return e.domains[c.origin]
}

// groups returns the number of distinct combinations of some columns of a relation.
func (e *estimator) groups(r relation, keys []*column) float64 {
	const computedValues = 1000
	if len(keys) == 0 {
		return 1
	}
	groups := 1.0
	for _, k := range keys {
		if k.origin.table == nil {
			groups *= computedValues
		} else {
			groups *= e.domain(k)
		}
	}
	return min(groups, e.rows(r))
}

// keyDomain returns the number of values that a join's key can have, given its columns on all sides. It assumes that
// the values of a foreign key are among those of the primary key. The result is infinite if nothing is known.
func (e *estimator) keyDomain(columns []*column) float64 {
	domain := math.Inf(1)
	for _, c := range columns {
		domain = min(domain, e.domain(c))
	}
	return domain
}

// smallestTable returns the size of the smallest table that some columns come from, or infinity. It limits the number
// of values of a composite key, whose columns are rarely independent.
func smallestTable(columns []*column) float64 {
	rows := math.Inf(1)
	for _, c := range columns {
		if t := c.origin.table; t != nil {
			rows = min(rows, t.rows())
		}
	}
	return rows
}

// keyCombinations returns the number of values that the keys of a join can have together, and its other conditions.
func (e *estimator) keyCombinations(j *join) (combinations float64, others []*scalar) {
	right, limit := setOf(outputs(j.right)), 1.0
	combinations = 1
	for _, c := range j.conditions {
		if _, _, isKey := sidesOf(c, right); isKey {
			combinations, limit = combinations*e.keyDomain(columnsOf(c)), max(limit, smallestTable(columnsOf(c)))
		} else {
			others = append(others, c)
		}
	}
	if combinations = min(combinations, limit); math.IsInf(combinations, 1) {
		combinations = e.rows(j.right)
	}
	return combinations, others
}

// fanOut returns the number of rows that a join produces for each row of its left side, which it does not examine.
func (e *estimator) fanOut(j *join) float64 {
	const leastUnmatched = 0.1
	combinations, others := e.keyCombinations(j)
	matches := e.rows(j.right) / combinations * guessSelectivity(others...)
	if f, ok := j.right.(*filter); ok && j.kind.onlyFilters() {
		if a, ok := f.in.(*aggregate); ok && len(a.keys) == 1 { // There is at most one group for each key, however many were estimated.
			matches = min(matches, guessSelectivity(f.conditions...))
		}
	}
	switch j.kind {
	case innerJoin:
		return matches
	case semiJoin:
		return min(matches, 1)
	case antiJoin:
		return max(1-matches, leastUnmatched)
	case asOfJoin:
		return 1
	}
	return max(matches, 1)
}

// guessSelectivity guesses the share of the rows that satisfy all conditions, from their form alone.
func guessSelectivity(conditions ...*scalar) float64 {
	const equality, other = 0.1, 0.3
	share := 1.0
	for _, c := range conditions {
		switch c.op {
		case opAnd:
			share *= guessSelectivity(c.args...)
		case opOr:
			share *= min(guessSelectivity(c.args[0])+guessSelectivity(c.args[1]), 1)
		case opNot:
			share *= 1 - guessSelectivity(c.args[0])/2
		case opEqual, opSame, opIsNull:
			share *= equality
		default:
			share *= other
		}
	}
	return share
}

// readsTable reports whether a relation reads a table for which f returns true.
func readsTable(r relation, f func(*Table) bool) bool {
	seen := map[relation]bool{}
	var visit func(relation) bool
	visit = func(r relation) bool {
		if seen[r] {
			return false
		}
		seen[r] = true
		switch r := r.(type) {
		case *scan:
			return f(r.table)
		case *reuse:
			return visit(r.of.rel)
		}
		return slices.ContainsFunc(inputs(r), visit)
	}
	return visit(r)
}

func isUnbounded(r relation) bool { return readsTable(r, func(t *Table) bool { return t.Unbounded }) }

// hasKnownSize reports whether the estimate of a relation rests on the real sizes of its tables.
func hasKnownSize(r relation) bool {
	return !readsTable(r, func(t *Table) bool {
		_, known := t.Statistics.Rows()
		return !known
	})
}
