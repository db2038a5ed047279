package scheduler

import (
	"cmp"
	"math/bits"
	"slices"
	"strings"

	"github.com/tidwall/btree"
)

// State is what Place reads: nodes, herds and what is placed, indexed so that placing a
// slice among thousands of nodes looks at a few. Its owner keeps it up to date with the
// methods below; they and Place must not run at the same time on one State, nor two Places.
// Place does not change what it says.
type State struct {
	nodes   map[string]*node
	order   *btree.BTreeG[orderKey]     // nodes that take slices, least loaded first
	byRoom  [][]*node                   // the same nodes, by roomClass of their free CPU
	labels  map[string]map[string]*node // "key=value" and "key" → nodes by name
	quotas  map[string]Resources        // by herd
	charged ledger
	runs    map[string][]*Placed
	jobs    *btree.BTreeG[*Placed] // the slices of jobs, by their ends
	sorted  []*node                // nodes by name; nil when one came or went since
	policy  *Policy
	now     int64

	reservations map[string][]*Reservation // by node
}

type node struct {
	Node
	used         Resources
	load         uint64 // dominant share of used
	room, slot   int    // its place in State.byRoom
	reservations []*Reservation

	draft draft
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

func lessEnd(a, b *Placed) bool {
	if x, y := a.ends(), b.ends(); x != y {
		return x < y
	}
	return cmp.Or(cmp.Compare(a.Run, b.Run), cmp.Compare(a.Slice.Name, b.Slice.Name)) < 0
}

// roomClass grows with an amount, in eight steps for each doubling.
func roomClass(amount int64) int {
	shift := max(0, bits.Len64(uint64(max(0, amount)))-4)
	return 8*shift + int(max(0, amount)>>shift)
}

// NewState returns an empty State.
func NewState() *State {
	unlocked := btree.Options{NoLocks: true, Degree: 16}
	return &State{
		nodes: map[string]*node{}, labels: map[string]map[string]*node{}, quotas: map[string]Resources{}, runs: map[string][]*Placed{},
		order: btree.NewBTreeGOptions(lessOrder, unlocked), jobs: btree.NewBTreeGOptions(lessEnd, unlocked),
		charged: ledger{}, policy: &Policy{},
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
func (s *State) SetNode(n Node) {
	old := s.nodes[n.Name]
	if old == nil {
		old = &node{reservations: s.reservations[n.Name]}
		s.nodes[n.Name], s.sorted = old, nil
		for _, run := range s.runs {
			for _, p := range run {
				if p.Node == n.Name {
					old.used = old.used.Plus(p.Slice.Needs)
				}
			}
		}
	} else {
		s.unindex(old)
	}
	old.Node = n
	s.index(old)
}

// RemoveNode forgets a node. Slices still placed there keep their share of the herd's
// quota until Release.
func (s *State) RemoveNode(name string) {
	if n := s.nodes[name]; n != nil {
		s.unindex(n)
		delete(s.nodes, name)
		s.sorted = nil
	}
}

// SetHerd sets a herd's quota: the most its placed slices may request in sum; a zero
// dimension has no limit. A herd that was never set has none.
func (s *State) SetHerd(name string, quota Resources) { s.quotas[name] = quota }

// Use counts a placed slice. A slice of that run and name that was counted before is
// released first.
func (s *State) Use(p Placed) {
	s.Release(p.Run, p.Slice.Name)
	run := append(s.runs[p.Run], &p)
	s.runs[p.Run] = run
	s.charged.add(&p, len(run) == 1, 1)
	if p.Job != nil {
		s.jobs.Set(&p)
	}
	if n := s.nodes[p.Node]; n != nil {
		s.setUsed(n, n.used.Plus(p.Slice.Needs))
	}
}

// Release gives back what a slice held. An unknown one is no error.
func (s *State) Release(run, slice string) {
	all := s.runs[run]
	i := slices.IndexFunc(all, func(p *Placed) bool { return p.Slice.Name == slice })
	if i < 0 {
		return
	}
	p := all[i]
	if len(all) == 1 {
		delete(s.runs, run)
	} else {
		s.runs[run] = slices.Delete(all, i, i+1)
	}
	s.charged.add(p, len(all) == 1, -1)
	if p.Job != nil {
		s.jobs.Delete(p)
	}
	if n := s.nodes[p.Node]; n != nil {
		s.setUsed(n, n.used.Minus(p.Slice.Needs))
	}
}

// Used returns what the slices placed on a node request in sum.
func (s *State) Used(name string) Resources {
	if n := s.nodes[name]; n != nil {
		return n.used
	}
	return Resources{}
}

func (s *State) setUsed(n *node, used Resources) {
	if n.Excluded != "" {
		n.used = used
		return
	}
	s.unrank(n)
	n.used = used
	s.rank(n)
}

// rank enters a node into the indexes that depend on its use.
func (s *State) rank(n *node) {
	n.load, n.room = dominant(n.used, n.Capacity), roomClass(n.Capacity.MilliCPU-n.used.MilliCPU)
	s.order.Set(orderKey{n.load, n})
	for len(s.byRoom) <= n.room {
		s.byRoom = append(s.byRoom, nil)
	}
	n.slot = len(s.byRoom[n.room])
	s.byRoom[n.room] = append(s.byRoom[n.room], n)
}

func (s *State) unrank(n *node) {
	s.order.Delete(orderKey{n.load, n})
	class := s.byRoom[n.room]
	last := class[len(class)-1]
	class[n.slot], last.slot = last, n.slot
	s.byRoom[n.room] = class[:len(class)-1]
}

func (s *State) index(n *node) {
	if n.Excluded != "" {
		return
	}
	s.rank(n)
	for k, v := range n.Labels {
		for _, key := range [...]string{k, k + "=" + v} {
			if s.labels[key] == nil {
				s.labels[key] = map[string]*node{}
			}
			s.labels[key][n.Name] = n
		}
	}
}

func (s *State) unindex(n *node) {
	if n.Excluded != "" {
		return
	}
	s.unrank(n)
	for k, v := range n.Labels {
		for _, key := range [...]string{k, k + "=" + v} {
			delete(s.labels[key], n.Name)
			if len(s.labels[key]) == 0 {
				delete(s.labels, key)
			}
		}
	}
}

// sortedNodes lists every node by name. The list is kept, for one who reads it at a time.
func (s *State) sortedNodes() []*node {
	if s.sorted != nil {
		return s.sorted
	}
	all := make([]*node, 0, len(s.nodes))
	for _, n := range s.nodes {
		all = append(all, n)
	}
	slices.SortFunc(all, func(a, b *node) int { return cmp.Compare(a.Name, b.Name) })
	s.sorted = all
	return all
}

// HasLabel reports whether labels satisfy "key=value" or "key". A "!" in front negates, and "|" separates alternatives.
func HasLabel(labels map[string]string, want string) bool {
	for {
		one, rest, more := strings.Cut(want, "|")
		one, negated := strings.CutPrefix(one, "!")
		k, v, exact := strings.Cut(one, "=")
		have, ok := labels[k]
		if holds := (ok && (!exact || have == v)) != negated; holds || !more {
			return holds
		}
		want = rest
	}
}

// plainLabel reports whether State.labels has the nodes that satisfy a label.
func plainLabel(want string) bool { return !strings.ContainsAny(want, "!|") }
