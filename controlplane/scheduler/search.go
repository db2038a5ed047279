package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// maxReasons limits the length of Unplaced.Reasons. The summary still counts every node.
const maxReasons = 256

// search is a depth-first search for the placement of one group. It assigns the units in order, tries each unit's
// candidate nodes from best to worst score, and backtracks when a unit fits nowhere.
type search struct {
	w       *workingState
	g       *Group
	units   []*unit
	usage   map[*node]*runUsage
	domains map[string]domainValue

	onlyNodes         []*node     // nodes to consider; nil means all
	projection        *projection // projected capacity to use; nil means current capacity
	width             int         // maximum number of candidates per unit
	steps             int         // assignments tried in this attempt
	examined          int         // nodes examined in this attempt
	gaveUp            bool
	failedUnit        int     // index of the deepest unit that fit nowhere
	assignedAtFailure []*node // nodes that the earlier units had when that unit failed
}

// runUsage counts the slices of the group's run on one node.
type runUsage struct {
	total, spread int
	used          Resources // resources used by the tentatively assigned units
}

func (t *runUsage) add(spread bool) {
	t.total++
	if spread {
		t.spread++
	}
}

func (t *runUsage) remove(spread bool) {
	t.total--
	if spread {
		t.spread--
	}
}

type domainValue struct {
	value   string
	holders int
}

func (s *search) usageOn(n *node) *runUsage {
	t := s.usage[n]
	if t == nil {
		t = &runUsage{}
		if s.usage == nil {
			s.usage = map[*node]*runUsage{}
		}
		s.usage[n] = t
	}
	return t
}

// bindDomain records that a slice with the given domain constraint is on n. From then on, the run's other slices
// with that constraint need nodes that have the same value as n for the domain's label.
func (s *search) bindDomain(domain string, n *node) {
	if s.domains == nil {
		s.domains = map[string]domainValue{}
	}
	s.domains[domain] = domainValue{n.Labels[domain], s.domains[domain].holders + 1}
}

// sortUnits puts the hardest units first: pinned units, then the rest by decreasing demand.
func (s *search) sortUnits() {
	if len(s.units) == 1 {
		return
	}
	var largest Resources
	s.w.ordered().Scan(func(k orderKey) bool { // the few least loaded nodes are a sufficient sample
		c := k.node.Capacity
		largest = Resources{MilliCPU: max(largest.MilliCPU, c.MilliCPU), Memory: max(largest.Memory, c.Memory), Disk: max(largest.Disk, c.Disk)}
		s.steps++
		return s.steps < maxLinearScan
	})
	s.steps = 0
	slices.SortStableFunc(s.units, func(a, b *unit) int {
		return cmp.Or(
			-cmp.Compare(b2i(a.pinned != ""), b2i(b.pinned != "")),
			-cmp.Compare(dominantShare(a.needs, largest), dominantShare(b.needs, largest)),
			cmp.Compare(a.name, b.name))
	})
}

func b2i(b bool) int {
	if b {
		return 1
	}
	return 0
}

// run performs the search and reports whether every unit got a node. On a large cluster it first tries the least
// loaded nodes, and considers all nodes only if that fails.
func (s *search) run() bool {
	nodeCount := len(s.w.st.nodes)
	s.width = nodeCount
	if nodeCount > exhaustiveNodes {
		s.width = max(initialWidth, 2*len(s.units))
	}
	s.failedUnit = -1
	if s.descend(0) {
		return true
	}
	if s.width < nodeCount {
		s.width, s.steps, s.examined, s.failedUnit, s.gaveUp = nodeCount, 0, 0, -1, false
		return s.descend(0)
	}
	return false
}

