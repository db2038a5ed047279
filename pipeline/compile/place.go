package compile

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/lang"
)

// requires merges one @requires into r, per key.
func (s *scenario) requires(r *plan.Requires, a *lang.Annotation) {
	for i := range a.Args {
		arg := &a.Args[i]
		v := arg.Value
		var err error
		hint := ""
		switch arg.Key {
		case "cpu":
			r.MilliCPU, err = parseCPU(v.Text)
			hint = "write cpu=0.5 or cpu=500m"
		case "memory":
			r.Memory, err = parseSize(v.Text)
			hint = "write memory=512Mi"
			if e := (plan.Requires{Memory: r.Memory}).Check(); err == nil && e != nil {
				err, hint = e, fmt.Sprintf("write memory=%dMi or more", plan.MinMemory>>20)
			}
		case "disk":
			r.Disk, err = parseSize(v.Text)
			hint = "write disk=10Gi"
		case "gpu":
			r.GPUType, r.GPUs, err = parseGPUs(v.Text)
			hint = `write gpu=1, or with a type gpu="h100:1"`
		case "time":
			d, e := rule.Duration(v.Text)
			if err = e; err == nil && d.Seconds() < 1 {
				err = fmt.Errorf("%q is less than a second", v.Text)
			}
			r.TimeSec = int64(d.Seconds())
			hint = "write time=10m"
		case "label":
			r.Labels = nil
			for _, e := range v.Elems() {
				if s.label(e) {
					r.Labels = append(r.Labels, e.Text)
				}
			}
			slices.Sort(r.Labels)
		}
		if err != nil {
			s.diags.Add(lang.CodePlacement, v.Pos, v.Width(), "%s: %v", arg.Key, err).WithHint("%s", hint)
		}
	}
}

// parseGPUs reads COUNT, TYPE or TYPE:COUNT, as Slurm's --gres does after "gpu:".
func parseGPUs(text string) (kind string, count int64, err error) {
	kind, number, typed := strings.Cut(text, ":")
	if !typed && strings.Trim(text, "0123456789+-.") == "" {
		kind, number = "", text
	} else if !typed {
		number = "1"
	}
	if count, err = strconv.ParseInt(number, 10, 64); err != nil || typed && kind == "" {
		return "", 0, fmt.Errorf("%q is not a whole number of GPUs", text)
	}
	return kind, count, plan.Requires{GPUs: count, GPUType: kind}.Check()
}

// label checks "key" or "key=value".
func (s *scenario) label(v lang.Value) bool {
	key, val, has := strings.Cut(v.Text, "=")
	if !plan.IsNodeLabel(key) || has && !plan.IsNodeLabel(val) {
		s.diags.Add(lang.CodePlacement, v.Pos, v.Width(), "%q is no label", v.Text).
			WithHint(`write "key" or "key=value", each up to 63 letters, digits and . _ / -, beginning and ending with a letter or digit`)
		return false
	}
	return true
}

// affinity merges one @affinity into b, per key.
func (s *scenario) affinity(b *block, a *lang.Annotation) {
	for i := range a.Args {
		arg := &a.Args[i]
		v := arg.Value
		switch arg.Key {
		case "label":
			if s.label(v) {
				b.Affinity.Label = v.Text
			}
		case "domain":
			if s.label(v) {
				b.Affinity.Domain = v.Text
			}
		case "spread":
			if v.Text != "node" {
				s.diags.Add(lang.CodePlacement, v.Pos, v.Width(), "spread is node, not %q", v.Text).WithHint(`write spread="node"`)
				continue
			}
			b.Affinity.SpreadNode = true
		case "colocate_with":
			b.Affinity.ColocateWith = nil
			for _, e := range v.Elems() {
				if name := s.colocate(b, e); name != "" {
					b.Affinity.ColocateWith = append(b.Affinity.ColocateWith, name)
				}
			}
			slices.Sort(b.Affinity.ColocateWith)
		}
	}
	if b.Affinity.SpreadNode && len(b.Affinity.ColocateWith) > 0 {
		s.diags.Add(lang.CodePlacement, a.Pos, a.Width(), `spread="node" and colocate_with exclude each other`).WithHint("remove one of them")
	}
}

