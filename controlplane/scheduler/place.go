package scheduler

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// How far the search goes for one group. A step is one try of a unit on a node.
const (
	exhaustiveNodes = 64      // clusters up to this size are always searched whole
	firstLook       = 8       // candidates of a unit in the first pass over larger ones
	narrow          = 32      // so few nodes are looked at one by one, without an index
	searchBudget    = 50_000  // units tried on nodes before the group counts as not fitting
	lookBudget      = 1 << 20 // nodes looked at before it does
)

// Place decides where the groups go, in order. Each group that is not Stuck is in exactly one of the two
// results. It does not change st.
func Place(st *State, groups []Group) ([]Placement, []Unplaced) {
	w := newWork(st)
	defer w.close()
	var placed []Placement
	var unplaced []Unplaced
	for i := range groups {
		g := &groups[i]
		if g.Stuck {
			w.plan(g)
			continue
		}
		p, u := w.decide(g, ask{})
		if u == nil {
			placed = append(placed, *p)
			continue
		}
		if unplaced = append(unplaced, *u); !u.limited {
			w.plan(g)
		}
	}
	return placed, unplaced
}

// ask narrows a question whose answer was "no" before.
type ask struct {
	only  []*node // all nodes that any slice of the group could go to; nil: not known
	quiet bool    // if no node has room, the answer needs no reasons
}

// decide places a group, or says why it does not fit.
func (w *work) decide(g *Group, o ask) (*Placement, *Unplaced) {
	var alike string
	if len(w.refused) > 0 {
		alike = w.shape(g)
	}
	if u := w.refused[alike]; u != nil {
		again := *u // shares the reasons
		again.Run, again.Region = g.Run, g.Region
		return nil, &again
	}
	nodes, u := w.place(g, o)
	if u == nil {
		return w.accept(g, nodes), nil
	}
	if !o.quiet {
		if alike = w.shape(g); alike != "" {
			w.refused[alike] = u
		}
	}
	return nil, u
}

// shape is equal for groups of which the same becomes, apart from their names; "" for one
// whose run has slices on nodes, for those matter as well.
func (w *work) shape(g *Group) string {
	if len(w.st.runs[g.Run]) > 0 || len(w.runs[g.Run]) > 0 {
		return ""
	}
	return writeShape(g)
}

// writeShape writes down all of a group that Place looks at, but for its run and region.
func writeShape(g *Group) string {
	b := strconv.AppendQuote(make([]byte, 0, 64*(1+len(g.Slices))), g.Herd)
	list := func(texts []string) {
		b = strconv.AppendInt(b, int64(len(texts)), 10)
		for _, t := range texts {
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
		list([]string{j.User, j.Partition, j.QOS, j.Reservation})
		for _, n := range [...]int64{j.CPUs, j.Limit, j.Nice} {
			b = append(strconv.AppendInt(b, n, 10), ' ')
		}
		b = strconv.AppendBool(strconv.AppendBool(b, j.Pipeline), j.NoPreempt)
	}
	return string(b)
}

// place returns a node for each slice of a group.
func (w *work) place(g *Group, o ask) ([]*node, *Unplaced) {
	if u := w.overLimit(g); u != nil {
		return nil, u
	}
	if g.Terms.isJob() {
		return w.placeJob(g, o)
	}
	s, bad := newSearch(w, g)
	if bad != nil {
		return nil, &Unplaced{
			Run: g.Run, Region: g.Region, Reasons: []Reason{*bad},
			Summary: fmt.Sprintf("slice %s can be placed nowhere: %s", bad.Slice, bad.Wanted),
		}
	}
	s.only = o.only
	if found := s.run(); !found && o.quiet {
		return nil, &Unplaced{gaveUp: s.gaveUp}
	} else if !found {
		return nil, s.explain()
	}
	return s.found(), nil
}

// unit is a set of slices of the group that must share a node.
type unit struct {
	slices  []int // indices into Group.Slices
	name    string
	needs   Resources
	labels  []string
	domains []string
	spread  bool
	pinned  string // node of a placed slice of another region it is colocated with
	on      *node  // set while the search holds it
}

// newSearch groups slices into units. A reason comes back when constraints contradict
// each other whatever the cluster looks like.
func newSearch(w *work, g *Group) (*search, *Reason) {
	at := make(map[string]int, len(g.Slices))
	root := make([]int, len(g.Slices))
	for i := range g.Slices {
		at[g.Slices[i].Name] = i
		root[i] = i
	}
	find := func(i int) int {
		for root[i] != i {
			i = root[i]
		}
		return i
	}
	for i := range g.Slices {
		for _, with := range g.Slices[i].ColocateWith {
			if j, ok := at[with]; ok {
				a, b := find(i), find(j)
				root[max(a, b)] = min(a, b)
			}
		}
	}
	others := w.othersOf(g, at)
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
		if sl.Domain != "" && !slices.Contains(u.domains, sl.Domain) {
			u.domains = append(u.domains, sl.Domain)
		}
		u.spread = u.spread || sl.SpreadNode
		if u.spread && len(u.slices) > 1 {
			return nil, &Reason{Slice: sl.Name, Dimension: "spread", Wanted: "a node of its own and one shared with " + u.name}
		}
		for _, o := range others {
			if !slices.Contains(sl.ColocateWith, o.Slice.Name) && !slices.Contains(o.Slice.ColocateWith, sl.Name) {
				continue
			}
			if u.pinned != "" && u.pinned != o.Node {
				return nil, &Reason{Slice: sl.Name, Dimension: "colocate", Wanted: "both " + u.pinned + " and " + o.Node}
			}
			u.pinned = o.Node
		}
	}
	for _, o := range others {
		if n := w.st.nodes[o.Node]; n != nil {
			s.tenant(n).add(o.Slice.SpreadNode)
			if d := o.Slice.Domain; d != "" {
				s.fix(d, n)
			}
		}
	}
	s.sortUnits()
	return s, nil
}

// othersOf lists the placed slices of the run outside this group, by slice name.
func (w *work) othersOf(g *Group, in map[string]int) []*Placed {
	var out []*Placed
	for _, p := range w.st.runs[g.Run] {
		if _, own := in[p.Slice.Name]; !own {
			out = append(out, &p.Placed)
		}
	}
	slices.SortFunc(out, func(a, b *Placed) int { return strings.Compare(a.Slice.Name, b.Slice.Name) })
	return append(out, w.runs[g.Run]...)
}
