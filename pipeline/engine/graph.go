package engine

import (
	"cmp"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/exchange"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/streaming"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/planner"
	"github.com/runink/runink/pipeline/spill"
)

// block is a block of the slice, together with its edges and runtime state.
type block struct {
	*planner.Block
	in            []*edge
	out           []*edge // edges that carry the block's output
	rejected      []*edge
	unmatched     []*edge
	late          []*edge
	conditional   bool // at least one output edge has a condition
	exit          int  // index in graph.exits if the block is an output, otherwise -1
	level         int
	earlierCounts Count // for a refreshed table, the counts before the latest reload
	activity      activity
	duplicates    duplicateSearch

	// Set for a step that holds rows.
	holder  operator.Holder
	account *spill.Account
	sealed  bool
	keyed   *operator.Keyed // set if the step keeps state by key and time
	results *stage          // the stage for rows that the step emits as time advances
	clock   *streaming.EventClock
	// positions is set in a task that exports the step's state.
	positions *positionRange

	// Set for a step of a recursive query.
	loop              *loop // the outermost loop that repeats the step
	outlivesIteration bool  // it holds rows from outside a loop, so the end of an iteration must not close it

	// Set for a source.
	input        *files.Input
	verbatimSink *block
	rowCache     *rowCache
	isForeign    bool // it belongs to another slice; see taskRun.inputOf

	masked bool // set for a sink that masks pii columns
}

// edge is an edge with at least one end in this slice.
type edge struct {
	*planner.Edge
	from *block // nil if the block is in another slice
	to   *block // nil if the block is in another slice
	// exit is the index in graph.exits if the edge goes to another slice or is spooled, and -1 otherwise.
	exit int
	// capture is set in a task that writes the edge's rows to a channel. It is the index of that exit, plus 1.
	capture int
	// spooled means that the edge connects two stages of this slice, so its rows wait in a spool.
	spooled bool
	// outbound and inbound are the ends of a spooled edge, or the local end of an edge between slices.
	outbound *exchange.Outbound
	inbound  *exchange.Inbound
	// swapped means that the edge is the first input of a swapped join (see swapJoins).
	swapped bool
	// preview shows the rows of a swapped edge to the join before they enter the spool. It is nil in a task, whose
	// join never sees the first input beforehand and so must keep every row of the second input that it receives.
	preview operator.Push
	// copies lists the edges to all copies of the reader, starting with this edge. It is set only if the edge has
	// Spreading.
	copies []*edge
	// unbounded means that the edge carries a stream with no end.
	unbounded bool
}

// isBuildSide reports whether the edge is the right (build) side of a join in this slice. A key-counting step has no
// build side, because it accepts its two inputs in any order.
func (e *edge) isBuildSide() bool {
	return e.Input == 1 && e.to != nil && !e.to.CountsKeys() && !e.unbounded
}

// stage is one input together with all the blocks that its chunks flow through without an exchange.
type stage struct {
	level  int
	source *block // exactly one of source, holder and in is set
	holder *block // a blocking step, whose results are the input
	in     *edge  // an edge from another slice, or a spooled edge
	reach  stageReach
	lane   *lane // nil for the first
}

// graph is a slice of a plan, ready to run.
type graph struct {
	*planner.Slice
	blocks []*block
	byName map[string]*block
	edges  []*edge
	stages []stage // in execution order
	loops  []*loop
	// unbounded lists the stages with an unbounded input. They take turns running, after all bounded stages have
	// finished.
	unbounded []stage
	exits     []exitSpec
	// annotations is the annotation output, or nil if the slice has none.
	annotations *block
}

// exitSpec describes an exit, which Run.makeExit creates.
type exitSpec struct {
	block *block // an output
	edge  *edge  // an edge to another slice, or a spooled edge
}

