package rules

import (
	"math"
	"slices"

	"github.com/runink/runink/pipeline/logical"
)

// estimator estimates the sizes of optimized trees. Statistics may have to be read from files, so it asks for each only
// when it is needed, and only once.
type estimator struct {
	sizes   map[logical.Relation]float64
	domains map[logical.Origin]float64
}

func newEstimator() *estimator {
	return &estimator{map[logical.Relation]float64{}, map[logical.Origin]float64{}}
}

// Rows returns the estimated number of rows of a relation, which is at least 1.
func (e *estimator) Rows(r logical.Relation) float64 {
	if e.sizes[r] == 0 {
		e.sizes[r] = clampRows(e.computeRows(r))
	}
	return e.sizes[r]
}

// clampRows keeps the products of sizes finite.
func clampRows(rows float64) float64 { return min(max(rows, 1), 1e25) }

func (e *estimator) computeRows(r logical.Relation) float64 {
	switch r := r.(type) {
	case *logical.Scan:
		return r.Table.Rows()
	case *logical.Explode:
		const elementsPerList = 4
		return elementsPerList * e.Rows(r.In)
	case *logical.WorkingTable:
		return workingRows
	case *logical.Recursive:
		const iterations = 10
		return e.Rows(r.Inputs[0]) + iterations*e.Rows(r.Inputs[1])
	case *logical.Series:
		return float64(r.Rows)
	case *logical.Step:
		// The planner has no samples, and its guesses keep too many rows of a join. The next join would then build on its larger side.
		const unsampledShare = 0.25
		if j, ok := r.In.(*logical.Join); ok && (j.Kind == logical.InnerJoin || j.Kind == logical.SemiJoin) {
			return unsampledShare * e.Rows(j)
		}
	case *logical.Reuse:
		return e.Rows(r.Of.Rel)
	case *logical.Filter:
		if s, ok := r.In.(*logical.Scan); ok {
			if share, known := s.Table.Statistics.Selectivity(r.Conditions); known {
				return e.Rows(s) * share
			}
		}
		return e.Rows(r.In) * guessSelectivity(r.Conditions...)
	case *logical.Subtotals:
		sum := 0.0
		for _, keys := range r.Levels {
			sum += e.groups(r.In, keys)
		}
		return sum
	case *logical.Aggregate:
		return e.groups(r.In, r.Keys)
	case *logical.Order:
		if r.Limit > 0 {
			return min(e.Rows(r.In), float64(r.Limit))
		}
	case *logical.Union, *logical.Opaque:
		sum := 0.0
		for _, in := range logical.Inputs(r) {
			sum += e.Rows(in)
		}
		return sum
	case *logical.Join: // The join order records better estimates for the joins that it builds.
		return e.Rows(r.Left) * e.fanOut(r)
	}
	return e.Rows(logical.Inputs(r)[0])
}

// domain returns the number of distinct values that a column has in its table. It is infinite for a computed column.
func (e *estimator) domain(c *logical.Column) float64 {
	t := c.Origin.Table
	if t == nil {
		return math.Inf(1)
	}
	if e.domains[c.Origin] == 0 {
		distinct, known := t.Statistics.Distinct(c.Origin.Field)
		if !known {
			distinct = t.Rows()
		}
		e.domains[c.Origin] = max(distinct, 1)
	}
	return e.domains[c.Origin]
}

// groups returns the number of distinct combinations of some columns of a relation.
func (e *estimator) groups(r logical.Relation, keys []*logical.Column) float64 {
	const computedValues = 1000
	if len(keys) == 0 {
		return 1
	}
	groups := 1.0
	for _, k := range keys {
		if k.Origin.Table == nil {
			groups *= computedValues
		} else {
			groups *= e.distinct(r, k)
		}
	}
	return min(groups, e.Rows(r))
}

// keyDomain returns the number of values that a join's key can have, given its columns on all sides. It assumes that
// the values of a foreign key are among those of the primary key. The result is infinite if nothing is known.
func (e *estimator) keyDomain(columns []*logical.Column) float64 {
	domain := math.Inf(1)
	for _, c := range columns {
		domain = min(domain, e.domain(c))
	}
	return domain
}

