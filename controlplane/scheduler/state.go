package scheduler

import (
	"cmp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/sorted"
	"github.com/runink/runink/internal/topology"
)

// State is the input to Place: the nodes, the herds and the placed slices. It is indexed so that placing a slice
// examines only a few of thousands of nodes. The owner keeps it up to date with the methods below.
//
// A State is not safe for concurrent use, not even by two calls to Place. Place writes scratch data to the nodes,
// although it does not change the State's observable contents.
type State struct {
	nodes     map[string]*node
	quotas    map[string]Resources // by herd
	charged   ledger
	runs      map[string][]*slot
	byEndTime sorted.Set[endEntry] // slices of runs that use backfill, by end time
	policy    *Policy
	now       int64

	reservations map[string][]*Reservation // by node

	index *index // nil after a node is added, removed or given another weight, until rebuilt
	// order contains the schedulable nodes, least loaded first. Only pipelines need it, so it is updated lazily: the
	// nodes in dirty are repositioned when order is next read.
	order sorted.Set[orderKey]
	dirty []*node
}

type node struct {
	Node
	used          Resources
	backfillSlots []*slot
	reservations  []*Reservation
	switches      topology.Path

	position, bucket int    // location in State.index
	load             uint64 // key in State.order
	dirty            bool   // listed in State.dirty

	draft     nodeDraft
	projected projectedNode
}

// slot is a placed slice and its node. node is nil if the State does not contain that node.
type slot struct {
	Placed
	node *node
}

type orderKey struct {
	load uint64
	node *node
}

func lessOrder(a, b orderKey) bool {
	if a.load != b.load {
		return a.load < b.load
	}
	return a.node.Name < b.node.Name
}

// endEntry is the sort key that orders slices by end time, for runs that use backfill. Thousands of slices may end
// in the same second, so ties are common. The key includes a hash of the run name, so that most ties can be broken
// without dereferencing the slots.
type endEntry struct {
	at         int64
	tiebreaker uint32
	*slot
}

func newEndEntry(s *slot) endEntry {
	tie := uint32(0)
	for i := range len(s.Run) {
		tie = 31*tie + uint32(s.Run[i])
	}
	return endEntry{s.endTime(), tie, s}
}

func compareEndEntries(a, b endEntry) int {
	if a.at != b.at {
		return cmp.Compare(a.at, b.at)
	}
	if a.tiebreaker != b.tiebreaker || a.slot == b.slot {
		return cmp.Compare(a.tiebreaker, b.tiebreaker)
	}
	return cmp.Or(strings.Compare(a.Run, b.Run), strings.Compare(a.Slice.Name, b.Slice.Name))
}

// NewState returns an empty State.
func NewState() *State {
	return &State{
		nodes: map[string]*node{}, quotas: map[string]Resources{}, runs: map[string][]*slot{}, charged: ledger{}, policy: &Policy{},
		order:     sorted.NewSet(lessOrder),
		byEndTime: sorted.NewSet(func(a, b endEntry) bool { return compareEndEntries(a, b) < 0 }),
	}
}

// SetTime sets the current time, in Unix seconds.
func (s *State) SetTime(now int64) { s.now = now }

// SetPolicy replaces the policy.
func (s *State) SetPolicy(p *Policy) {
	oldReservations := s.reservations
	s.policy, s.reservations = p, map[string][]*Reservation{}
	for i := range p.Reservations {
		for _, name := range p.Reservations[i].Nodes {
			s.reservations[name] = append(s.reservations[name], &p.Reservations[i])
		}
	}
	for _, changed := range [...]map[string][]*Reservation{oldReservations, s.reservations} {
		for name := range changed {
			if n := s.nodes[name]; n != nil {
				n.reservations = s.reservations[name]
			}
		}
	}
}

