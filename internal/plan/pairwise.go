package plan

import "fmt"

// This file reads the stored plans of versions 1 to 3. Such a plan lists every channel as an edge of its own. The
// edges of one producer are adjacent and ordered by ToCopy, and the producers are ordered by Copy.
//
// The control plane needs these edges, because the program in a bundle with Go steps knows them by their IDs. The
// built-in engine gets the result of migrate.Plan instead.

// Pairwise reports whether the plan lists each pair of copies as an edge. Every slice of such a plan is a process.
func (p *Plan) Pairwise() bool { return p.Version < 4 }

// IsExtraCopy reports whether e repeats an earlier edge of a pairwise plan. The two edges then connect the same
// blocks, but in different copies of the blocks' slices.
func (e *Edge) IsExtraCopy() bool { return e.Copy > 0 || e.ToCopy > 0 }

// validatePair checks that edge i belongs to a complete set of edges, one for each of the consumer's copies.
func (p *Plan) validatePair(i, producers, consumers int) error {
	e := p.Edges[i]
	switch {
	case e.Copy < 0 || e.Copy > 0 && (e.Copy >= producers || !e.Remote):
		return fmt.Errorf("invalid origin copy %d of %d", e.Copy, producers)
	case e.Spread == "" && e.ToCopy == 0 && !e.Partial:
		return nil
	case e.Spread == "" && e.ToCopy != 0, e.ToCopy < 0 || e.ToCopy >= consumers:
		return fmt.Errorf("invalid destination copy %d of %d", e.ToCopy, consumers)
	}
	for _, delta := range []int{-1, 1} {
		want := e
		want.ID, want.ToCopy = e.ID+delta, e.ToCopy+delta
		if want.ToCopy < 0 || want.ToCopy == consumers {
			continue
		}
		if at := i + delta; at < 0 || at == len(p.Edges) || p.Edges[at] != want {
			return fmt.Errorf("the edge to copy %d is not adjacent to this edge", want.ToCopy)
		}
	}
	return nil
}

// scaledPairs returns the edges that remain if the given steps have the given numbers of copies, and renumbers them.
func (p *Plan) scaledPairs(copiesByStep map[string]int) (edges []Edge) {
	for _, e := range p.Edges {
		from, to := copiesByStep[e.From], copiesByStep[e.To]
		if (from == 0 || e.Copy < from) && (to == 0 || e.ToCopy < to) {
			e.ID = len(edges)
			edges = append(edges, e)
		}
	}
	return edges
}
