package scheduler

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Limits on the search for one group. A step is one attempt to put a unit on a node.
const (
	exhaustiveNodes = 64      // clusters up to this size are always searched in full
	initialWidth    = 8       // candidates per unit in the first attempt on larger clusters
	maxLinearScan   = 32      // up to this many nodes are scanned without an index
	searchBudget    = 50_000  // steps before the search gives up
	examineBudget   = 1 << 20 // nodes examined before the search gives up
)

// Place assigns nodes to the groups, in order. Every group that is not Stuck appears in exactly one of the two
// results. Place does not modify st.
func Place(st *State, groups []Group) ([]Placement, []Unplaced) {
	w := newWorkingState(st)
	defer w.close()
	var placed []Placement
	var unplaced []Unplaced
	for i := range groups {
		g := &groups[i]
		if g.Stuck {
			w.plan(g)
			continue
		}
		p, u := w.decide(g, placeOptions{})
		if u == nil {
			placed = append(placed, *p)
			continue
		}
		unplaced = append(unplaced, *u)
		if !u.limited {
			w.plan(g)
		}
	}
	return placed, unplaced
}

// placeOptions restricts the search when a group that did not fit earlier is evaluated again.
type placeOptions struct {
	onlyNodes []*node // restricts the search to these nodes; nil means all nodes
	quiet     bool    // omit the reasons if the group does not fit
}

// decide places a group, or returns the reasons why it does not fit.
func (w *workingState) decide(g *Group, o placeOptions) (*Placement, *Unplaced) {
	var shape string
	if len(w.unplacedByShape) > 0 {
		shape = w.shape(g)
	}
	if u := w.unplacedByShape[shape]; u != nil {
		cached := *u // shares the Reasons slice
		cached.Run, cached.Region = g.Run, g.Region
		return nil, &cached
	}
	found, u := w.place(g, o)
	if u == nil {
		return w.accept(g, found), nil
	}
	if !o.quiet {
		shape = w.shape(g)
		if shape != "" {
			w.unplacedByShape[shape] = u
		}
	}
	return nil, u
}

// shape returns a cache key for the outcome of placing g. Groups with equal keys get the same outcome, even if they
// belong to different runs or regions. shape returns "" if g's run already has placed slices, because those slices
// also affect the outcome.
func (w *workingState) shape(g *Group) string {
	if len(w.st.runs[g.Run]) > 0 || len(w.runs[g.Run]) > 0 {
		return ""
	}
	return encodeShape(g)
}

// encodeShape encodes every field of g that Place reads, except the run and the region.
func encodeShape(g *Group) string {
	b := strconv.AppendQuote(make([]byte, 0, 64*(1+len(g.Slices))), g.Herd)
	list := func(values []string) {
		b = strconv.AppendInt(b, int64(len(values)), 10)
		for _, t := range values {
			b = strconv.AppendQuote(b, t)
		}
	}
	for i := range g.Slices {
		s := &g.Slices[i]
		b = strconv.AppendQuote(b, s.Name)
		for _, amount := range [...]int64{s.Needs.MilliCPU, s.Needs.Memory, s.Needs.Disk} {
			b = append(strconv.AppendInt(b, amount, 10), ' ')
		}
		b = strconv.AppendQuote(b, string(s.Needs.Named))
		list(s.Labels)
		list(s.ColocateWith)
		b = strconv.AppendQuote(b, s.Domain)
		b = strconv.AppendBool(b, s.SpreadNode)
	}
	if j := g.Terms; j != nil {
		list([]string{j.User, j.Partition, j.QOS, j.PartitionQOS, j.Reservation})
		for _, n := range [...]int64{j.CPUs, j.Limit, j.Nice, int64(j.Switches), j.SwitchWait} {
			b = append(strconv.AppendInt(b, n, 10), ' ')
		}
		b = strconv.AppendBool(strconv.AppendBool(b, j.Pipeline), j.NoPreempt)
	}
	if g.Division != nil {
		b = fmt.Append(b, *g.Division)
	}
	return string(b)
}

// layout is a choice of nodes for a group.
type layout struct {
	nodes   []*node // one for each slice; nil if the group does not fit
	tasks   []int   // see Placement.Tasks
	refusal string  // why a job may not use the nodes that have capacity for it
}

