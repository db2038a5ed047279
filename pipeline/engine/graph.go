package engine

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/csv"
)

// block is a plan block that runs in this slice.
type block struct {
	*plan.Block
	idx       int
	in        []*edge // what it reads in this slice
	out       []*edge // readers of the output stream
	rejected  []*edge
	unmatched []*edge
	cond      bool // some reader of the output has a condition
	exit      int  // sink, dlq: index in graph.exits, else -1
	late      int  // join: index in graph.exits of what keeps left rows on disk, else -1
	level     int
}

// edge is a plan edge with at least one end in this slice.
type edge struct {
	*plan.Edge
	from *block // nil: in another slice
	to   *block // nil: in another slice
	// exit is where rows leave the trunk by this edge: an edge to another slice, an
	// aggregate, a join's right side, or a cut; -1 where the reader is in the same trunk.
	exit int
	// raw: rows travel with their original bytes, because a later block may reject them.
	raw bool
	// cut is the spool between two trunks of this slice, nil for other edges.
	cut *spool
	idx int // in graph.edges
}

// builds reports whether the edge is the right side of a join in this slice. A step that counts keys takes its two inputs in any order.
func (e *edge) builds() bool { return e.Input == 1 && e.to != nil && !e.to.CountsKeys() }

// trunk is a root and everything its chunks flow through without an exchange.
type trunk struct {
	level  int
	source *block // one of source, total, in is set
	total  *block // an aggregate whose result is read
	in     *edge  // an edge from another slice, or a cut
	// late is a join whose left rows were kept on disk. Such a trunk is made while the slice runs.
	late *block
	left *leftSide
}

// graph is a slice of a plan, ready to run.
type graph struct {
	plan   *plan.Plan
	slice  *plan.Slice
	blocks []*block
	byName map[string]*block
	edges  []*edge
	trunks []trunk // in the order in which they run
	exits  []exitSpec
	// annotations is the output of annotations, nil in a slice without one.
	annotations *block
}

// exitSpec says what an exit is; run.go makes it.
type exitSpec struct {
	block *block // sink, dlq, aggregate, join
	edge  *edge  // edge to another slice, cut, or the right side of a join
	late  bool   // block is a join, whose left rows are kept
}

// newGraph works out the trunks of a slice and their order.
//
// Trunks run one after another, each with all workers. A trunk runs at a level: the right
// side of a join must be complete before rows are joined, an aggregate before its result
// is read. Sources and edges from other slices are as lazy as their readers allow; where
// two readers of a stream need different levels, the stream is cut and spooled.
func newGraph(p *plan.Plan, slice string) (*graph, error) {
	const op = "prepare slice"
	at := slices.IndexFunc(p.Slices, func(s plan.Slice) bool { return s.Name == slice })
	if at < 0 {
		return nil, errs.E(errs.NotFound, op, "the plan has no slice %q", slice)
	}
	g := &graph{plan: p, slice: &p.Slices[at], byName: map[string]*block{}}
	own := make(map[string]bool, len(p.Slices[at].Blocks))
	for _, name := range p.Slices[at].Blocks {
		own[name] = true
	}
	for i := range p.Blocks {
		b := &p.Blocks[i]
		if own[b.Name] {
			nb := &block{Block: b, idx: len(g.blocks), exit: -1, late: -1}
			g.blocks = append(g.blocks, nb)
			g.byName[b.Name] = nb
			if b.Kind == plan.KindAnnotations {
				g.annotations = nb
			}
		}
	}
	raw := rejecting(p)
	for i := range p.Edges {
		pe := &p.Edges[i]
		e := &edge{Edge: pe, from: g.byName[pe.From], to: g.byName[pe.To], exit: -1, raw: pe.Input == 0 && raw[pe.To]}
		if e.from == nil && (e.to == nil || !pe.Remote) || e.from != nil && pe.Remote && pe.Copy != g.slice.Copy {
			continue // of other slices
		}
		if pe.Remote && e.from != nil {
			e.to = nil
		}
		e.idx = len(g.edges)
		g.edges = append(g.edges, e)
		if e.to != nil {
			e.to.in = append(e.to.in, e)
		}
		if e.from == nil {
			continue
		}
		switch pe.Port {
		case "":
			e.from.out = append(e.from.out, e)
			e.from.cond = e.from.cond || pe.When != "" || pe.Otherwise
		case "rejected":
			e.from.rejected = append(e.from.rejected, e)
		case "unmatched":
			e.from.unmatched = append(e.from.unmatched, e)
		default:
			return nil, errs.E(errs.Unimplemented, op, "port %q of %s", pe.Port, pe.From)
		}
	}
	g.levels()
	g.makeExits()
	g.makeTrunks()
	return g, nil
}

