package planner

import (
	"fmt"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/operator"
)

// Pushed is a filter or a join that lets a source skip row groups.
type Pushed struct {
	Step *Block
	// Columns maps the step's first input to the source's columns.
	Columns ColumnMap
}

// pushFilters finds the filters and joins that all rows of a columnar source must pass. The source can then skip row
// groups based on their min/max statistics. Nothing is pushed down if a contract or quality rule has to check every
// row.
func pushFilters(s *Slice, files Files) {
	for _, b := range s.Blocks {
		if b.Kind != plan.KindSource || !files.CanSkipRowGroups(b.Block) || len(b.Rules) > 0 || slices.ContainsFunc(b.Quality, plan.Quality.ReadsRows) {
			continue
		}
		mapped := identityMap(b.Use)
		for e := range chain(onlyReader(b)) {
			if mapped = mapped.along(e); canExclude(e.Dst, mapped) {
				b.Pushed = append(b.Pushed, Pushed{e.Dst, mapped})
				b.Notes = append(b.Notes, fmt.Sprintf("skips the row groups that %s excludes, and decodes the remaining columns only for the rows that it keeps", e.To))
			}
			if !canBypass(e.Dst) {
				break
			}
			mapped = mapped.through(e.Dst)
		}
	}
}

// canExclude reports whether the bounds of the mapped columns may show that a step drops rows without a trace.
func canExclude(b *Block, mapped ColumnMap) bool {
	switch op := b.Op.(type) {
	case operator.Filter:
		return true
	case operator.KeyFilter:
		return canBypass(b) && slices.ContainsFunc(op.NeedsMatch(), func(key int) bool { return mapped[key] >= 0 })
	}
	return false
}

// readLate marks the columnar sources whose rows pass a step that may drop all rows of a page. Not reading the other
// columns of those rows changes no count and no dead letter.
func readLate(s *Slice, files Files) {
	for _, b := range s.Blocks {
		if b.Kind != plan.KindSource || !files.CanSkipRowGroups(b.Block) || hasUserContract(b) {
			continue
		}
		for e := range chain(onlyReader(b)) {
			switch e.Dst.Op.(type) {
			case operator.Filter, operator.KeyFilter, operator.Limiter:
				b.Late = true
			}
			b.Late = b.Late || e.Dst.Limited
		}
	}
}

// filterBeforeJoins copies the simple conditions of a filter to the first input of the earliest join that has their
// columns. The filter itself stays in place. SQL's own optimizer has already moved the conditions of a query.
func filterBeforeJoins(s *Slice) {
	copied := map[*expr.Node]bool{}
	for _, join := range s.Blocks {
		if _, ok := join.Op.(operator.KeyFilter); !ok || join.Step.SQL || s.Plan.Stream != nil {
			continue
		}
		for _, e := range join.Inputs {
			if e.Src != nil && onlyReader(e.Src) == e {
				copyConditions(e, copied)
			}
		}
	}
}

func copyConditions(first *Edge, copied map[*expr.Node]bool) {
	mapped := identityMap(first.Src.Use)
	for e := range chain(first) {
		if !canBypass(e.Dst) {
			return
		}
		mapped = mapped.along(e)
		if filter, ok := e.Dst.Op.(operator.Filter); ok && e.Dst.OnError == "" { // OnError is empty if nothing can fail
			before := first.Condition
			for _, n := range operator.Conjuncts(filter.Condition()) {
				if early := withEarlierNames(n, e.Read.To, first.Src.Fields, mapped); early != nil && !copied[n] {
					first.Condition = and(first.Condition, early)
					// A test for null stays available, because it may guard a condition that a later join receives.
					copied[n] = n.Op != expr.OpNot
				}
			}
			if first.Condition != before {
				first.Dst.Notes = append(first.Dst.Notes, fmt.Sprintf("first drops rows that %s excludes", e.To))
			}
		}
		mapped = mapped.through(e.Dst)
	}
}

func and(a, b *expr.Node) *expr.Node {
	if a == nil {
		return b
	}
	return &expr.Node{Op: expr.OpAnd, Kind: expr.Bool, Args: []*expr.Node{a, b}}
}

// withEarlierNames rewrites an expression over fields to one over the earlier stream. It returns nil if that stream
// lacks a column, or if the expression may cost more than the join that it would save.
func withEarlierNames(n *expr.Node, fields, earlier []plan.Field, mapped ColumnMap) *expr.Node {
	out := new(*n)
	switch n.Op {
	case expr.OpRef: // It may be a random number.
		return nil
	case expr.OpCall, expr.OpMatch:
		if len(n.Fields()) > 0 {
			return nil
		}
	case expr.OpField:
		from := mapped[plan.FieldIndex(fields, n.Name)]
		if from < 0 {
			return nil
		}
		out.Name = earlier[from].Name
	}
	out.Args = make([]*expr.Node, len(n.Args))
	for i, a := range n.Args {
		if out.Args[i] = withEarlierNames(a, fields, earlier, mapped); out.Args[i] == nil {
			return nil
		}
	}
	return out
}