// colocate reads "step:X"; X may stand below, so it is looked up among all blocks.
func (s *scenario) colocate(b *block, v lang.Value) string {
	name, ok := strings.CutPrefix(v.Text, "step:")
	if !ok {
		s.diags.Add(lang.CodePlacement, v.Pos, v.Width(), "%q is no block", v.Text).WithHint(`write "step:%s"`, v.Text)
		return ""
	}
	if s.named == nil {
		s.named = map[string]bool{}
		for _, x := range s.ast.Blocks {
			if n := s.nameOf(x); n != "" {
				s.named[n] = true
			}
		}
	}
	if !s.named[name] || name == b.Name {
		names := func() (all []string) {
			for _, x := range s.ast.Blocks {
				if n := s.nameOf(x); n != "" {
					all = append(all, n)
				}
			}
			return all
		}
		s.diags.Add(lang.CodePlacement, v.At(len("step:")), max(len(name), 1), "no other block is named %q", name).
			WithHint("%s", nearest(name, "the blocks are %s", names))
		return ""
	}
	return name
}

// nameOf is the name a block will have, without entering it.
func (s *scenario) nameOf(b *lang.Block) string {
	if n := b.Head.Arg("name"); n != nil {
		return n.Value.Text
	}
	a := b.Head.Positional(0)
	switch {
	case a == nil:
		return ""
	case b.Head.Name == "llm", b.Head.Name == "discard":
		return b.Head.Name
	case b.Head.Name == "step":
		return a.Value.Text
	}
	return stem(a.Value.Text)
}

// shared reports whether a block runs in every slice that feeds it.
func (b *block) shared() bool { return b.Kind.Shared() && !b.own }

// same reports whether two blocks may share a slice.
func (s *scenario) same(a, b *block) bool {
	return withDefaults(a.Requires).equal(withDefaults(b.Requires)) && reflect.DeepEqual(a.Affinity, b.Affinity) && slices.Equal(a.Egress, b.Egress) &&
		reflect.DeepEqual(a.Metrics, b.Metrics) &&
		!a.asks() && !b.asks() && // no other block may use its key or its connections
		len(a.Audiences)+len(b.Audiences) == 0 && // a token names one step
		slices.EqualFunc(s.apart(a), s.apart(b), func(x, y plan.Secret) bool { return compareSecrets(x, y) == 0 })
}

// apart returns the secrets that a block must not share a slice with. Secrets of connectors count only if the pipeline
// has Go steps, which could read them from the memory of their process.
func (s *scenario) apart(b *block) []plan.Secret {
	if s.world.steps {
		return b.Secrets
	}
	return slices.DeleteFunc(slices.Clone(b.Secrets), func(x plan.Secret) bool { return x.Auth })
}

type required plan.Requires

func withDefaults(r plan.Requires) required {
	if r.MilliCPU == 0 {
		r.MilliCPU = plan.DefaultMilliCPU
	}
	if r.Memory == 0 {
		r.Memory = plan.DefaultMemory
	}
	return required(r)
}

func (r required) equal(o required) bool { return reflect.DeepEqual(r, o) }

// place fuses blocks into slices and joins slices into regions.
//
// Fusion is greedy in the order of the edges, so that it does not depend on maps: two
// groups on an edge with equal demands become one, unless another path between them
// leaves and comes back, which would make a cycle of slices.
func (s *scenario) place() {
	s.divide()
	s.copy()
	g := s.fuse()
	for s.separate(g) || s.gather(g) {
		s.copy()
		g = s.fuse()
	}
	group := map[*block]*block{}
	for i, b := range s.blocks {
		group[b] = s.blocks[g.find(i)]
	}
	s.sieves(group)
	s.makeSlices(group)
	s.checkOrder()
	s.countSpread()
	s.makeRegions()
}

func (s *scenario) fuse() *groups {
	g := newGroups(s.blocks)
	links := s.links()
	for _, l := range links {
		g.link(g.number[l.from], g.number[l.to], l.spread)
	}
	for _, l := range links {
		a, b := g.find(g.number[l.from]), g.find(g.number[l.to])
		if a != b && s.blocks[a].copies == s.blocks[b].copies && s.same(s.blocks[a], s.blocks[b]) && !g.detour(a, b) {
			g.join(a, b)
		}
	}
	return g
}

