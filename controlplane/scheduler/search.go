package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// maxReasons bounds what Unplaced lists; the summary counts everything.
const maxReasons = 256

// search is a depth-first search for one group: units in order, candidates of each in the
// order of their score, backtracking where one fits nowhere.
type search struct {
	w       *work
	g       *Group
	units   []*unit
	tenants map[*node]*tenants
	domains map[string]domainValue

	only   []*node  // nodes to look at; nil: all
	ahead  *outlook // the room to search in; nil: that of the present
	width  int      // candidates looked at per unit
	steps  int      // tries, and nodes looked at, in this pass
	looked int
	gaveUp bool
	failed int // deepest unit that fit nowhere, and what held then
	held   []*node
}

// tenants are the slices of the same run on one node.
type tenants struct {
	all, spread int
	used        Resources // by the units that the search holds
}

func (t *tenants) add(spread bool) {
	t.all++
	if spread {
		t.spread++
	}
}

func (t *tenants) remove(spread bool) {
	t.all--
	if spread {
		t.spread--
	}
}

type domainValue struct {
	value   string
	holders int
}

func (s *search) tenant(n *node) *tenants {
	t := s.tenants[n]
	if t == nil {
		if t = (&tenants{}); s.tenants == nil {
			s.tenants = map[*node]*tenants{}
		}
		s.tenants[n] = t
	}
	return t
}

// fix notes that a slice which names a domain is on a node.
func (s *search) fix(domain string, n *node) {
	if s.domains == nil {
		s.domains = map[string]domainValue{}
	}
	s.domains[domain] = domainValue{n.Labels[domain], s.domains[domain].holders + 1}
}

// sortUnits puts what is hardest to place first: pinned, then by greatest demand.
func (s *search) sortUnits() {
	if len(s.units) == 1 {
		return
	}
	var most Resources
	s.w.ordered().Scan(func(k orderKey) bool { // the least loaded few are sample enough
		c := k.node.Capacity
		most = Resources{MilliCPU: max(most.MilliCPU, c.MilliCPU), Memory: max(most.Memory, c.Memory), Disk: max(most.Disk, c.Disk)}
		s.steps++
		return s.steps < narrow
	})
	s.steps = 0
	slices.SortStableFunc(s.units, func(a, b *unit) int {
		return cmp.Or(
			-cmp.Compare(b2i(a.pinned != ""), b2i(b.pinned != "")),
			-cmp.Compare(dominant(a.needs, most), dominant(b.needs, most)),
			cmp.Compare(a.name, b.name))
	})
}

func b2i(b bool) int {
	if b {
		return 1
	}
	return 0
}

// run reports whether every unit found a node. A large cluster is searched among its
// least loaded nodes first, and whole only if that fails.
func (s *search) run() bool {
	all := len(s.w.st.nodes)
	s.width = all
	if all > exhaustiveNodes {
		s.width = max(firstLook, 2*len(s.units))
	}
	s.failed = -1
	if s.descend(0) {
		return true
	}
	if s.width < all {
		s.width, s.steps, s.looked, s.failed, s.gaveUp = all, 0, 0, -1, false
		return s.descend(0)
	}
	return false
}

// found returns the node of each slice after run has succeeded.
func (s *search) found() []*node {
	nodes := make([]*node, len(s.g.Slices))
	for _, u := range s.units {
		for _, i := range u.slices {
			nodes[i] = u.on
		}
	}
	return nodes
}

func (s *search) descend(i int) bool {
	if i == len(s.units) {
		return true
	}
	u := s.units[i]
	found := false
	for _, c := range s.candidates(u) {
		found = true
		if s.steps++; s.steps > searchBudget || s.looked > lookBudget {
			s.gaveUp = true
			break
		}
		if i == len(s.units)-1 {
			u.on = c.n
			return true
		}
		s.hold(u, c.n)
		if s.descend(i + 1) {
			return true
		}
		s.release(u)
	}
	if !found && i > s.failed {
		s.failed, s.held = i, s.held[:0]
		for _, h := range s.units[:i] {
			s.held = append(s.held, h.on)
		}
	}
	return false
}

func (s *search) hold(u *unit, n *node) {
	u.on = n
	t := s.tenant(n)
	t.used = t.used.Plus(u.needs)
	for range u.slices {
		t.add(u.spread)
	}
	for _, d := range u.domains {
		s.fix(d, n)
	}
}

func (s *search) release(u *unit) {
	t := s.tenant(u.on)
	u.on = nil
	t.used = t.used.Minus(u.needs)
	for range u.slices {
		t.remove(u.spread)
	}
	for _, d := range u.domains {
		v := s.domains[d]
		if v.holders--; v.holders == 0 {
			delete(s.domains, d)
		} else {
			s.domains[d] = v
		}
	}
}

type candidate struct {
	n     *node
	share uint64
	kin   int
}

// candidates lists nodes where u fits now, best first, at most s.width of them.
func (s *search) candidates(u *unit) []candidate {
	found := make([]candidate, 0, firstLook)
	consider := func(n *node) bool {
		s.looked++
		if _, bars := s.obstacle(u, n, false); !bars {
			after, kin := s.w.on(n).used.Plus(u.needs), 0
			if t := s.tenants[n]; t != nil {
				after, kin = after.Plus(t.used), t.all
			}
			found = append(found, candidate{n, dominant(after, n.Capacity), kin})
		}
		return len(found) < s.width
	}
	switch first := s.units[0].on; {
	case s.only != nil:
		for _, n := range s.only {
			consider(n)
		}
	case first != nil && first.Unlinked:
		consider(first)
	case u.pinned != "":
		if n := s.w.st.nodes[u.pinned]; n != nil {
			consider(n)
		}
	default:
		s.w.byLoad(s.labelsOf(u), u.needs.MilliCPU, consider)
	}
	slices.SortFunc(found, func(a, b candidate) int {
		if c := cmp.Or(cmp.Compare(a.share, b.share), cmp.Compare(a.kin, b.kin)); c != 0 {
			return c
		}
		return a.n.position - b.n.position
	})
	return found
}

