package rules

import (
	"sync"

	"github.com/runink/runink/pipeline/logical"
)

// StatisticsOf returns the estimates for a table whose fields are some columns of a relation.
func StatisticsOf(r logical.Relation, columns []*logical.Column) logical.Statistics {
	return &derivedStatistics{estimator: newEstimator(), rel: r, columns: columns, isKnown: sync.OnceValue(func() bool { return logical.HasKnownSize(r) })}
}

type derivedStatistics struct {
	estimator *estimator
	rel       logical.Relation
	columns   []*logical.Column
	isKnown   func() bool
}

// Rows implements logical.Statistics.
func (d *derivedStatistics) Rows() (float64, bool) { return d.estimator.Rows(d.rel), d.isKnown() }

// Distinct implements logical.Statistics. It describes the column's own table, so that a join can tell which share of the keys
// the relation has kept.
func (d *derivedStatistics) Distinct(field int) (float64, bool) {
	c := d.columns[field]
	return d.estimator.domain(c), c.Origin.Table != nil && d.isKnown()
}

// Selectivity implements logical.Statistics.
func (*derivedStatistics) Selectivity([]*logical.Expr) (float64, bool) { return 0, false }
