package scheduler

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"unique"
)

// A long queue has nearly as many shapes as jobs, because users vary memory and time limits freely. A lane holds the
// job shapes that differ in nothing else. Two facts let a pass skip most of a lane:
//
//   - Neither memory nor the time limit affects priority, so a lane's order is that of age, under every policy.
//   - If a job cannot start, neither can a job of its lane that needs at least as much memory and time.
//
// A lane is a search tree by age, in which each subtree knows its smallest shapes. If none of those can start, the
// subtree is skipped. The rejected alternative is to examine only the first few hundred jobs, as Slurm does, which
// leaves capacity idle although a job further back would fit.
type lane struct {
	key   laneKey
	root  *laneEntry
	limit *Unplaced // the limit that blocked the oldest job after the last Pass, if any
}

type laneKey struct {
	family family
	herd   string
	terms  Terms // the time limit is reduced to 0 or 1
}

// family identifies what jobs require of nodes, apart from their extent. Lanes of different users share a family.
type family = unique.Handle[string]

// extent holds a job's time limit and its amounts of memory. All extents of a family have the same length.
type extent []int64

// atMost reports whether no element of e exceeds that of other.
func (e extent) atMost(other extent) bool {
	for i, amount := range e {
		if amount > other[i] {
			return false
		}
	}
	return true
}

// classify splits a job's shape into its lane and its extent.
func classify(g *Group) (laneKey, extent) {
	size := extent{g.Terms.Limit}
	// Jobs without a time limit are a family of their own, because not every rule treats them as the longest.
	rest := Group{Slices: slices.Clone(g.Slices), Terms: &Terms{Reservation: g.Terms.Reservation, Switches: g.Terms.Switches, Limit: min(1, g.Terms.Limit)}}
	for i, s := range g.Slices {
		if i == 0 || s.Needs.Memory != g.Slices[i-1].Needs.Memory {
			size = append(size, s.Needs.Memory)
		}
		rest.Slices[i].Needs.Memory = int64(len(size)) // records which element of the extent applies
	}
	if g.Division != nil {
		d := *g.Division
		size = append(size, d.PerNode.Memory, d.PerTask.Memory)
		d.PerNode.Memory, d.PerTask.Memory, rest.Division = 0, 0, &d
	}
	key := laneKey{unique.Make(shapeOf(&rest)), g.Herd, *g.Terms}
	key.terms.Limit = min(1, g.Terms.Limit) // A budget may admit a job without a time limit, although it blocks a job with one.
	return key, size
}

// laneEntry is a shape in its lane's tree, which is a treap. The methods accept nil as the empty tree.
type laneEntry struct {
	lane   *lane
	extent extent
	first  *waitingGroup // the shape's oldest job, which is the key in the tree

	weight      uint64 // at least that of the children; a hash, so that the tree is balanced
	left, right *laneEntry
	smallest    frontier // of the subtree; nil if it would exceed maxFrontier
	summarized  bool     // smallest is up to date
}

// frontier is a set of shapes of one family, none of which has an extent that is at most that of another.
type frontier []*laneEntry

// maxFrontier limits the size of a frontier, and so the cost of merging two. Reaching it takes as many different time
// limits, where each longer limit comes with less memory.
const maxFrontier = 64

// covers reports whether e is at least as large as some member.
func (f frontier) covers(e *laneEntry) bool {
	return slices.ContainsFunc(f, func(member *laneEntry) bool { return member.extent.atMost(e.extent) })
}

// with returns the smallest shapes among f and e. It reuses the memory of f.
func (f frontier) with(e *laneEntry) frontier {
	if f.covers(e) {
		return f
	}
	return append(slices.DeleteFunc(f, func(member *laneEntry) bool { return e.extent.atMost(member.extent) }), e)
}

func (t *laneEntry) summary() frontier {
	if t.summarized {
		return t.smallest
	}
	t.summarized, t.smallest = true, append(t.smallest[:0], t)
	for _, child := range [...]*laneEntry{t.left, t.right} {
		if child == nil {
			continue
		}
		for _, e := range child.summary() {
			t.smallest = t.smallest.with(e)
		}
		if child.smallest == nil || len(t.smallest) > maxFrontier {
			t.smallest = nil
			break
		}
	}
	return t.smallest
}

// seek returns the oldest wanted shape that is not older than from, or nil. If a shape is wanted, all smaller shapes
// must be wanted too.
func (t *laneEntry) seek(from *waitingGroup, wanted func(*laneEntry) bool) *laneEntry {
	for ; t != nil; t = t.right {
		if lessWaiting(t.first, from) {
			continue
		}
		if smallest := t.summary(); smallest != nil && !slices.ContainsFunc(smallest, wanted) {
			return nil
		}
		if found := t.left.seek(from, wanted); found != nil {
			return found
		}
		if wanted(t) {
			return t
		}
	}
	return nil
}

// after returns the oldest shape that is younger than g, or nil. If g is nil, it returns the oldest shape.
func (t *laneEntry) after(g *waitingGroup) (found *laneEntry) {
	for t != nil {
		if g == nil || lessWaiting(g, t.first) {
			found, t = t, t.left
		} else {
			t = t.right
		}
	}
	return found
}

// split returns the trees of the shapes that are older and younger than g. It drops the shape whose key is g.
func (t *laneEntry) split(g *waitingGroup) (older, younger *laneEntry) {
	if t == nil {
		return nil, nil
	}
	t.summarized = false
	switch {
	case t.first == g:
		return t.left, t.right
	case lessWaiting(t.first, g):
		t.right, younger = t.right.split(g)
		return t, younger
	}
	older, t.left = t.left.split(g)
	return older, t
}

func joinTrees(older, younger *laneEntry) *laneEntry {
	switch {
	case older == nil || younger == nil:
		return cmp.Or(older, younger)
	case older.weight > younger.weight:
		older.right, older.summarized = joinTrees(older.right, younger), false
		return older
	}
	younger.left, younger.summarized = joinTrees(older, younger.left), false
	return younger
}

// newLaneEntry returns the entry for a new shape of job. updateLane inserts it.
func (q *Queue) newLaneEntry(g *Group, shape string) *laneEntry {
	key, size := classify(g)
	if q.lanes[key] == nil {
		q.lanes[key] = &lane{key: key}
	}
	hash := sha256.Sum256([]byte(shape))
	return &laneEntry{lane: q.lanes[key], extent: size, weight: binary.BigEndian.Uint64(hash[:])}
}

// updateLane moves a shape to the position of its oldest job, or removes it if it has no jobs.
func (q *Queue) updateLane(l *shapeQueue) {
	e := l.entry
	first, _ := l.groups.Min()
	if e == nil || e.first == first {
		return
	}
	if e.first != nil {
		e.lane.root = joinTrees(e.lane.root.split(e.first))
	}
	e.first, e.left, e.right, e.smallest, e.summarized = first, nil, nil, nil, false
	if first != nil {
		older, younger := e.lane.root.split(first)
		e.lane.root = joinTrees(joinTrees(older, e), younger)
	} else if e.lane.root == nil {
		delete(q.lanes, e.lane.key)
	}
	q.stale = q.stale || first != nil || l.unplaced != nil
}
