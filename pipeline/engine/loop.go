package engine

import (
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/operator"
)

// loop is a run of consecutive stages that repeats until a recursive query adds no more rows; see package recursive.
// Rows enter a loop only through blocking steps and the right sides of joins, so no source is read twice. Two loops are
// either separate, or one contains the other.
type loop struct {
	start, end  *block
	has         map[*block]bool // the blocks that emit rows in each iteration, which excludes end
	renewed     []*block        // the holders that begin each iteration empty
	first, last int             // indexes in graph.stages
}

// findLoops sets g.loops. An inner loop precedes its outer loop.
func (g *graph) findLoops() error {
	for _, end := range g.blocks {
		if _, ok := end.Op.(operator.LoopEnd); !ok {
			continue
		}
		l := &loop{start: g.byName[end.Step.With], end: end, has: map[*block]bool{}}
		for _, b := range g.blocks[:end.Number] {
			l.addIfInside(b)
		}
		if !l.has[l.start] || !slices.ContainsFunc(end.in, l.carries) {
			return errs.E(errs.Invalid, "prepare slice", "the recursive query %s is not within one slice", end.Name)
		}
		g.loops = append(g.loops, l)
	}
	return g.attachLoops()
}

func (g *graph) attachLoops() error {
	for _, l := range g.loops {
		if err := l.end.Op.(operator.LoopEnd).Attach(l.start.Op); err != nil {
			return err
		}
	}
	return nil
}

// carries reports whether an edge is inside the loop.
func (l *loop) carries(e *edge) bool { return e != nil && e.Port == "" && l.has[e.from] }

func (l *loop) addIfInside(b *block) {
	isEntry := isAggregate(b) && b.Step.With == l.end.Step.With
	if !isEntry && !slices.ContainsFunc(b.in, l.carries) {
		return
	}
	l.has[b] = true
	b.loop = l
	b.Swapped = false // A swapped join would keep only the matches of the first iteration.
	switch {
	case b.holder == nil:
	case slices.ContainsFunc(b.in, func(e *edge) bool { return !l.carries(e) }):
		b.outlivesIteration = true
	default:
		l.renewed = append(l.renewed, b)
	}
}

func (l *loop) repeats(t stage) bool { return l.has[t.holder] || l.carries(t.in) }

// gatherLoops makes the stages of each loop consecutive, by delaying them until its last one.
func (g *graph) gatherLoops() {
	for _, l := range g.loops {
		l.locate(g.stages)
		var outside, inside []stage
		for _, t := range g.stages[:l.last+1] {
			if l.repeats(t) {
				inside = append(inside, t)
			} else {
				outside = append(outside, t)
			}
		}
		copy(g.stages, append(outside, inside...))
	}
	for _, l := range g.loops {
		l.locate(g.stages)
	}
}

func (l *loop) locate(stages []stage) {
	l.first = slices.IndexFunc(stages, l.repeats)
	for i, t := range stages {
		if l.repeats(t) {
			l.last = i
		}
	}
}

// exitEndsAfter returns the stage after which an exit receives no more rows from stage i. Rejected rows can leave a loop
// in any iteration.
func (g *graph) exitEndsAfter(exit, i int) int {
	if e := g.exits[exit].edge; e != nil && e.Port != "" && e.from.loop != nil {
		return max(i, e.from.loop.last)
	}
	return i
}

// nextStage returns the stage that runs after stage i, and prepares a new iteration if that is an earlier one.
func (r *Run) nextStage(i int) (int, error) {
	at := slices.IndexFunc(r.g.loops, func(l *loop) bool { return l.last == i })
	if at < 0 {
		return i + 1, nil
	}
	l := r.g.loops[at]
	more, err := l.end.Op.(operator.LoopEnd).Advance()
	switch {
	case err != nil:
		return 0, r.blockError(l.end, err)
	case more:
		return l.first, r.blockError(l.end, r.renewLoop(l))
	case l.end.loop == nil: // An outer loop would need the blocks again.
		err = r.closeLoop(l)
	}
	return i + 1, r.blockError(l.end, err)
}

func (r *Run) renewLoop(l *loop) error {
	for _, b := range l.renewed {
		if err := b.holder.Close(); err != nil {
			return err
		}
		if err := r.replaceOperator(b); err != nil {
			return err
		}
		b.holder.Open(b.account)
	}
	for _, t := range r.g.stages[l.first : l.last+1] {
		if t.in != nil {
			t.in.inbound.ResetSpool()
		}
	}
	return r.g.attachLoops()
}

func (r *Run) closeLoop(l *loop) (err error) {
	for b := range l.has {
		r.dropInstances(b)
		if b.holder != nil {
			err = errs.Join(err, b.holder.Close())
		}
	}
	return err
}