// separate gives one slice to each sink that several slices feed and whose file cannot be joined
// from their parts. It reports whether there was one: then the blocks must be fused again.
func (s *scenario) separate(g *groups) bool {
	found := false
	for _, b := range s.blocks {
		if !b.Whole() || !b.shared() {
			continue
		}
		from, several := map[int]bool{}, false
		for _, e := range s.edges {
			if e.To == b.Name {
				from[g.find(g.number[s.byName[e.From]])] = true
				several = several || s.byName[e.From].copies > 1
			}
		}
		if several || len(from) > 1 {
			b.own, found = true, true
		}
	}
	return found
}

// link is an edge between blocks that are not shared.
type link struct {
	from, to *block
	spread   bool
}

func (s *scenario) links() []link {
	var out []link
	for _, e := range s.edges {
		a, b := s.byName[e.From], s.byName[e.To]
		if !a.shared() && !b.shared() {
			out = append(out, link{a, b, s.spread(&e) != ""})
		}
	}
	return out
}

func (s *scenario) makeSlices(group map[*block]*block) {
	of := map[string][]int{} // slices of a block; of copies all, in order
	index := map[*block]int{}
	for _, b := range s.ordered() {
		if b.shared() {
			continue
		}
		g := group[b]
		i, ok := index[g]
		if !ok {
			i = len(s.slices)
			index[g] = i
			steps := slices.DeleteFunc(slices.Clone(b.Secrets), func(x plan.Secret) bool { return x.Auth })
			for n := range max(b.copies, 1) {
				s.slices = append(s.slices, plan.Slice{Requires: b.Requires, Affinity: b.Affinity, Secrets: slices.Clone(steps), Copies: b.copies, Copy: n})
			}
		}
		for n := range max(b.copies, 1) {
			sl := &s.slices[i+n]
			for _, x := range b.Secrets { // a sink's connector runs in the slice that publishes
				if x.Auth && b.Kind != plan.KindSink && !slices.ContainsFunc(sl.Secrets, func(y plan.Secret) bool { return compareSecrets(x, y) == 0 }) {
					sl.Secrets = append(sl.Secrets, x)
				}
			}
			sl.Blocks = append(sl.Blocks, b.Name)
			of[b.Name] = append(of[b.Name], i+n)
		}
	}
	feeds := map[string][]string{}
	for _, e := range s.edges {
		feeds[e.To] = append(feeds[e.To], e.From)
	}
	for i := range s.slices { // A block that has taken over the demands of another one must not hold further GPUs.
		if sl := &s.slices[i]; !slices.ContainsFunc(sl.Blocks, func(name string) bool { return s.byName[name].usesGPUs }) {
			sl.Requires.GPUs, sl.Requires.GPUType = 0, ""
		}
	}
	// Shared blocks join every slice that feeds them; a dead letter may be fed by a sink.
	for _, b := range s.ordered() {
		if !b.shared() {
			continue
		}
		var in []int
		for _, from := range feeds[b.Name] {
			in = append(in, of[from]...)
		}
		slices.Sort(in)
		of[b.Name] = slices.Compact(in)
		for _, i := range of[b.Name] {
			s.slices[i].Blocks = append(s.slices[i].Blocks, b.Name)
		}
	}
	s.nameSlices()
	for i := range s.slices {
		for j, name := range s.slices[i].Affinity.ColocateWith {
			if o := of[name]; len(o) > 0 {
				s.slices[i].Affinity.ColocateWith = slices.Clone(s.slices[i].Affinity.ColocateWith)
				s.slices[i].Affinity.ColocateWith[j] = s.slices[o[0]].Name
			}
		}
	}
	var edges []plan.Edge
	for _, e := range s.edges {
		from, to := of[e.From], of[e.To]
		if len(from) > 0 && len(to) > 0 {
			_, here := slices.BinarySearch(to, from[0])
			e.Remote = !here
		}
		if e.Remote {
			edges = append(edges, s.copyEdges(e)...)
		} else {
			edges = append(edges, e)
		}
	}
	s.edges = edges
}