// place returns a node for each slice of g, or the reasons why g does not fit.
func (w *workingState) place(g *Group, o placeOptions) (layout, *Unplaced) {
	if u := w.overLimit(g); u != nil {
		return layout{}, u
	}
	if g.Terms.isJob() {
		return w.placeJob(g, o)
	}
	s, contradiction := newSearch(w, g)
	if contradiction != nil {
		return layout{}, &Unplaced{
			Run: g.Run, Region: g.Region, Reasons: []Reason{*contradiction},
			Summary: fmt.Sprintf("slice %s can be placed nowhere: %s", contradiction.Slice, contradiction.Wanted),
		}
	}
	s.onlyNodes = o.onlyNodes
	if found := s.run(); !found && o.quiet {
		return layout{}, &Unplaced{gaveUp: s.gaveUp}
	} else if !found {
		return layout{}, s.explain()
	}
	return layout{nodes: w.gather(g, s.assignedNodes())}, nil
}

// unit is a set of the group's slices that must share a node.
type unit struct {
	slices    []int // indices into Group.Slices
	name      string
	needs     Resources
	labels    []string
	domains   []string
	preferred []string // see Slice.Prefer
	spread    bool
	pinned    string // required node, if colocated with a placed slice of another region
	assigned  *node  // tentative assignment during the search
}

// newSearch combines g's slices into units. It returns a Reason instead if the constraints contradict each other, so
// that no cluster could satisfy them.
func newSearch(w *workingState, g *Group) (*search, *Reason) {
	indexByName := make(map[string]int, len(g.Slices))
	root := make([]int, len(g.Slices))
	for i := range g.Slices {
		indexByName[g.Slices[i].Name] = i
		root[i] = i
	}
	find := func(i int) int {
		for root[i] != i {
			i = root[i]
		}
		return i
	}
	for i := range g.Slices {
		for _, peer := range g.Slices[i].ColocateWith {
			if j, ok := indexByName[peer]; ok {
				a, b := find(i), find(j)
				root[max(a, b)] = min(a, b)
			}
		}
	}
	siblings := w.placedSiblings(g, indexByName)
	byRoot := make([]*unit, len(g.Slices))
	s := &search{w: w, g: g}
	for i := range g.Slices {
		sl := &g.Slices[i]
		r := find(i)
		u := byRoot[r]
		if u == nil {
			u = &unit{name: sl.Name}
			byRoot[r] = u
			s.units = append(s.units, u)
		}
		u.slices = append(u.slices, i)
		u.needs = u.needs.Plus(sl.Needs)
		u.labels = append(u.labels, sl.Labels...)
		u.preferred = append(u.preferred, sl.Prefer...)
		if sl.Domain != "" && !slices.Contains(u.domains, sl.Domain) {
			u.domains = append(u.domains, sl.Domain)
		}
		u.spread = u.spread || sl.SpreadNode
		if u.spread && len(u.slices) > 1 {
			return nil, &Reason{Slice: sl.Name, Dimension: "spread", Wanted: "a node of its own and one shared with " + u.name}
		}
		for _, o := range siblings {
			if !slices.Contains(sl.ColocateWith, o.Slice.Name) && !slices.Contains(o.Slice.ColocateWith, sl.Name) {
				continue
			}
			if u.pinned != "" && u.pinned != o.Node {
				return nil, &Reason{Slice: sl.Name, Dimension: "colocate", Wanted: "both " + u.pinned + " and " + o.Node}
			}
			u.pinned = o.Node
		}
	}
	for _, o := range siblings {
		if n := w.st.nodes[o.Node]; n != nil {
			s.usageOn(n).add(o.Slice.SpreadNode)
			if d := o.Slice.Domain; d != "" {
				s.bindDomain(d, n)
			}
		}
	}
	s.sortUnits()
	return s, nil
}

// placedSiblings returns the placed slices of g's run that are not in g. The slices recorded in the State come
// first, sorted by name.
func (w *workingState) placedSiblings(g *Group, groupSlices map[string]int) []*Placed {
	var out []*Placed
	for _, p := range w.st.runs[g.Run] {
		if _, inGroup := groupSlices[p.Slice.Name]; !inGroup {
			out = append(out, &p.Placed)
		}
	}
	slices.SortFunc(out, func(a, b *Placed) int { return strings.Compare(a.Slice.Name, b.Slice.Name) })
	return append(out, w.runs[g.Run]...)
}
