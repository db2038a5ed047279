package scheduler

import (
	"cmp"
	"maps"
	"math/bits"
	"slices"
	"strings"
)

// nodeSet is a bitmap of nodes, with one bit for each position in index.nodes.
type nodeSet struct {
	words []uint64
	count int
}

func (s *nodeSet) put(n *node, member bool) {
	word, bit := &s.words[n.position/64], uint64(1)<<(n.position%64)
	if (*word&bit != 0) != member {
		*word ^= bit
		s.count += 2*b2i(member) - 1
	}
}

// has reports whether n is a member. A nil set contains all nodes.
func (s *nodeSet) has(n *node) bool {
	return s == nil || s.words[n.position/64]>>(n.position%64)&1 != 0
}

// index looks up schedulable nodes by label and free CPU. Within a CPU bucket it returns nodes in name order,
// regardless of the order of earlier updates, so a State rebuilt from an Input gives the same results.
type index struct {
	nodes     []*node             // all nodes, sorted by name
	byFreeCPU []nodeSet           // indexed by cpuBucket of the free CPU
	byLabel   map[string]*nodeSet // built on demand for each queried label
	byWeight  []*nodeSet          // lowest weight first; a single nil set if all nodes have the same weight
}

// maxLabelSets limits the size of index.byLabel.
const maxLabelSets = 4096

// cpuBucket maps an amount to a logarithmic bucket, with eight buckets per doubling.
func cpuBucket(amount int64) int {
	shift := max(0, bits.Len64(uint64(max(0, amount)))-4)
	return 8*shift + int(max(0, amount)>>shift)
}

func newIndex(nodes map[string]*node) *index {
	x := &index{byLabel: map[string]*nodeSet{}}
	x.nodes = slices.SortedFunc(maps.Values(nodes), func(a, b *node) int { return cmp.Compare(a.Name, b.Name) })
	for i, n := range x.nodes {
		n.position, n.bucket = i, -1
		x.setUsed(n, n.used)
	}
	x.byWeight = x.weightClasses()
	return x
}

func (x *index) weightClasses() (all []*nodeSet) {
	byWeight := map[int64]*nodeSet{}
	for _, n := range x.nodes {
		if byWeight[n.Weight] == nil {
			byWeight[n.Weight] = new(x.newSet())
		}
		byWeight[n.Weight].put(n, true)
	}
	if len(byWeight) < 2 {
		return []*nodeSet{nil}
	}
	for _, weight := range slices.Sorted(maps.Keys(byWeight)) {
		all = append(all, byWeight[weight])
	}
	return all
}

func (x *index) newSet() nodeSet { return nodeSet{words: make([]uint64, (len(x.nodes)+63)/64)} }

func (x *index) fullSet() *nodeSet {
	return &nodeSet{words: slices.Repeat([]uint64{^uint64(0)}, (len(x.nodes)+63)/64), count: len(x.nodes)}
}

// setUsed moves n to the bucket that matches its free CPU, which is its capacity minus used.
func (x *index) setUsed(n *node, used Resources) {
	if n.bucket >= 0 {
		x.byFreeCPU[n.bucket].put(n, false)
	}
	n.bucket = -1
	if n.Excluded != "" {
		return
	}
	n.bucket = cpuBucket(n.Capacity.MilliCPU - used.MilliCPU)
	for len(x.byFreeCPU) <= n.bucket {
		x.byFreeCPU = append(x.byFreeCPU, x.newSet())
	}
	x.byFreeCPU[n.bucket].put(n, true)
}

// update reindexes n after its Node has changed.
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

// bucketsFrom returns the buckets whose nodes may have at least milliCPU free.
func (x *index) bucketsFrom(milliCPU int64) []nodeSet {
	return x.byFreeCPU[min(cpuBucket(milliCPU), len(x.byFreeCPU)):]
}

// maxMatches returns an upper bound on the number of nodes that index.each would visit.
func (x *index) maxMatches(labels []string, milliCPU int64) (count int) {
	for _, bucket := range x.bucketsFrom(milliCPU) {
		count += bucket.count
	}
	for _, l := range labels {
		count = min(count, x.withLabel(l).count)
	}
	return count
}

// each calls visit for every schedulable node that has all of the labels and may have milliCPU free, until visit
// returns false. Nodes with a lower weight come first, and then those with less free CPU.
func (x *index) each(labels []string, milliCPU int64, visit func(*node) bool) {
	x.eachIn(nil, labels, milliCPU, visit)
}

// eachIn is like each, but visits only the members of within.
func (x *index) eachIn(within *nodeSet, labels []string, milliCPU int64, visit func(*node) bool) {
	sets := make([]*nodeSet, 0, 8)
	if within != nil {
		sets = append(sets, within)
	}
	for _, l := range labels {
		sets = append(sets, x.withLabel(l))
	}
	for _, class := range x.byWeight {
		narrowed := sets
		if class != nil {
			narrowed = append(sets, class)
		}
		if !x.eachInAll(narrowed, milliCPU, visit) {
			return
		}
	}
}

// eachInAll visits the nodes that are in all of the sets. It returns false if visit does.
func (x *index) eachInAll(sets []*nodeSet, milliCPU int64, visit func(*node) bool) bool {
	for _, bucket := range x.bucketsFrom(milliCPU) {
		if bucket.count == 0 {
			continue
		}
		for i, word := range bucket.words {
			for k := 0; word != 0 && k < len(sets); k++ {
				word &= sets[k].words[i]
			}
			for ; word != 0; word &= word - 1 {
				if !visit(x.nodes[64*i+bits.TrailingZeros64(word)]) {
					return false
				}
			}
		}
	}
	return true
}

// HasLabel reports whether labels satisfy the selector want, which is "key=value" or "key". A leading "!" negates a
// term, and "|" separates alternatives. See also SubnetSelector.
func HasLabel(labels map[string]string, want string) bool {
	if subnet, ok := strings.CutPrefix(want, SubnetSelector); ok && InSubnet(strings.Fields(labels[addressesLabel]), subnet) {
		return true
	}
	for {
		term, rest, more := strings.Cut(want, "|")
		term, negated := strings.CutPrefix(term, "!")
		k, v, exact := strings.Cut(term, "=")
		value, ok := labels[k]
		if matches := (ok && (!exact || value == v)) != negated; matches || !more {
			return matches
		}
		want = rest
	}
}