// newGraph divides a slice into stages and determines their order.
//
// Stages start one after another, each with all workers; see overlap. Each stage gets a number, its level, and stages with lower
// levels run first. The levels enforce two dependencies: the right side of a join must be complete before rows are
// joined, and an aggregate must be complete before its result is read. Sources and edges from other slices are read
// as late as their readers allow. If two readers of one stream need its rows at different levels, the rows for the
// later reader wait in a spool.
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
		e := &edge{Edge: pe, exit: -1, unbounded: s.Unbounded(pe)}
		g.edges = append(g.edges, e)
		if pe.Dst != nil {
			e.to = g.blocks[pe.Dst.Number]
			e.to.in = append(e.to.in, e)
		}
		if pe.Src == nil {
			continue
		}
		e.from = g.blocks[pe.Src.Number]
		if first := g.edges[pe.Number-pe.ToCopy]; first.Routing != nil {
			first.copies = append(first.copies, e)
			if first != e {
				continue
			}
		}
		switch pe.Port {
		case "":
			e.from.out = append(e.from.out, e)
			e.from.conditional = e.from.conditional || pe.Condition != nil || pe.Otherwise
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
		if f := source.Flow; f != nil && f.EventTime != nil {
			b := g.byName[f.EventTime.Block]
			if b == nil || plan.FieldIndex(b.Fields, f.EventTime.Column) < 0 {
				return nil, errs.E(errs.Invalid, "prepare slice", "the event time column of source %s is not in the source's slice", source.Name)
			}
			var err error
			if b.clock, err = streaming.NewEventClock(s.Plan, f.EventTime, b.Fields); err != nil {
				return nil, err
			}
		}
	}
	if err := g.findLoops(); err != nil {
		return nil, err
	}
	g.assignLevels()
	g.makeStages()
	g.removeNeedlessSpools()
	g.orderBranches()
	g.swapJoins()
	g.gatherLoops()
	g.makeExits()
	return g, nil
}

// isAggregate reports whether b is a step that must see all its input before it emits rows.
func isAggregate(b *block) bool {
	return b.Kind == plan.KindStep && b.Step.IsBlocking() && b.keyed == nil
}

// earliestLevel returns the first level at which the rows of e can be available.
func earliestLevel(e *edge) int {
	switch {
	case e.from == nil || e.from.Kind == plan.KindSource:
		return 0
	case e.Port != "" && e.from.loop != nil: // the rows wait in a spool until the last iteration has ended
		return e.from.loop.end.level + 1
	case isAggregate(e.from): // the step can also reject rows of its result
		return e.from.level + 1
	default:
		return e.from.level
	}
}

// requiredLevel returns the level at which the reader of e needs its rows. It returns false if the reader has no
// requirement.
func requiredLevel(e *edge) (level int, ok bool) {
	switch {
	case e.to == nil || e.to.Kind != plan.KindStep:
		return 0, false
	case e.isBuildSide():
		return e.to.level - 1, true
	default:
		return e.to.level, true
	}
}

