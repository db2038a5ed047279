package compile

import (
	"slices"
	"strconv"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
)

// copying says how many slices run a block.
type copying struct {
	copies int  // 0 for one
	single bool // it cannot run in the copies of the block that it reads

	// Of a step with @parallel above 1.
	parallelAt *lang.Annotation
	scales     bool // copies is the most, and a run may have fewer
	broadcast  bool // each copy of a join gets the whole right side
	follows    bool // it runs in the copies of the block that it reads, so its stream is not spread

	merges *block // the step that does the first half of this one's work in several slices
}

// parallel reads the @parallel of a source or step.
func (s *scenario) parallel(b *block) {
	for _, a := range b.ast.Mod("parallel") {
		v := a.Positional(0)
		switch {
		case v == nil: // reported
		case b.Kind != plan.KindSource && b.Kind != plan.KindStep:
			s.diags.Add(lang.CodeMisplaced, a.Pos, a.Width(), "@parallel on a @%s", b.Kind).WithHint("put it on the source or step that feeds it")
		case b.URI == "-":
			s.diags.Add(lang.CodeMisplaced, a.Pos, a.Width(), "standard input has one reader").WithHint("remove @parallel")
		default:
			n, err := strconv.Atoi(v.Value.Text)
			if err != nil || n < 1 || n > plan.MaxCopies {
				s.diags.Add(lang.CodePlacement, v.Value.Pos, v.Value.Width(), "%q is not how many slices can run a %s", v.Value.Text, b.Kind).
					WithHint("write a number from 1 to %d", plan.MaxCopies)
				return
			}
			if n = s.scale(b, a, n); n > 1 {
				b.copies, b.parallelAt = n, a
			}
			b.single = n == 1
			s.broadcast(b, a.Arg("broadcast"))
		}
	}
}

// scale reads max=, and returns how many slices the plan gets.
func (s *scenario) scale(b *block, a *lang.Annotation, least int) int {
	arg := a.Arg("max")
	if arg == nil {
		return least
	}
	most, err := strconv.Atoi(arg.Value.Text)
	switch {
	case err != nil || most <= least || most > plan.MaxCopies:
		s.diags.Add(lang.CodePlacement, arg.Value.Pos, arg.Value.Width(), "%q is not the most slices of a step that begins with %d", arg.Value.Text, least).
			WithHint("write a larger number, up to %d", plan.MaxCopies)
	case b.Kind != plan.KindStep:
		s.diags.Add(lang.CodeMisplaced, arg.KeyPos, len(arg.Key), "max= on a source").WithHint("put it on the step that is busy")
	case s.stream != nil: // A pipeline that ends has no lag.
		if b.scales = true; s.stream.Scales == nil {
			s.stream.Scales = map[string]plan.Scaling{}
		}
		s.stream.Scales[b.Name] = plan.Scaling{Least: least, Most: most}
		return most
	}
	return least
}

func (s *scenario) broadcast(b *block, a *lang.Arg) {
	switch {
	case a == nil:
	case b.ast.Head.Arg("with") == nil:
		s.diags.Add(lang.CodeMisplaced, a.KeyPos, len(a.Key), "broadcast= is about the right side of a join, and %q is no join", b.Name).WithHint("remove broadcast=")
	case a.Value.Text != "true" && a.Value.Text != "false":
		s.badValue(a.Value, "broadcast is true or false, not %q", a.Value.Text).WithHint("write broadcast=true if the right side is small")
	default:
		b.broadcast = a.Value.Text == "true"
	}
}

// spreadKey reads key= of a @parallel, once the block has its columns.
func (s *scenario) spreadKey(b *block) {
	for _, parallel := range b.ast.Mod("parallel") {
		switch a := parallel.Arg("key"); {
		case a == nil, b.Kind == plan.KindStep && (b.Step == nil || b.in == nil):
		case b.Step == nil || b.keyed() || b.Step.Gathers() || b.Step.Timed != nil:
			s.diags.Add(lang.CodeMisplaced, a.KeyPos, len(a.Key), "%s %q divides its rows by itself", b.Kind, b.Name).
				WithHint("remove key= from @parallel; it is for steps that take row by row, and joins with broadcast=true")
		case len(a.Value.Elems()) == 0:
			s.badValue(a.Value, "key= names no column").WithHint("write key=[id], or leave it out")
		default:
			b.Step.SpreadBy, s.third = s.columnList(b, b.in, a.Value), true
		}
	}
}