// unmatchedKeys returns the number of values that a key has in some rows, if that can exceed keyDomain. A calendar,
// for example, has many more days than the sales that refer to it. Otherwise it returns 0.
func (e *estimator) unmatchedKeys(foreign, primary *logical.Column, rows float64) float64 {
	// An integer's domain is its range, so a sparse foreign key looks unique. A key that repeats is certainly foreign.
	if foreign.Origin.Table == nil || primary.Origin.Table == nil || 2*e.domain(foreign) > foreign.Origin.Table.Rows() || e.domain(primary) < primary.Origin.Table.Rows() {
		return 0
	}
	return min(rows, e.domain(primary))
}

// distinct returns the number of values of a column in a relation. Unlike domain, it considers the filters of its table.
func (e *estimator) distinct(r logical.Relation, c *logical.Column) float64 {
	values := e.domain(c)
	logical.Walk(r, func(node logical.Relation) {
		f, ok := node.(*logical.Filter)
		if !ok {
			return
		}
		if s, ok := f.In.(*logical.Scan); ok && slices.Contains(s.Columns, c) {
			values = min(values, e.Rows(f))
			if len(conditionsOn(c, f.Conditions)) == len(f.Conditions) {
				values = max(1, min(values, e.domain(c)*e.Rows(f)/e.Rows(s)))
			}
		}
	})
	return values
}

// smallestTable returns the size of the smallest table that some columns come from, or infinity. It limits the number
// of values of a composite key, whose columns are rarely independent.
func smallestTable(columns []*logical.Column) float64 {
	rows := math.Inf(1)
	for _, c := range columns {
		if t := c.Origin.Table; t != nil {
			rows = min(rows, t.Rows())
		}
	}
	return rows
}

// keyCombinations returns the number of values that the keys of a join can have together, and its other conditions.
func (e *estimator) keyCombinations(j *logical.Join) (combinations float64, others []*logical.Expr) {
	right, limit := logical.SetOf(logical.Outputs(j.Right)), 1.0
	combinations = 1
	for _, c := range j.Conditions {
		if _, _, isKey := logical.SidesOf(c, right); isKey {
			combinations, limit = combinations*e.keyDomain(logical.ColumnsOf(c)), max(limit, smallestTable(logical.ColumnsOf(c)))
		} else {
			others = append(others, c)
		}
	}
	if combinations = min(combinations, limit); math.IsInf(combinations, 1) {
		combinations = e.Rows(j.Right)
	}
	return combinations, others
}

// fanOut returns the number of rows that a join produces for each row of its left side, which it does not examine.
func (e *estimator) fanOut(j *logical.Join) float64 {
	const leastUnmatched = 0.1
	combinations, others := e.keyCombinations(j)
	matches := e.Rows(j.Right) / combinations * guessSelectivity(others...)
	if f, ok := j.Right.(*logical.Filter); ok && j.Kind.OnlyFilters() {
		if a, ok := f.In.(*logical.Aggregate); ok && len(a.Keys) == 1 { // There is at most one group for each key, however many were estimated.
			matches = min(matches, guessSelectivity(f.Conditions...))
		}
	}
	switch j.Kind {
	case logical.InnerJoin:
		return matches
	case logical.SemiJoin:
		return min(matches, 1)
	case logical.AntiJoin:
		return max(1-matches, leastUnmatched)
	case logical.AsOfJoin:
		return 1
	}
	return max(matches, 1)
}

// guessSelectivity guesses the share of the rows that satisfy all conditions, from their form alone.
func guessSelectivity(conditions ...*logical.Expr) float64 {
	const equality, other = 0.1, 0.3
	share := 1.0
	for _, c := range conditions {
		switch c.Op {
		case logical.OpAnd:
			share *= guessSelectivity(c.Args...)
		case logical.OpOr:
			share *= min(guessSelectivity(c.Args[0])+guessSelectivity(c.Args[1]), 1)
		case logical.OpNot:
			share *= 1 - guessSelectivity(c.Args[0])/2
		case logical.OpEqual, logical.OpSame, logical.OpIsNull:
			share *= equality
		default:
			share *= other
		}
	}
	return share
}
