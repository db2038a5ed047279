package engine

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/planner"
	"github.com/runink/runink/pipeline/spill"
)

// block is a block of the slice, with its place in the trunks.
type block struct {
	*planner.Block
	in        []*edge
	out       []*edge // readers of the output stream
	rejected  []*edge
	unmatched []*edge
	late      []*edge
	cond      bool // some reader of the output has a condition
	exit      int  // of an output: index in graph.exits, else -1
	level     int
	before    Count // of the earlier times that a table was read

	// Of a step that keeps rows.
	holder  operator.Holder
	account *spill.Account
	sealed  bool
	keyed   *operator.Keyed // if it keeps them by key and time
	results *trunk          // of what it puts out as time passes
	clock   *clock

	// Of a source: text or columnar is set.
	want     *format.Source
	text     textReader
	columnar format.Columnar
	reread   rereader
	store    int // the number of reread among the slice's stores; 0: no later block rejects rows
	copiesTo *block

	masked bool // of a sink
}

// edge is an edge with at least one end in this slice.
type edge struct {
	*planner.Edge
	from *block // nil: in another slice
	to   *block // nil: in another slice
	// exit is where rows leave the trunk by an edge to another slice or by a cut, else -1.
	exit int
	// cut is the spool between two trunks of this slice, nil for other edges.
	cut *spool
	// previews shows the rows to a swapped join before they enter the cut.
	previews operator.Push
	// copies are the edges to all copies of the reader, from this one on, if it has Spreading.
	copies []*edge
	// endless says that its rows never end. Such an edge from another slice has an input.
	endless bool
	input   *edgeInput
}

// builds reports whether the edge is the right side of a join in this slice. A step that counts keys takes its two inputs in any order.
func (e *edge) builds() bool { return e.Input == 1 && e.to != nil && !e.to.CountsKeys() && !e.endless }

// trunk is a root and everything its chunks flow through without an exchange.
type trunk struct {
	level  int
	source *block // one of source, total, in is set
	total  *block // a step whose results are read
	in     *edge  // an edge from another slice, or a cut
	reach  reach
}

// graph is a slice of a plan, ready to run.
type graph struct {
	*planner.Slice
	blocks []*block
	byName map[string]*block
	edges  []*edge
	trunks []trunk // in the order in which they run
	// endless are the trunks whose rows never end. They run in turns, after the others.
	endless []trunk
	exits   []exitSpec
	// annotations is the output of annotations, nil in a slice without one.
	annotations *block
}

// exitSpec says what an exit is; run.go makes it.
type exitSpec struct {
	block *block // an output
	edge  *edge  // an edge to another slice, or a cut
}

// newGraph works out the trunks of a slice and their order.
//
// Trunks run one after another, each with all workers. A trunk runs at a level: the right
// side of a join must be complete before rows are joined, an aggregate before its result
// is read. Sources and edges from other slices are as lazy as their readers allow; where
// two readers of a stream need different levels, the stream is cut and spooled.
func newGraph(s *planner.Slice) (*graph, error) {
	g := &graph{Slice: s, byName: map[string]*block{}}
	for _, pb := range s.Blocks {
		b := &block{Block: pb, exit: -1}
		b.bind(b.Op)
		g.blocks, g.byName[b.Name] = append(g.blocks, b), b
		if b.Kind == plan.KindAnnotations {
			g.annotations = b
		}
	}
	for _, pe := range s.Edges {
		e := &edge{Edge: pe, exit: -1, endless: s.Plan.Stream != nil && s.Plan.Find(pe.From).Endless()}
		if g.edges = append(g.edges, e); pe.Dst != nil {
			e.to = g.blocks[pe.Dst.Number]
			e.to.in = append(e.to.in, e)
		}
		if pe.Src == nil {
			continue
		}
		e.from = g.blocks[pe.Src.Number]
		if first := g.edges[pe.Number-pe.ToCopy]; first.Spreading != nil {
			if first.copies = append(first.copies, e); first != e {
				continue
			}
		}
		switch pe.Port {
		case "":
			e.from.out = append(e.from.out, e)
			e.from.cond = e.from.cond || pe.When != "" || pe.Otherwise
		case "rejected":
			e.from.rejected = append(e.from.rejected, e)
		case "unmatched":
			e.from.unmatched = append(e.from.unmatched, e)
		case "late":
			e.from.late = append(e.from.late, e)
		default:
			return nil, errs.E(errs.Unimplemented, "prepare slice", "port %q of %s", pe.Port, pe.From)
		}
	}
	for _, source := range g.blocks {
		if f := source.Flow; f != nil && f.Clock != nil {
			b := g.byName[f.Clock.Block]
			if b == nil || plan.FieldIndex(b.Fields, f.Clock.Column) < 0 {
				return nil, errs.E(errs.Invalid, "prepare slice", "the time of source %s is no column of its slice", source.Name)
			}
			var err error
			if b.clock, err = newClock(s.Plan, f.Clock, b.Fields); err != nil {
				return nil, err
			}
		}
	}
	g.levels()
	g.makeTrunks()
	g.delay()
	g.swap()
	g.makeExits()
	return g, nil
}