func (g *graph) assignLevels() {
	for _, b := range g.blocks { // blocks are in topological order
		if b.Kind != plan.KindStep {
			continue
		}
		for _, e := range b.in {
			b.level = max(b.level, earliestLevel(e))
			if e.isBuildSide() {
				b.level = max(b.level, earliestLevel(e)+1)
			}
		}
	}
	for _, b := range g.blocks {
		if b.Kind != plan.KindSource {
			continue
		}
		first := true
		for _, e := range slices.Concat(b.out, b.rejected) {
			if l, ok := requiredLevel(e); ok && (first || l < b.level) {
				b.level, first = l, false
			}
		}
	}
	for _, e := range g.edges {
		if e.from == nil || e.to == nil || e.Input != 0 || e.to.Kind != plan.KindStep || e.unbounded {
			continue
		}
		readyLevel := e.from.level
		if isAggregate(e.from) && e.Port == "" {
			readyLevel++
		}
		if readyLevel < e.to.level {
			e.spooled = true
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
		if e.Remote && e.from != nil || e.spooled {
			e.exit = add(exitSpec{edge: e})
		}
	}
}

func (g *graph) makeStages() {
	for _, b := range g.blocks {
		switch {
		case b.Kind == plan.KindSource && b.IsStreaming():
			g.unbounded = append(g.unbounded, stage{source: b})
		case b.Kind == plan.KindSource:
			g.stages = append(g.stages, stage{level: b.level, source: b})
		case isAggregate(b) && !b.CountsKeys():
			g.stages = append(g.stages, stage{level: b.level + 1, holder: b})
		}
	}
	for _, e := range g.edges {
		if e.from == nil && e.unbounded {
			g.unbounded = append(g.unbounded, stage{in: e})
		} else if e.from == nil || e.spooled {
			l, _ := requiredLevel(e)
			g.stages = append(g.stages, stage{level: l, in: e})
		}
	}
	// The sort is stable, so stages keep their plan order within a level. The stage that reads an aggregate's result
	// has a higher level than the stages that feed the aggregate, so it comes after them.
	slices.SortStableFunc(g.stages, func(a, b stage) int { return cmp.Or(a.level-b.level, a.rank()-b.rank()) })
}

// rank orders the stages within a level. A stage runs first if it feeds only the with= side of reference rules. The
// rules then already know the referenced keys when the other rows arrive, so they do not have to store the keys that
// have a match.
func (t *stage) rank() int {
	edges := []*edge{t.in}
	if b := cmp.Or(t.source, t.holder); b != nil {
		edges = b.out
	}
	if len(edges) == 0 || slices.ContainsFunc(edges, func(e *edge) bool { return e.Input == 0 || e.to == nil || !e.to.CountsKeys() }) {
		return 1
	}
	return 0
}

// stageReach describes everything that the chunks of a stage can reach.
type stageReach struct {
	steps    []*block     // steps that the rows stream through, in plan order
	blocks   []*block     // all blocks that the stage reads or feeds, in any order and with repeats
	outEdges []*edge      // edges by which rows leave the stage, except edges for dead letters and key counting
	exits    map[int]bool // valid after makeExits
	writes   bool         // at least one of outEdges is an exit
}

func (g *graph) reach(t *stage) stageReach {
	r, seen := stageReach{exits: map[int]bool{}}, map[*block]bool{}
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
			r.outEdges, r.writes = append(r.outEdges, e), r.writes || written
		}
	}
	follow = func(e *edge) {
		if e.to != nil {
			r.blocks = append(r.blocks, e.to)
		}
		if e.to == nil || e.spooled {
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
		case e.isBuildSide():
			end(e, -1, false)
		case b.Kind != plan.KindStep || isAggregate(b): // these blocks reject rows in the stage that feeds them
			end(e, b.exit, b.Kind != plan.KindStep)
			leave(b.rejected)
		case !seen[b]:
			seen[b], r.steps = true, append(r.steps, b)
			leave(b.out, b.rejected, b.unmatched, b.late)
		}
	}
	if b := cmp.Or(t.source, t.holder); b != nil {
		r.blocks = append(r.blocks, b)
		leave(b.out, b.rejected, b.unmatched)
	} else {
		r.blocks = append(r.blocks, t.in.to)
		enter(t.in)
	}
	slices.SortFunc(r.steps, func(a, b *block) int { return a.Number - b.Number })
	return r
}

// removeNeedlessSpools removes spools that only delay rows. If the stages that write to a spool write nowhere else,
// they can simply run later, in place of the stage that would have read the spool.
func (g *graph) removeNeedlessSpools() {
	for at := 0; at < len(g.stages); at++ {
		e := g.stages[at].in
		if e == nil || !e.spooled {
			continue
		}
		var unmoved, feeders []stage
		exclusive := true
		for _, t := range g.stages[:at] {
			if ends := g.reach(&t).outEdges; slices.Contains(ends, e) {
				feeders, exclusive = append(feeders, t), exclusive && !slices.ContainsFunc(ends, func(other *edge) bool { return other != e })
			} else {
				unmoved = append(unmoved, t)
			}
		}
		if exclusive {
			e.spooled, g.stages = false, slices.Concat(unmoved, feeders, g.stages[at+1:])
			at--
		}
	}
}

func (b *block) bind(op operator.Operator) {
	b.Op = op
	b.holder, _ = op.(operator.Holder)
	if s, ok := op.(operator.Stateful); ok {
		b.keyed = s.State()
	}
}
