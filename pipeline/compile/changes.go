package compile

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/sdk/connector"
)

// A source of changes sends inserts, updates and deletes, and names the kind in its operation column. Steps take all three for
// new rows. That is right in two cases, and this file refuses every other path from such a source to a sink:
//
//   - A copy: the operation reaches operation= of a sink through steps that look at one row at a time. The source is told
//     which columns make the copy's key or decide a condition, and sends an update of these as a delete and an insert.
//   - Events: a block reads the operation, a sink stores it, or the rows pass @window or latest=true.

// changeFlow is what the pipeline does with one source of changes.
type changeFlow struct {
	*scenario
	source  *block
	visited map[string]bool
	told    map[string]bool // diagnostics, which several paths may lead to

	identity []string // see connector.Usage
	// conditional is a block with a condition that has added columns to identity.
	conditional *block
	observed    bool           // some block can tell an update from a delete and an insert
	arrivals    map[string]int // of conditional paths, by the table of a copy

	computed map[string]bool     // the source's columns that some block computes with
	stored   map[string][]*block // the sinks that get a column of the source unchanged
	renamed  map[*block]map[string]string
}

// changePath is the state of one path from the source, at the output of a block.
type changePath struct {
	origins  map[string][]string // the source's columns that each column is made of
	verbatim map[string]string   // the source's column that a column is an unchanged copy of
	// selectors are the source's columns that decide whether a row gets here, and selector is the first block that asks.
	selectors []string
	selector  *block
	// stateful is the first block whose output depends on other rows than the one at hand.
	stateful *block
	events   bool
	observed bool // as in changeFlow
}

// changes checks the paths from each source of changes, and tells the connectors what they need to know of them.
func (s *scenario) changes() {
	s.guardCopies()
	if s.diags.HasErrors() || slices.ContainsFunc(s.blocks, (*block).unbound) {
		return
	}
	usage := map[*block]*connector.Usage{}
	for _, b := range s.blocks {
		if b.parsesText && b.Endless() {
			usage[b] = &connector.Usage{Shared: slices.ContainsFunc(s.blocks, func(o *block) bool {
				return o != b && o.parsesText && o.Outside.Namespace == b.Outside.Namespace
			})}
		}
		s.warnOfTornTransactions(b)
	}
	for _, b := range s.blocks {
		if b.operation != "" || b.releases {
			usage[b] = &connector.Usage{Releases: b.releases}
		}
		if b.operation != "" && b.out != nil {
			flow := s.traceChanges(b)
			usage[b].Identity = flow.identity
			flow.carry(usage)
		}
	}
	for b, u := range usage {
		var err error
		if b.Outside.Options, err = u.Into(b.Outside.Options); err != nil {
			s.wrong(b, "%v", err).WithHint("this is a defect of the compiler; report it with the .dsl")
		}
	}
}

func (s *scenario) traceChanges(source *block) *changeFlow {
	f := &changeFlow{
		scenario: s, source: source, visited: map[string]bool{}, told: map[string]bool{}, arrivals: map[string]int{},
		computed: map[string]bool{}, stored: map[string][]*block{}, renamed: map[*block]map[string]string{},
	}
	p := changePath{origins: map[string][]string{}, verbatim: map[string]string{}}
	for _, name := range source.out.names() {
		p.origins[name], p.verbatim[name] = []string{name}, name
	}
	f.leave(source, p)
	if slices.Sort(f.identity); f.conditional != nil && f.observed {
		s.wrong(f.conditional, "to keep the copy right, %s sends an update of %s as a delete and an insert, also to its other readers", source.Name, strings.Join(f.identity, ", ")).Warn().
			WithHint("if those need the update, follow the table by a second source for them")
	}
	return f
}