// labelsOf returns the labels that u asks for, with those of its domains.
func (s *search) labelsOf(u *unit) []string {
	wants := u.labels
	for _, d := range u.domains {
		if v, ok := s.domains[d]; ok {
			wants = append(slices.Clip(wants), d+"="+v.value)
		} else {
			wants = append(slices.Clip(wants), d)
		}
	}
	return wants
}

// obstacle is the first thing that keeps u off n; false if nothing does. Slice and Node of
// it are not set, and words is as for work.noRoom.
func (s *search) obstacle(u *unit, n *node, words bool) (Reason, bool) {
	if n.Excluded != "" {
		return Reason{Dimension: n.Excluded}, true
	}
	if u.pinned != "" && u.pinned != n.Name {
		return Reason{Dimension: "colocate", Wanted: u.pinned, Available: n.Name}, true
	}
	if r, bars := unsuited(n, u.labels); bars {
		return r, true
	}
	for _, d := range u.domains {
		have, ok := n.Labels[d]
		fixed, isFixed := s.domains[d]
		switch {
		case !ok:
			return Reason{Dimension: "domain", Wanted: d}, true
		case isFixed && fixed.value != have:
			return Reason{Dimension: "domain", Wanted: d + "=" + fixed.value, Available: have}, true
		}
	}
	var t tenants
	if here := s.tenants[n]; here != nil {
		t = *here
	}
	if s.ahead != nil {
		if d := u.needs.Lacking(s.ahead.room(n).Minus(t.used)); d != "" {
			return Reason{Dimension: d}, true
		}
	} else if r, bars := s.w.noRoom(n, s.g.Terms, u.needs, t.used, words); bars {
		return r, true
	}
	// The first unit decides for all: they join it on an unlinked node, or else all have linked nodes.
	if first := s.units[0].on; first != nil && first != n && (first.Unlinked || n.Unlinked) {
		r := Reason{Dimension: NoLink}
		if words {
			r.Wanted, r.Available = "a link to "+first.Name, "none"
		}
		return r, true
	}
	// Last: whoever takes the spread away, or the others, finds that the slice fits.
	if t.spread > 0 || u.spread && t.all > 0 {
		r := Reason{Dimension: "spread", Wanted: "no other slice of the run"}
		if words {
			r.Available = fmt.Sprintf("%d there", t.all)
		}
		return r, true
	}
	return Reason{}, false
}

// explain says for the unit that stopped the search, with what the deepest attempt held,
// why each node does not take it.
func (s *search) explain() *Unplaced {
	out := &Unplaced{Run: s.g.Run, Region: s.g.Region, gaveUp: s.gaveUp}
	if len(s.units) == 0 {
		return out
	}
	if s.failed < 0 { // the budget ended while every unit still had somewhere to go
		out.Summary = fmt.Sprintf("no arrangement of the %d slices was found in %d steps", len(s.g.Slices), searchBudget)
		s.failed, s.held = 0, nil
		return out
	}
	for i, n := range s.held {
		s.hold(s.units[i], n)
	}
	u := s.units[s.failed]
	var names []string
	for _, i := range u.slices {
		names = append(names, s.g.Slices[i].Name)
	}
	kinds := out.collect(s.w.st.indexed().nodes, names, func(n *node, words bool) (Reason, bool) { return s.obstacle(u, n, words) })
	for i := range s.held {
		s.release(s.units[i])
	}
	if kinds == "" {
		out.Reasons = append(out.Reasons, Reason{Slice: u.name, Dimension: "lost", Wanted: "a node", Available: "none"})
		out.Summary = fmt.Sprintf("slice %s: the cluster has no node that takes slices", u.name)
		return out
	}
	out.Summary = fmt.Sprintf("slice %s fits on none of %d nodes: %s", u.name, len(s.w.st.nodes), kinds)
	if s.failed > 0 {
		out.Summary += fmt.Sprintf(" (with %d slices of its region placed first)", s.failed)
	}
	return out
}

// collect adds the obstacle of each node as a reason of the named slices. It returns how often each kind occurs, most
// frequent first, such as "cpu on 2, label on 1".
func (out *Unplaced) collect(nodes []*node, names []string, obstacle func(n *node, words bool) (Reason, bool)) string {
	counts := map[string]int{}
	var kinds []string
	for _, n := range nodes {
		r, bars := obstacle(n, len(out.Reasons) < maxReasons)
		if !bars {
			continue
		}
		if counts[r.Dimension]++; counts[r.Dimension] == 1 {
			kinds = append(kinds, r.Dimension)
		}
		r.Node = n.Name
		for _, r.Slice = range names {
			if len(out.Reasons) == maxReasons {
				out.Omitted++
			} else {
				out.Reasons = append(out.Reasons, r)
			}
		}
	}
	slices.SortStableFunc(kinds, func(a, b string) int { return counts[b] - counts[a] })
	for i, k := range kinds {
		kinds[i] = fmt.Sprintf("%s on %d", k, counts[k])
	}
	return strings.Join(kinds, ", ")
}