// keyed reports whether the copies of a step each need all rows of their keys.
func (b *block) keyed() bool {
	if b.right != nil {
		return !b.broadcast && len(b.Step.On) > 0
	}
	return len(b.Step.Key) > 0 || b.Step.Kind == plan.StepDistinct
}

// copy finds the steps that run in each copy of the block that they read: those that take its rows one by one, and those
// that ask for as many copies and can take any part of the rows.
func (s *scenario) copy() {
	for _, b := range s.blocks { // a block stands above its readers
		if b.Kind != plan.KindStep {
			continue
		}
		asks := b.parallelAt != nil
		if b.follows = false; !asks {
			b.copies = 0
		}
		if b.single || b.Step == nil || len(b.inputs) != 1 {
			continue
		}
		from := b.inputs[0].block
		if asks && (b.keyed() || b.Step.SpreadBy != nil || b.scales || from.scales || from.copies != b.copies) || !asks && (b.Step.Gathers() || b.Step.Timed != nil || b.keyed() || b.right != nil) {
			continue
		}
		if from.copies > 1 && !b.own { // it has no wishes of its own, and goes where its rows are
			b.Requires, b.Affinity = from.Requires, from.Affinity
		}
		if s.same(from, b) {
			b.copies, b.follows = from.copies, true
		}
	}
}

// gather finds the steps that could not be fused with the copies which feed them. Such a step gets one slice, or the
// copies that it asks for. It reports whether there was one: then the blocks must be fused again.
func (s *scenario) gather(g *groups) bool {
	found := false
	for _, l := range s.links() {
		if l.to.copies > 1 && !l.spread && g.find(g.number[l.from]) != g.find(g.number[l.to]) {
			l.to.single, found = true, true
		}
	}
	return found
}

// spread says how the rows of an edge get to the copies of its reader. It is empty if they stay in their copy, or go to
// one slice.
func (s *scenario) spread(e *plan.Edge) plan.Spread {
	switch b := s.byName[e.To]; {
	case b.parallelAt == nil, b.follows && e.Input == 0:
		return ""
	case b.keyed(), b.Step.Gathers(), b.Step.SpreadBy != nil && e.Input == 0:
		return plan.SpreadKey
	case e.Input == 1:
		return plan.SpreadAll
	}
	return plan.SpreadEven
}

// partial reports whether the slices that feed an edge do the first half of its reader's work.
func (s *scenario) partial(e *plan.Edge) bool {
	b := s.byName[e.To]
	if b.parallelAt == nil && b.merges == nil || b.Endless() || b.Step.Timed != nil {
		return false
	}
	return b.Step.Kind == plan.StepAggregate || b.Step.Kind == plan.StepDistinct || b.Step.Kind == plan.StepSort && b.merges != nil
}

// divide looks at each step with @parallel. It refuses those that only one slice can run, and splits those in two whose
// result one slice must merge.
func (s *scenario) divide() {
	for _, b := range slices.Clone(s.blocks) {
		if b.Kind != plan.KindStep || b.parallelAt == nil {
			continue
		}
		if why, hint := b.indivisible(); why != "" {
			s.diags.Add(lang.CodeMisplaced, b.parallelAt.Pos, b.parallelAt.Width(), "step %q cannot run in several slices: %s", b.Name, why).WithHint("%s", hint)
			b.copying = copying{}
			continue
		}
		if s.third = true; b.Step.Gathers() && !b.keyed() {
			s.split(b)
		}
	}
}

// indivisible says why only one slice can run a step, or returns "".
func (b *block) indivisible() (why, hint string) {
	const remove, addKey = "remove @parallel", "add key=, or remove @parallel"
	switch st := b.Step; {
	case b.asks():
		return "it has one budget", "remove @parallel: the step asks for several rows at once anyway"
	case st.Kind == plan.StepLimit, st.Kind == plan.StepSample && st.N > 0:
		return "it picks a number of rows from the whole stream", remove
	case st.Kind == plan.StepBytes:
		return "it reads all rows as one stream of bytes", remove
	case b.broadcast && (st.JoinKind == "right" || st.JoinKind == "full"):
		return "with broadcast=true no slice knows which rows of the right side have no partner", "remove broadcast="
	case b.broadcast && st.Timed != nil:
		return "with broadcast=true no slice has all rows of a key", "remove broadcast="
	case b.keyed(), st.Timed == nil && !st.Gathers():
	case st.Timed != nil, b.Endless(), st.Kind != plan.StepAggregate && st.Kind != plan.StepSort && st.Kind != stepTop:
		return "without a key all rows belong together", addKey
	}
	return "", ""
}