// leave follows a path to the readers of a block.
func (f *changeFlow) leave(from *block, p changePath) {
	visit := fmt.Sprintf("%s %v", from.Name, p)
	if f.visited[visit] {
		return
	}
	f.visited[visit] = true
	if len(from.Quality) > 0 || from.Annotates != nil || from.Kind == plan.KindStep && from.Contract != "" {
		f.computesAll(p)
	}
	var seen []*block
	for _, r := range from.stream.readers {
		if slices.Contains(seen, r) {
			continue
		}
		if seen = append(seen, r); r.counts || r.right == from.stream { // The right side has latest=true or @window.
			f.computesAll(p)
			f.observed = f.observed || !r.counts
		}
		if !r.counts && slices.Contains(r.inputs, from.stream) {
			f.enter(r, from, p)
		}
	}
}

func (f *changeFlow) enter(b, from *block, p changePath) {
	condition := conditionColumns(b, from.stream)
	f.computes(&p, condition)
	if p.selects(b, condition); b.Kind == plan.KindSink {
		f.arrive(b, p)
	}
	if b.Kind != plan.KindStep || b.out == nil {
		return
	}
	st, reads := b.Step, computedColumns(b)
	latest := st.Timed != nil && st.Timed.Latest
	if f.computes(&p, reads); st.Timed != nil && st.Kind != plan.StepAggregate || st.Func != "" || b.asks() {
		f.computesAll(p) // Checkpoints and Go code depend on the types.
	}
	switch {
	case st.Timed != nil && !latest || st.Kind == plan.StepSample:
		if p.observed = true; p.stateful == nil {
			p.stateful = b
		}
	case !projects(st):
		p.selects(b, reads)
	}
	p.events = p.events || latest || b.window != nil
	f.observed = f.observed || p.observed
	for _, name := range []string{"unmatched", "late"} {
		if port := f.readsPort(b, name); port != nil {
			f.leave(port, p)
		}
	}
	if b.binding != nil && st.Kind != plan.StepPred {
		f.goLineage(b)
	}
	f.leave(b, p.through(b, from))
}

// computes notes that a block computes with some columns of its input.
func (f *changeFlow) computes(p *changePath, columns []string) {
	for _, column := range columns {
		if own, ok := p.verbatim[column]; ok {
			if f.computed[own] = true; own == f.source.operation {
				p.events, p.observed, f.observed = true, true, true
			}
		}
	}
}

func (f *changeFlow) computesAll(p changePath) {
	for _, own := range p.verbatim {
		f.computed[own] = true
	}
}