// rejecting names the blocks that may reject a row with its original bytes at hand, or hand
// such a row to one that may. Edges run from earlier to later blocks, except to a dlq, which
// rejects nothing: one pass from the end finds them all, however long the pipeline is.
func rejecting(p *plan.Plan) map[string]bool {
	out := make(map[string][]*plan.Edge, len(p.Blocks))
	for i := range p.Edges {
		e := &p.Edges[i]
		out[e.From] = append(out[e.From], e)
	}
	may := make(map[string]bool, len(p.Blocks))
	for i := len(p.Blocks) - 1; i >= 0; i-- {
		b := &p.Blocks[i]
		if b.Kind == plan.KindDLQ || b.Kind == plan.KindDiscard {
			continue
		}
		if b.Kind == plan.KindSink && b.Outside != nil && b.Format == csv.Def.Name {
			continue // CSV has every value, and a row that the other system refuses is read from the output
		}
		handsOn := b.Kind == plan.KindStep && !b.Step.Gathers()
		may[b.Name] = b.OnError == "dlq" || slices.ContainsFunc(out[b.Name], func(e *plan.Edge) bool {
			return e.Port != "" || handsOn && e.Input == 0 && may[e.To]
		})
	}
	return may
}

// isAggregate reports whether b is an Aggregator: an aggregate, or another step that must see
// every row first.
func isAggregate(b *block) bool {
	return b.Kind == plan.KindStep && b.Step.Gathers()
}

// holders counts the steps that hold rows: those that must see every row first, and joins.
func (g *graph) holders() int {
	n := 0
	for _, b := range g.blocks {
		if isAggregate(b) || b.Kind == plan.KindStep && b.Step.Kind == plan.StepJoin {
			n++
		}
	}
	return n
}

// earliest is the first level at which the rows of e can be there.
func earliest(e *edge) int {
	switch {
	case e.from == nil || e.from.Kind == plan.KindSource:
		return 0
	case isAggregate(e.from) && e.Port == "":
		return e.from.level + 1
	default:
		return e.from.level
	}
}

// need is the level at which the reader of e wants its rows.
func need(e *edge) (level int, any bool) {
	switch {
	case e.to == nil || e.to.Kind != plan.KindStep:
		return 0, false
	case e.builds():
		return e.to.level - 1, true
	default:
		return e.to.level, true
	}
}

func (g *graph) levels() {
	for _, b := range g.blocks { // blocks are in topological order
		if b.Kind != plan.KindStep {
			continue
		}
		for _, e := range b.in {
			b.level = max(b.level, earliest(e))
			if e.builds() {
				b.level = max(b.level, earliest(e)+1)
			}
		}
	}
	for _, b := range g.blocks {
		if b.Kind != plan.KindSource {
			continue
		}
		first := true
		for _, e := range b.out {
			if l, ok := need(e); ok && (first || l < b.level) {
				b.level, first = l, false
			}
		}
	}
	for _, e := range g.edges {
		if e.from == nil || e.to == nil || e.Input != 0 || e.to.Kind != plan.KindStep || e.Port == "rejected" {
			continue
		}
		at := e.from.level
		if isAggregate(e.from) {
			at++
		}
		if at < e.to.level {
			e.cut = newSpool(nil)
		}
	}
}

func (g *graph) makeExits() {
	add := func(s exitSpec) int {
		g.exits = append(g.exits, s)
		return len(g.exits) - 1
	}
	for _, b := range g.blocks {
		switch {
		case b.Kind.Output():
			b.exit = add(exitSpec{block: b})
		case isAggregate(b):
			b.exit = add(exitSpec{block: b})
		case b.Kind == plan.KindStep && b.Step.Kind == plan.StepJoin:
			b.late = add(exitSpec{block: b, late: true})
		}
	}
	builds := map[*block]int{}
	for _, e := range g.edges {
		switch {
		case e.Remote && e.from != nil, e.cut != nil:
			e.exit = add(exitSpec{edge: e})
		case e.builds():
			if _, ok := builds[e.to]; !ok {
				builds[e.to] = add(exitSpec{edge: e})
			}
			e.exit = builds[e.to]
		}
	}
}

func (g *graph) makeTrunks() {
	for _, b := range g.blocks {
		switch {
		case b.Kind == plan.KindSource:
			g.trunks = append(g.trunks, trunk{level: b.level, source: b})
		case isAggregate(b) && !b.CountsKeys():
			g.trunks = append(g.trunks, trunk{level: b.level + 1, total: b})
		}
	}
	for _, e := range g.edges {
		if e.from == nil || e.cut != nil {
			l, _ := need(e)
			g.trunks = append(g.trunks, trunk{level: l, in: e})
		}
	}
	// Stable: within a level, plan order. An aggregate's result comes after the trunks
	// that feed it because its level is higher.
	slices.SortStableFunc(g.trunks, func(a, b trunk) int { return cmp.Or(a.level-b.level, a.rank()-b.rank()) })
}

// rank puts a trunk first in its level if its rows go only to the with= side of reference rules. The rules then need not keep
// the keys that they find there.
func (t *trunk) rank() int {
	edges := []*edge{t.in}
	if b := cmp.Or(t.source, t.total); b != nil {
		edges = b.out
	}
	if len(edges) == 0 || slices.ContainsFunc(edges, func(e *edge) bool { return e.Input == 0 || e.to == nil || !e.to.CountsKeys() }) {
		return 1
	}
	return 0
}

// place is "flights.dsl:12:3" for messages.
func place(b *plan.Block, p *plan.Plan) string {
	file := b.Pos.File
	if file == "" {
		file = p.Source
	}
	if b.Pos.Line == 0 {
		return file
	}
	return fmt.Sprintf("%s:%d:%d", file, b.Pos.Line, max(b.Pos.Col, 1))
}