// The kinds of two steps that package plan has no name for.
const (
	stepTop    plan.StepKind = "top"
	stepWindow plan.StepKind = "window"
)

// split gives the copies of a step without a key to a new step above it, X.parts, and leaves the step itself to merge.
// The parts of an aggregate only pass rows on: their edges make the partial results.
func (s *scenario) split(b *block) {
	parts := &block{ast: b.ast, index: b.index, own: b.own, copying: b.copying, inputs: b.inputs, in: b.in, out: b.in, fromFields: map[string][]ref{}}
	parts.Name, parts.Kind, parts.Pos, parts.Prose = b.Name+".parts", plan.KindStep, b.Pos, "the work of "+b.Name+" that several slices share"
	parts.Requires, parts.Affinity, parts.Step = b.Requires, b.Affinity, new(*b.Step)
	if n := s.limitBehind(b); n > 0 {
		parts.Step = &plan.Step{Kind: stepTop, By: b.Step.By, N: n, Blocking: true}
	} else if b.Step.Kind == plan.StepAggregate {
		parts.Step = &plan.Step{Kind: plan.StepUnion}
	}
	for _, name := range b.in.names() {
		for _, st := range b.inputs {
			parts.fromFields[name] = append(parts.fromFields[name], ref{st.block.Name, name})
		}
	}
	for name, refs := range b.fromFields {
		b.fromFields[name] = nil
		for _, r := range refs {
			if r.block = parts.Name; !slices.Contains(b.fromFields[name], r) {
				b.fromFields[name] = append(b.fromFields[name], r)
			}
		}
	}
	parts.stream = &stream{block: parts, schema: b.in, readers: []*block{b}}
	b.inputs, b.copying = []*stream{parts.stream}, copying{merges: parts}
	s.blocks, s.byName[parts.Name] = slices.Insert(s.blocks, slices.Index(s.blocks, b), parts), parts
	last := 0
	for i := range s.edges {
		if s.edges[i].To == b.Name {
			s.edges[i].To, last = parts.Name, i
		}
	}
	s.edges = slices.Insert(s.edges, last+1, plan.Edge{From: parts.Name, To: b.Name, Schema: b.in.Name})
}

// limitBehind returns how many rows of a sort are looked at if only a limit reads them, and else 0.
func (s *scenario) limitBehind(b *block) int64 {
	if b.Step.Kind != plan.StepSort || b.Contract != "" || len(b.Quality) > 0 || len(b.stream.readers) != 1 {
		return 0
	}
	if r := b.stream.readers[0]; r.Step != nil && r.Step.Kind == plan.StepLimit && r.when == "" && !r.other {
		return r.Step.N
	}
	return 0
}

// copyEdges returns the edges that stand for one between blocks in different slices: one from each copy to each copy.
func (s *scenario) copyEdges(e plan.Edge) (all []plan.Edge) {
	e.Spread, e.Partial = s.spread(&e), s.partial(&e)
	for e.Copy = 0; e.Copy < max(s.byName[e.From].copies, 1); e.Copy++ {
		for e.ToCopy = 0; e.ToCopy < max(s.byName[e.To].copies, 1); e.ToCopy++ {
			all = append(all, e)
		}
	}
	return all
}

// countSpread refuses a plan with too many edges between copies.
func (s *scenario) countSpread() {
	n := 0
	for _, e := range s.edges {
		if e.Spread == "" {
			continue
		}
		if n++; n > plan.MaxSpreadEdges {
			a := s.byName[e.To].parallelAt
			s.diags.Add(lang.CodePlacement, a.Pos, a.Width(), "the steps with @parallel need more than %d edges between their slices", plan.MaxSpreadEdges).
				WithHint("ask for fewer slices: each slice of a step has an edge from each slice that feeds it")
			return
		}
	}
}
