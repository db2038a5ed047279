package scheduler

import (
	"cmp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/sorted"
)

// State is what Place reads: nodes, herds and what is placed, indexed so that placing a
// slice among thousands of nodes looks at a few. Its owner keeps it up to date with the
// methods below; they and Place must not run at the same time on one State, nor two Places.
// Place does not change what it says.
type State struct {
	nodes   map[string]*node
	quotas  map[string]Resources // by herd
	charged ledger
	runs    map[string][]*slot
	planned sorted.Set[ends] // the slices of planned runs, by their ends
	policy  *Policy
	now     int64

	reservations map[string][]*Reservation // by node

	index *index // nil when a node came or went since
	// order has the nodes that take slices, least loaded first. Only pipelines need it, so it follows the nodes in moved when
	// it is read.
	order sorted.Set[orderKey]
	moved []*node
}

type node struct {
	Node
	used         Resources
	planned      []*slot
	reservations []*Reservation

	position, room int    // in State.index
	load           uint64 // its key in State.order
	moved          bool   // it is in State.moved

	draft    draft
	prospect prospect
}

// slot is a placed slice with its node, which is nil if the State does not know it.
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

// ends is a slice of a planned run in the order of the ends. Thousands may end in the same second, so a hash of the run's name
// orders them without a look at the slices.
type ends struct {
	at  int64
	tie uint32
	*slot
}

func endsOf(s *slot) ends {
	tie := uint32(0)
	for i := range len(s.Run) {
		tie = 31*tie + uint32(s.Run[i])
	}
	return ends{s.ends(), tie, s}
}

func compareEnds(a, b ends) int {
	if a.at != b.at {
		return cmp.Compare(a.at, b.at)
	}
	if a.tie != b.tie || a.slot == b.slot {
		return cmp.Compare(a.tie, b.tie)
	}
	return cmp.Or(strings.Compare(a.Run, b.Run), strings.Compare(a.Slice.Name, b.Slice.Name))
}

// NewState returns an empty State.
func NewState() *State {
	return &State{
		nodes: map[string]*node{}, quotas: map[string]Resources{}, runs: map[string][]*slot{}, charged: ledger{}, policy: &Policy{},
		order:   sorted.NewSet(lessOrder),
		planned: sorted.NewSet(func(a, b ends) bool { return compareEnds(a, b) < 0 }),
	}
}

// SetTime sets the present time, in seconds since 1970.
func (s *State) SetTime(now int64) { s.now = now }

// SetPolicy replaces the policy.
func (s *State) SetPolicy(p *Policy) {
	before := s.reservations
	s.policy, s.reservations = p, map[string][]*Reservation{}
	for i := range p.Reservations {
		for _, name := range p.Reservations[i].Nodes {
			s.reservations[name] = append(s.reservations[name], &p.Reservations[i])
		}
	}
	for _, changed := range [...]map[string][]*Reservation{before, s.reservations} {
		for name := range changed {
			if n := s.nodes[name]; n != nil {
				n.reservations = s.reservations[name]
			}
		}
	}
}

// SetNode adds a node or replaces what is known of it. Its slices stay, and one that is
// added, again perhaps, has those that were placed there before it was known.
func (s *State) SetNode(known Node) {
	n := s.nodes[known.Name]
	if n == nil {
		n = &node{reservations: s.reservations[known.Name]}
		s.nodes[known.Name], s.index = n, nil
		for _, run := range s.runs {
			for _, p := range run {
				if p.Node == known.Name {
					n.add(p)
				}
			}
		}
	}
	if n.Node = known; s.index != nil {
		s.index.update(n)
	}
	s.touch(n)
}

func (n *node) add(p *slot) {
	if p.node, n.used = n, n.used.Plus(p.Slice.Needs); p.Terms.planned() {
		n.planned = append(n.planned, p)
	}
}

// RemoveNode forgets a node. Slices still placed there keep their share of the herd's
// quota until Release.
func (s *State) RemoveNode(name string) {
	n := s.nodes[name]
	if n == nil {
		return
	}
	delete(s.nodes, name)
	s.order.Delete(orderKey{n.load, n})
	s.moved = slices.DeleteFunc(s.moved, func(o *node) bool { return o == n })
	s.index = nil
	for _, run := range s.runs {
		for _, p := range run {
			if p.node == n {
				p.node = nil
			}
		}
	}
}

// SetHerd sets a herd's quota: the most its placed slices may request in sum; a zero
// dimension has no limit. A herd that was never set has none.
func (s *State) SetHerd(name string, quota Resources) { s.quotas[name] = quota }

// Use counts a placed slice. A slice of that run and name that was counted before is
// released first.
func (s *State) Use(placed Placed) {
	run := s.runs[placed.Run]
	if len(run) > 0 {
		s.Release(placed.Run, placed.Slice.Name)
		run = s.runs[placed.Run]
	}
	p := &slot{Placed: placed}
	s.runs[p.Run] = append(run, p)
	s.charged.add(&p.Placed, len(run) == 0, 1)
	if p.Terms.planned() {
		s.planned.Set(endsOf(p))
	}
	if n := s.nodes[p.Node]; n != nil {
		n.add(p)
		s.touch(n)
	}
}

// Release gives back what a slice held. An unknown one is no error.
func (s *State) Release(run, slice string) {
	all := s.runs[run]
	i := slices.IndexFunc(all, func(p *slot) bool { return p.Slice.Name == slice })
	if i < 0 {
		return
	}
	p := all[i]
	if len(all) == 1 {
		delete(s.runs, run)
	} else {
		s.runs[run] = slices.Delete(all, i, i+1)
	}
	s.charged.add(&p.Placed, len(all) == 1, -1)
	if p.Terms.planned() {
		s.planned.Delete(endsOf(p))
	}
	if n := p.node; n != nil {
		n.used, n.planned = n.used.Minus(p.Slice.Needs), slices.DeleteFunc(n.planned, func(o *slot) bool { return o == p })
		s.touch(n)
	}
}

// Used returns what the slices placed on a node request in sum.
func (s *State) Used(name string) Resources {
	if n := s.nodes[name]; n != nil {
		return n.used
	}
	return Resources{}
}

// touch notes that a node or its use has changed.
func (s *State) touch(n *node) {
	if s.index != nil {
		s.index.setUsed(n, n.used)
	}
	if !n.moved {
		n.moved, s.moved = true, append(s.moved, n)
	}
}

func (s *State) indexed() *index {
	if s.index == nil {
		s.index = newIndex(s.nodes)
	}
	return s.index
}

func (s *State) ordered() sorted.Set[orderKey] {
	for _, n := range s.moved {
		s.order.Delete(orderKey{n.load, n})
		if n.load, n.moved = dominant(n.used, n.Capacity), false; n.Excluded == "" {
			s.order.Set(orderKey{n.load, n})
		}
	}
	s.moved = s.moved[:0]
	return s.order
}