// isAggregate reports whether b is a step that must see every row first.
func isAggregate(b *block) bool {
	return b.Kind == plan.KindStep && b.Step.Gathers() && b.keyed == nil
}

// earliest is the first level at which the rows of e can be there.
func earliest(e *edge) int {
	switch {
	case e.from == nil || e.from.Kind == plan.KindSource:
		return 0
	case isAggregate(e.from): // it also rejects rows of its result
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
		for _, e := range slices.Concat(b.out, b.rejected) {
			if l, ok := need(e); ok && (first || l < b.level) {
				b.level, first = l, false
			}
		}
	}
	for _, e := range g.edges {
		if e.from == nil || e.to == nil || e.Input != 0 || e.to.Kind != plan.KindStep || e.endless {
			continue
		}
		at := e.from.level
		if isAggregate(e.from) && e.Port == "" {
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
		if b.Kind.Output() {
			b.exit = add(exitSpec{block: b})
		}
	}
	for _, e := range g.edges {
		if e.Remote && e.from != nil || e.cut != nil {
			e.exit = add(exitSpec{edge: e})
		}
	}
}

func (g *graph) makeTrunks() {
	for _, b := range g.blocks {
		switch {
		case b.Kind == plan.KindSource && b.Endless():
			g.endless = append(g.endless, trunk{source: b})
		case b.Kind == plan.KindSource:
			g.trunks = append(g.trunks, trunk{level: b.level, source: b})
		case isAggregate(b) && !b.CountsKeys():
			g.trunks = append(g.trunks, trunk{level: b.level + 1, total: b})
		}
	}
	for _, e := range g.edges {
		if e.from == nil && e.endless {
			g.endless = append(g.endless, trunk{in: e})
		} else if e.from == nil || e.cut != nil {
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

// reach is where the chunks of a trunk can get to.
type reach struct {
	through []*block     // steps that they stream through, in the order of the plan
	ends    []*edge      // by which rows leave the trunk, except as dead letters or as keys to count
	exits   map[int]bool // once there are exits
	writes  bool         // some of the ends are exits
}

func (g *graph) reach(t *trunk) reach {
	r, seen := reach{exits: map[int]bool{}}, map[*block]bool{}
	var enter, follow func(e *edge)
	leave := func(ports ...[]*edge) {
		for _, e := range slices.Concat(ports...) {
			follow(e)
		}
	}
	end := func(e *edge, exit int, written bool) {
		if exit >= 0 {
			r.exits[exit] = true
		}
		if e.Schema != "" && (e.to == nil || !e.to.CountsKeys() && e.to.Kind != plan.KindDiscard) {
			r.ends, r.writes = append(r.ends, e), r.writes || written
		}
	}
	follow = func(e *edge) {
		if e.to == nil || e.cut != nil {
			end(e, e.exit, true)
			for _, other := range e.copies {
				r.exits[other.exit] = true
			}
		} else {
			enter(e)
		}
	}
	enter = func(e *edge) {
		switch b := e.to; {
		case e.builds():
			end(e, -1, false)
		case b.Kind != plan.KindStep || isAggregate(b): // these reject rows in the trunk that feeds them
			end(e, b.exit, b.Kind != plan.KindStep)
			leave(b.rejected)
		case !seen[b]:
			seen[b], r.through = true, append(r.through, b)
			leave(b.out, b.rejected, b.unmatched, b.late)
		}
	}
	if b := cmp.Or(t.source, t.total); b != nil {
		leave(b.out, b.rejected, b.unmatched)
	} else {
		enter(t.in)
	}
	slices.SortFunc(r.through, func(a, b *block) int { return a.Number - b.Number })
	return r
}

// delay removes the cuts that only make rows wait: trunks that feed nothing but one cut run in its place.
func (g *graph) delay() {
	for at := 0; at < len(g.trunks); at++ {
		e := g.trunks[at].in
		if e == nil || e.cut == nil {
			continue
		}
		var stay, move []trunk
		alone := true
		for _, t := range g.trunks[:at] {
			if ends := g.reach(&t).ends; slices.Contains(ends, e) {
				move, alone = append(move, t), alone && !slices.ContainsFunc(ends, func(other *edge) bool { return other != e })
			} else {
				stay = append(stay, t)
			}
		}
		if alone {
			e.cut, g.trunks = nil, slices.Concat(stay, move, g.trunks[at+1:])
			at--
		}
	}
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
