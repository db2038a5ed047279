package scheduler

import (
	"cmp"
	"maps"
	"math/bits"
	"slices"
	"strings"
)

// nodeSet is a set of nodes, as one bit for each position in index.nodes.
type nodeSet struct {
	words []uint64
	count int
}

func (s *nodeSet) put(n *node, in bool) {
	word, bit := &s.words[n.position/64], uint64(1)<<(n.position%64)
	if (*word&bit != 0) != in {
		*word ^= bit
		s.count += 2*b2i(in) - 1
	}
}

// index finds the nodes that take slices by their labels and their free CPU. It answers in the order of the names, whatever
// happened before, so a State that is made from an Input answers the same.
type index struct {
	nodes   []*node             // all, by name
	byRoom  []nodeSet           // by roomClass of the free CPU
	byLabel map[string]*nodeSet // for the labels that were asked for
}

// maxLabelSets bounds index.byLabel.
const maxLabelSets = 4096

// roomClass grows with an amount, in eight steps for each doubling.
func roomClass(amount int64) int {
	shift := max(0, bits.Len64(uint64(max(0, amount)))-4)
	return 8*shift + int(max(0, amount)>>shift)
}

func newIndex(nodes map[string]*node) *index {
	x := &index{byLabel: map[string]*nodeSet{}}
	x.nodes = slices.SortedFunc(maps.Values(nodes), func(a, b *node) int { return cmp.Compare(a.Name, b.Name) })
	for i, n := range x.nodes {
		n.position, n.room = i, -1
		x.setUsed(n, n.used)
	}
	return x
}

func (x *index) newSet() nodeSet { return nodeSet{words: make([]uint64, (len(x.nodes)+63)/64)} }

// setUsed files a node under what it has free if so much is used.
func (x *index) setUsed(n *node, used Resources) {
	if n.room >= 0 {
		x.byRoom[n.room].put(n, false)
	}
	if n.room = -1; n.Excluded != "" {
		return
	}
	for n.room = roomClass(n.Capacity.MilliCPU - used.MilliCPU); len(x.byRoom) <= n.room; {
		x.byRoom = append(x.byRoom, x.newSet())
	}
	x.byRoom[n.room].put(n, true)
}

// update files a node again after its description has changed.
func (x *index) update(n *node) {
	x.setUsed(n, n.used)
	for label, set := range x.byLabel {
		set.put(n, HasLabel(n.Labels, label))
	}
}

func (x *index) withLabel(label string) *nodeSet {
	set := x.byLabel[label]
	if set == nil {
		if len(x.byLabel) == maxLabelSets {
			clear(x.byLabel)
		}
		all := x.newSet()
		for _, n := range x.nodes {
			all.put(n, HasLabel(n.Labels, label))
		}
		set, x.byLabel[label] = &all, &all
	}
	return set
}

// roomy returns the classes in which nodes may have so much CPU free.
func (x *index) roomy(milliCPU int64) []nodeSet {
	return x.byRoom[min(roomClass(milliCPU), len(x.byRoom)):]
}

// atMost returns a bound on the number of nodes that each would visit.
func (x *index) atMost(labels []string, milliCPU int64) (count int) {
	for _, class := range x.roomy(milliCPU) {
		count += class.count
	}
	for _, l := range labels {
		count = min(count, x.withLabel(l).count)
	}
	return count
}

// each calls visit with the nodes that take slices, have all labels, and may have so much CPU free, until it returns false.
// Nodes with less free CPU come first.
func (x *index) each(labels []string, milliCPU int64, visit func(*node) bool) {
	sets := make([]*nodeSet, 0, 8)
	for _, l := range labels {
		sets = append(sets, x.withLabel(l))
	}
	for _, class := range x.roomy(milliCPU) {
		if class.count == 0 {
			continue
		}
		for i, word := range class.words {
			for k := 0; word != 0 && k < len(sets); k++ {
				word &= sets[k].words[i]
			}
			for ; word != 0; word &= word - 1 {
				if !visit(x.nodes[64*i+bits.TrailingZeros64(word)]) {
					return
				}
			}
		}
	}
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
