package compile

import (
	"context"
	"errors"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/sql"
)

// pivotValues remembers the values of each PIVOT that lists none, by the offset of its column. A query is translated many times.
type pivotValues struct {
	run    func(q *Query) ([]string, error)
	found  map[int][]string
	wanted int // the offset whose values the query is to list, or 0
	err    error
}

func (q *Query) withPivotValues(ctx context.Context) *Query {
	if q.pivots != nil {
		return q
	}
	c := *q
	c.pivots = &pivotValues{found: map[int][]string{}}
	c.pivots.run = func(listing *Query) ([]string, error) { return q.Run(ctx, listing, sql.MaxPivotColumns+1) }
	return &c
}

// PivotValues implements sql.PivotCatalog.
func (x *expansion) PivotValues(at int) ([]string, error) {
	q := x.s.query
	readsStdin := slices.ContainsFunc(x.s.Blocks, func(b *graph.Block) bool { return b.Kind == plan.KindSource && b.URI == "-" }) // It can be read only once.
	if q == nil || q.Run == nil || readsStdin {
		return nil, errors.ErrUnsupported
	}
	p := q.pivots
	if at == p.wanted {
		return nil, sql.ErrListValues
	}
	if _, ok := p.found[at]; !ok && p.err == nil {
		listing := *q
		listing.pivots = &pivotValues{run: p.run, found: p.found, wanted: at}
		p.found[at], p.err = p.run(&listing)
		slices.Sort(p.found[at])
	}
	if p.err != nil { // Query.Compile returns the cause.
		return nil, &sql.Error{Offset: at, Message: "the values of the PIVOT could not be listed"}
	}
	return p.found[at], nil
}

// dropUnreadSources removes the sources that the binder had opened when it replaced the query with a listing of values.
func (x *expansion) dropUnreadSources(steps []sql.Step) {
	if q := x.s.query; q == nil || q.pivots.wanted == 0 {
		return
	}
	x.s.Blocks = slices.DeleteFunc(x.s.Blocks, func(b *graph.Block) bool {
		names := func(a sql.Arg) bool { return a.Value == b.Name || slices.Contains(a.List, b.Name) }
		return b.Kind == plan.KindSource && !slices.ContainsFunc(steps, func(step sql.Step) bool { return slices.ContainsFunc(step.Args, names) })
	})
}