// SetNode adds or updates a node. An updated node keeps its slices. If slices were recorded for a node before it was
// added, they are charged to it now.
func (s *State) SetNode(info Node) {
	n := s.nodes[info.Name]
	if n == nil {
		n = &node{reservations: s.reservations[info.Name]}
		s.nodes[info.Name], s.index = n, nil
		for _, run := range s.runs {
			for _, p := range run {
				if p.Node == info.Name {
					n.add(p)
				}
			}
		}
	}
	if n.Weight != info.Weight {
		s.index = nil
	}
	n.Node, n.switches = info, topology.PathOf(info.Labels)
	if s.index != nil {
		s.index.update(n)
	}
	s.touch(n)
}

func (n *node) add(p *slot) {
	p.node, n.used = n, n.used.Plus(p.Slice.Needs)
	if p.Terms.usesBackfill() {
		n.backfillSlots = append(n.backfillSlots, p)
	}
}

// RemoveNode removes a node. Slices that are still placed on it count against their herd's quota until they are
// released.
func (s *State) RemoveNode(name string) {
	n := s.nodes[name]
	if n == nil {
		return
	}
	delete(s.nodes, name)
	s.order.Delete(orderKey{n.load, n})
	s.dirty = slices.DeleteFunc(s.dirty, func(o *node) bool { return o == n })
	s.index = nil
	for _, run := range s.runs {
		for _, p := range run {
			if p.node == n {
				p.node = nil
			}
		}
	}
}

// SetHerd sets a herd's quota, which limits the total requests of its placed slices. A resource with the value 0 is
// unlimited. A herd that was never set has no quota.
func (s *State) SetHerd(name string, quota Resources) { s.quotas[name] = quota }

// Use records a placed slice. If a slice with the same run and name is already recorded, Use releases it first.
func (s *State) Use(placed Placed) {
	run := s.runs[placed.Run]
	if len(run) > 0 {
		s.Release(placed.Run, placed.Slice.Name)
		run = s.runs[placed.Run]
	}
	p := &slot{Placed: placed}
	s.runs[p.Run] = append(run, p)
	s.charged.add(&p.Placed, len(run) == 0, 1)
	if p.Terms.usesBackfill() {
		s.byEndTime.Set(newEndEntry(p))
	}
	if n := s.nodes[p.Node]; n != nil {
		n.add(p)
		s.touch(n)
	}
}

// Release frees the resources of a placed slice. It does nothing if the slice is unknown.
func (s *State) Release(run, slice string) {
	slots := s.runs[run]
	i := slices.IndexFunc(slots, func(p *slot) bool { return p.Slice.Name == slice })
	if i < 0 {
		return
	}
	p := slots[i]
	if len(slots) == 1 {
		delete(s.runs, run)
	} else {
		s.runs[run] = slices.Delete(slots, i, i+1)
	}
	s.charged.add(&p.Placed, len(slots) == 1, -1)
	if p.Terms.usesBackfill() {
		s.byEndTime.Delete(newEndEntry(p))
	}
	if n := p.node; n != nil {
		n.used, n.backfillSlots = n.used.Minus(p.Slice.Needs), slices.DeleteFunc(n.backfillSlots, func(o *slot) bool { return o == p })
		s.touch(n)
	}
}

// Used returns the total requests of the slices placed on a node.
func (s *State) Used(name string) Resources {
	if n := s.nodes[name]; n != nil {
		return n.used
	}
	return Resources{}
}

// touch updates the indexes after n or its usage has changed.
func (s *State) touch(n *node) {
	if s.index != nil {
		s.index.setUsed(n, n.used)
	}
	if !n.dirty {
		n.dirty, s.dirty = true, append(s.dirty, n)
	}
}

func (s *State) indexed() *index {
	if s.index == nil {
		s.index = newIndex(s.nodes)
	}
	return s.index
}

func (s *State) ordered() sorted.Set[orderKey] {
	for _, n := range s.dirty {
		s.order.Delete(orderKey{n.load, n})
		n.load, n.dirty = dominantShare(n.used, n.Capacity), false
		if n.Excluded == "" {
			s.order.Set(orderKey{n.load, n})
		}
	}
	s.dirty = s.dirty[:0]
	return s.order
}