// assignedNodes returns the node of each slice. It is valid only after run has succeeded.
func (s *search) assignedNodes() []*node {
	nodes := make([]*node, len(s.g.Slices))
	for _, u := range s.units {
		for _, i := range u.slices {
			nodes[i] = u.assigned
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
		s.steps++
		if s.steps > searchBudget || s.examined > examineBudget {
			s.gaveUp = true
			break
		}
		if i == len(s.units)-1 {
			u.assigned = c.n
			return true
		}
		s.assign(u, c.n)
		if s.descend(i + 1) {
			return true
		}
		s.unassign(u)
	}
	if !found && i > s.failedUnit {
		s.failedUnit, s.assignedAtFailure = i, s.assignedAtFailure[:0]
		for _, h := range s.units[:i] {
			s.assignedAtFailure = append(s.assignedAtFailure, h.assigned)
		}
	}
	return false
}

func (s *search) assign(u *unit, n *node) {
	u.assigned = n
	t := s.usageOn(n)
	t.used = t.used.Plus(u.needs)
	for range u.slices {
		t.add(u.spread)
	}
	for _, d := range u.domains {
		s.bindDomain(d, n)
	}
}

func (s *search) unassign(u *unit) {
	t := s.usageOn(u.assigned)
	u.assigned = nil
	t.used = t.used.Minus(u.needs)
	for range u.slices {
		t.remove(u.spread)
	}
	for _, d := range u.domains {
		v := s.domains[d]
		v.holders--
		if v.holders == 0 {
			delete(s.domains, d)
		} else {
			s.domains[d] = v
		}
	}
}

type candidate struct {
	n        *node
	isRemote bool // not among the preferred nodes
	share    uint64
	siblings int
}

// candidates returns up to s.width nodes on which u fits now, and its preferred ones, best first.
func (s *search) candidates(u *unit) []candidate {
	found := make([]candidate, 0, initialWidth)
	consider := func(n *node) bool {
		s.examined++
		if _, blocked := s.obstacle(u, n, false); !blocked {
			after, siblings := s.w.draftOf(n).used.Plus(u.needs), 0
			if t := s.usage[n]; t != nil {
				after, siblings = after.Plus(t.used), t.total
			}
			found = append(found, candidate{n, !slices.Contains(u.preferred, n.Name), dominantShare(after, n.Capacity), siblings})
		}
		return len(found) < s.width
	}
	switch first := s.units[0].assigned; {
	case s.onlyNodes != nil:
		for _, n := range s.onlyNodes {
			consider(n)
		}
	case first != nil && first.Unlinked:
		consider(first)
	case u.pinned != "":
		if n := s.w.st.nodes[u.pinned]; n != nil {
			consider(n)
		}
	default:
		s.w.eachByLoad(s.labelsOf(u), u.needs.MilliCPU, consider)
		for _, name := range u.preferred { // They may not be among the least loaded.
			if n := s.w.st.nodes[name]; n != nil && !slices.ContainsFunc(found, func(c candidate) bool { return c.n == n }) {
				consider(n)
			}
		}
	}
	slices.SortFunc(found, func(a, b candidate) int {
		if c := cmp.Or(b2i(a.isRemote)-b2i(b.isRemote), cmp.Compare(a.share, b.share), cmp.Compare(a.siblings, b.siblings)); c != 0 {
			return c
		}
		return a.n.position - b.n.position
	})
	return found
}

// labelsOf returns the label selectors that u requires, including those implied by its domains.
func (s *search) labelsOf(u *unit) []string {
	labels := u.labels
	for _, d := range u.domains {
		if v, ok := s.domains[d]; ok {
			labels = append(slices.Clip(labels), d+"="+v.value)
		} else {
			labels = append(slices.Clip(labels), d)
		}
	}
	return labels
}

// obstacle returns the first reason why u cannot run on n. The boolean is false if u can run there. The Reason's
// Slice and Node are not set. detailed has the same meaning as in workingState.capacityObstacle.
func (s *search) obstacle(u *unit, n *node, detailed bool) (Reason, bool) {
	if n.Excluded != "" {
		return Reason{Dimension: n.Excluded}, true
	}
	if u.pinned != "" && u.pinned != n.Name {
		return Reason{Dimension: "colocate", Wanted: u.pinned, Available: n.Name}, true
	}
	if r, blocked := staticObstacle(n, u.labels); blocked {
		return r, true
	}
	for _, d := range u.domains {
		nodeValue, ok := n.Labels[d]
		fixed, isFixed := s.domains[d]
		switch {
		case !ok:
			return Reason{Dimension: "domain", Wanted: d}, true
		case isFixed && fixed.value != nodeValue:
			return Reason{Dimension: "domain", Wanted: d + "=" + fixed.value, Available: nodeValue}, true
		}
	}
	var t runUsage
	if usage := s.usage[n]; usage != nil {
		t = *usage
	}
	if s.projection != nil {
		if d := u.needs.FirstShortfall(s.projection.free(n).Minus(t.used)); d != "" {
			return Reason{Dimension: d}, true
		}
	} else if r, blocked := s.w.capacityObstacle(n, s.g.Terms, u.needs, t.used, detailed); blocked {
		return r, true
	}
	// The first unit's node constrains the other units. If that node cannot reach other nodes (Node.Unlinked), all
	// units must run on it. Otherwise no unit may run on an unlinked node.
	if first := s.units[0].assigned; first != nil && first != n && (first.Unlinked || n.Unlinked) {
		r := Reason{Dimension: NoLink}
		if detailed {
			r.Wanted, r.Available = "a link to "+first.Name, "none"
		}
		return r, true
	}
	// Check spreading last, so that the "spread" reason is reported only if nothing else keeps the slice off the
	// node.
	if t.spread > 0 || u.spread && t.total > 0 {
		r := Reason{Dimension: "spread", Wanted: "no other slice of the run"}
		if detailed {
			r.Available = fmt.Sprintf("%d there", t.total)
		}
		return r, true
	}
	return Reason{}, false
}

// explain reports, for each node, why the unit that stopped the search cannot run there. It evaluates the nodes as
// they were when the search had assigned the most units.
func (s *search) explain() *Unplaced {
	out := &Unplaced{Run: s.g.Run, Region: s.g.Region, gaveUp: s.gaveUp}
	if len(s.units) == 0 {
		return out
	}
	if s.failedUnit < 0 { // the budget ran out before any unit was left without candidates
		out.Summary = fmt.Sprintf("no arrangement of the %d slices was found in %d steps", len(s.g.Slices), searchBudget)
		s.failedUnit, s.assignedAtFailure = 0, nil
		return out
	}
	for i, n := range s.assignedAtFailure {
		s.assign(s.units[i], n)
	}
	u := s.units[s.failedUnit]
	var names []string
	for _, i := range u.slices {
		names = append(names, s.g.Slices[i].Name)
	}
	obstacleCounts := out.collect(s.w.st.indexed().nodes, names, func(n *node, detailed bool) (Reason, bool) { return s.obstacle(u, n, detailed) })
	for i := range s.assignedAtFailure {
		s.unassign(s.units[i])
	}
	if obstacleCounts == "" {
		out.Reasons = append(out.Reasons, Reason{Slice: u.name, Dimension: "lost", Wanted: "a node", Available: "none"})
		out.Summary = fmt.Sprintf("slice %s: the cluster has no node that takes slices", u.name)
		return out
	}
	out.Summary = fmt.Sprintf("slice %s fits on none of %d nodes: %s", u.name, len(s.w.st.nodes), obstacleCounts)
	if s.failedUnit > 0 {
		out.Summary += fmt.Sprintf(" (with %d slices of its region placed first)", s.failedUnit)
	}
	return out
}

// collect appends each node's obstacle to out.Reasons, once for each slice in names. It returns the number of nodes
// per dimension, most frequent first, such as "cpu on 2, label on 1".
func (out *Unplaced) collect(nodes []*node, names []string, obstacle func(n *node, detailed bool) (Reason, bool)) string {
	counts := map[string]int{}
	var dimensions []string
	for _, n := range nodes {
		r, blocked := obstacle(n, len(out.Reasons) < maxReasons)
		if !blocked {
			continue
		}
		counts[r.Dimension]++
		if counts[r.Dimension] == 1 {
			dimensions = append(dimensions, r.Dimension)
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
	slices.SortStableFunc(dimensions, func(a, b string) int { return counts[b] - counts[a] })
	out.obstacles = append(out.obstacles, dimensions...)
	for i, k := range dimensions {
		dimensions[i] = fmt.Sprintf("%s on %d", k, counts[k])
	}
	return strings.Join(dimensions, ", ")
}