func (p *changePath) originsOf(columns []string) (all []string) {
	for _, column := range columns {
		all = append(all, p.origins[column]...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func (p *changePath) selects(b *block, columns []string) {
	if own := p.originsOf(columns); len(own) > 0 {
		p.selectors = slices.Concat(p.selectors, own)
		slices.Sort(p.selectors)
		if p.selectors = slices.Compact(p.selectors); p.selector == nil {
			p.selector = b
		}
	}
}

// through returns the path at the output of a step.
func (p changePath) through(b, from *block) changePath {
	out := p
	out.origins, out.verbatim = map[string][]string{}, map[string]string{}
	for _, name := range b.out.names() {
		var made []string
		for _, r := range b.fromFields[name] {
			if r.block == from.Name {
				made = append(made, r.field)
			}
		}
		if column, ok := copiedColumn(b, name); ok {
			if made = []string{column}; p.verbatim[column] != "" {
				out.verbatim[name] = p.verbatim[column]
			}
		}
		out.origins[name] = p.originsOf(made)
	}
	return out
}

// arrive judges a path that has reached a sink.
func (f *changeFlow) arrive(sink *block, p changePath) {
	op, operation := f.source.operation, sink.operationColumn()
	asData := false
	for column, own := range p.verbatim {
		f.stored[own] = append(f.stored[own], sink)
		asData = asData || own == op && column != operation
	}
	if f.renamed[sink] == nil {
		f.renamed[sink] = map[string]string{}
	}
	maps.Copy(f.renamed[sink], p.verbatim)
	f.observed = f.observed || asData
	switch {
	case p.stateful == nil && slices.Contains(p.origins[operation], op):
		f.copy(sink, p)
	case p.events || asData:
	case p.stateful != nil:
		f.once(p.stateful, "step %q would take the updates and deletes of %s for new rows", p.stateful.Name, f.source.Name).
			WithHint(`for results over the table as it is, run a pipeline without follow=true on a schedule; to count changes on purpose, read %s, as in filter(where="%[1]s == 'insert'") or key=[%[1]s]`, op)
	default:
		f.once(sink, "sink %q would take the updates and deletes of %s for new rows, because the column %s does not reach it", sink.Name, f.source.Name, op).
			WithHint(`keep %s in contracts and steps: a copy needs it for operation=%[1]s, and a log of changes as a column. For new rows only, begin with filter(where="%[1]s == 'insert'")`, op)
	}
}

// copy has the source split the updates that move a row to another key of a copy, or across a condition.
func (f *changeFlow) copy(sink *block, p changePath) {
	key := p.originsOf(strings.Split(sink.Outside.Options["key"], ","))
	beyondKey := slices.DeleteFunc(slices.Clone(p.selectors), func(c string) bool { return c == f.source.operation || slices.Contains(key, c) })
	table := sink.Outside.Namespace + " " + sink.Outside.Name
	switch {
	case len(beyondKey) == 0:
	case p.observed:
		f.once(p.selector, "a row stays in the copy %q when an update of %s makes it fail this condition", sink.Name, strings.Join(beyondKey, ", ")).Warn().
			WithHint("let no step on the way read %s; the source then deletes such rows", f.source.operation)
	case f.arrivals[table] > 0:
		f.once(sink, "the changes of one row can reach %s by several branches, which do not keep their order", sink.Outside.Name).
			WithHint("use one branch: join the conditions by or, and choose values by derive with ? and :")
	default:
		f.arrivals[table]++
		f.conditional, key = p.selector, append(key, beyondKey...)
	}
	for _, column := range key {
		if column != f.source.operation {
			f.identity = appendNew(f.identity, column)
		}
	}
}

// once is wrong, unless that was said of the block before.
func (f *changeFlow) once(b *block, format string, args ...any) *lang.Diagnostic {
	if f.told[b.Name+format] {
		return &lang.Diagnostic{}
	}
	f.told[b.Name+format] = true
	return f.wrong(b, format, args...)
}

// operationColumn returns operation= of a sink that keeps a copy, and "" for other blocks.
func (b *block) operationColumn() string {
	if !b.upserts() {
		return ""
	}
	return b.Outside.Options["operation"]
}

// changeSources returns the sources of changes whose rows reach the output of a block. sides says to follow the right sides of
// joins too.
func changeSources(b *block, sides bool) (sources []*block) {
	for seen, next := map[*block]bool{b: true}, []*block{b}; len(next) > 0; next = next[1:] {
		x, inputs := next[0], next[0].inputs
		if x.operation != "" {
			sources = append(sources, x)
		}
		if sides {
			inputs = x.upstream()
		}
		for _, st := range inputs {
			if !seen[st.block] {
				seen[st.block], next = true, append(next, st.block)
			}
		}
	}
	return sources
}

// warnOfTornTransactions warns of a join of two tables of one database, whose changes are read independently.
func (s *scenario) warnOfTornTransactions(join *block) {
	if join.right == nil || join.counts || join.Step == nil || join.Step.Timed == nil || !join.Step.Timed.Latest {
		return
	}
	database := func(b *block) string {
		name, _, _ := strings.Cut(b.Outside.Name, ".")
		return b.Outside.Namespace + "/" + name
	}
	for _, in := range join.inputs {
		for _, left := range changeSources(in.block, true) {
			for _, right := range changeSources(join.right.block, true) {
				if left != right && database(left) == database(right) {
					s.wrong(join, "%s and %s are read independently, so a row of %[1]s can arrive before the row of %[2]s that the same transaction wrote", left.Name, right.Name).Warn().
						WithHint("it then has no partner, or an old one; to wait for partners, use within= and @window(time=…), or copy both tables and join them in the database")
					return
				}
			}
		}
	}
}