// nameSlices names a slice after its first step, or its first block.
func (s *scenario) nameSlices() {
	used := map[string]bool{}
	for i := range s.slices {
		sl := &s.slices[i]
		name := sl.Blocks[0]
		for _, b := range sl.Blocks {
			if x := s.byName[b]; x.Kind == plan.KindStep && !x.isPort() && x.written() == x && x.Step.Kind != plan.StepSieve && (!x.counts || s.stream == nil) {
				name = b
				break
			}
		}
		base := slug(name)
		if sl.Copy > 0 {
			sl.Name = copyName(s.slices[i-sl.Copy].Name, sl)
			used[sl.Name] = true
			continue
		}
		sl.Name = base
		for n := 2; used[sl.Name] || slices.ContainsFunc(s.slices[i+1:i+max(sl.Copies, 1)], func(x plan.Slice) bool { return used[copyName(sl.Name, &x)] }); n++ {
			sl.Name = fmt.Sprintf("%s-%d", base, n)
		}
		used[sl.Name] = true
	}
}

// copyName is the name of a copy but the first. The names are in the order of the copies: so the parts of an output are,
// too.
func copyName(first string, sl *plan.Slice) string {
	return fmt.Sprintf("%s-%0*d", first, len(strconv.Itoa(sl.Copies)), sl.Copy+1)
}

// makeRegions finds the connected components of slices over remote edges.
func (s *scenario) makeRegions() {
	at := map[string][]int{}
	for i, sl := range s.slices {
		for _, b := range sl.Blocks {
			if !s.byName[b].shared() {
				at[b] = append(at[b], i)
			}
		}
	}
	root := make([]int, len(s.slices))
	for i := range root {
		root[i] = i
	}
	var find func(int) int
	find = func(i int) int {
		if root[i] != i {
			root[i] = find(root[i])
		}
		return root[i]
	}
	for _, e := range s.edges {
		if e.Remote {
			a, b := find(at[e.From][e.Copy]), find(at[e.To][e.ToCopy])
			root[max(a, b)] = min(a, b)
		}
	}
	region := map[int]int{}
	for i := range s.slices {
		r := find(i)
		id, ok := region[r]
		if !ok {
			id = len(s.regions)
			region[r] = id
			s.regions = append(s.regions, plan.Region{ID: id})
		}
		s.slices[i].Region = id
		s.regions[id].Slices = append(s.regions[id].Slices, s.slices[i].Name)
	}
	for _, b := range s.ordered() {
		switch {
		case b.Outside == nil:
		case b.Kind == plan.KindSink:
			needs := b.Requires
			needs.TimeSec, needs.Disk = 0, 0 // cut off, it would only begin again; and it writes no file
			needs.GPUs, needs.GPUType = 0, ""
			s.alone("publish-", b, plan.Slice{Publish: true, Requires: needs})
		case b.copies > 1 || b.Outside.Resume:
			s.alone("list-", b, plan.Slice{List: true})
		}
	}
}

// alone adds a slice that does something for a block with a connector, in a region of its own.
func (s *scenario) alone(prefix string, b *block, sl plan.Slice) {
	base := prefix + slug(b.Name)
	sl.Name = base
	for n := 2; slices.ContainsFunc(s.slices, func(x plan.Slice) bool { return x.Name == sl.Name }); n++ {
		sl.Name = fmt.Sprintf("%s-%d", base, n)
	}
	sl.Blocks, sl.Secrets, sl.Region = []string{b.Name}, b.Secrets, len(s.regions)
	s.slices = append(s.slices, sl)
	s.regions = append(s.regions, plan.Region{ID: sl.Region, Slices: []string{sl.Name}})
}

// ordered lists the blocks in the order of the file, dead letters last.
func (s *scenario) ordered() []*block {
	var out, dead []*block
	for _, b := range s.blocks {
		if b.Kind == plan.KindDLQ {
			dead = append(dead, b)
		} else {
			out = append(out, b)
		}
	}
	return append(out, dead...)
}
