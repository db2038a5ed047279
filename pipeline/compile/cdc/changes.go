package cdc

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/compile/gotypes"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/sdk/connector"
)

// A change data capture (CDC) source emits inserts, updates and deletes. Its operation column tells them apart. Every
// path from such a source to a sink must be one of the following, and this file reports all others:
//
//   - Replica: the operation column reaches the sink's operation= through steps that process one row at a time. The
//     compiler tells the source which columns are used in the replica's key or in a condition. The source sends an
//     update of those columns as a delete followed by an insert.
//   - Events: a block reads the operation column, a sink stores it, or the rows pass through @window or latest=true.
//   - Table: a step turns the changes into a changelog (tables.go), which incremental steps read (incremental.go).

// changeFlow records how the pipeline uses one CDC source.
type changeFlow struct {
	*graph.Graph
	loader   *gotypes.Loader
	source   *graph.Block
	visited  map[string]bool
	reported map[string]bool // diagnostics already reported; several paths can cause the same diagnostic

	identity []string // source columns that determine a replica row's key, or whether the row is stored; see connector.Usage
	// conditionBlock is a block whose condition added columns to identity.
	conditionBlock   *graph.Block
	needsCommitTimes bool // see connector.Usage
	splitVisible     bool // some block can distinguish an update from a delete plus an insert
	readsOperation   bool // a step or a condition reads the operation column, as a Go function that receives it may
	hasReplica       bool
	needsEveryChange bool           // some reader is neither a replica nor a table
	hasDeadLetters   bool           // some block can write dead letters
	conditionalPaths map[string]int // number of conditional paths that reach each replica table

	computed            map[string]bool           // source columns that are used in a computation
	sinksByColumn       map[string][]*graph.Block // for each source column, the sinks that receive it unchanged
	sourceColumnsBySink map[*graph.Block]map[string]string
}

// changePath is the state of one path from the source, at the output of a block.
type changePath struct {
	origins  map[string][]string // for each column, the source columns that it is derived from
	verbatim map[string]string   // for each unchanged column, the source column that it copies
	// conditionColumns lists the source columns that decide whether a row gets this far. conditionBlock is the first
	// block that tests one of them.
	conditionColumns []string
	conditionBlock   *graph.Block
	// statefulBlock is the first block whose output depends on more than the current row.
	statefulBlock   *graph.Block
	treatedAsEvents bool
	splitVisible    bool // see changeFlow.splitVisible
	// heedsOperation is true once a step has turned the changes into a table, or has used the operation for its state.
	heedsOperation bool
	isTable        bool // a step has turned the changes into a table
}

// Check checks every path from each CDC source, and passes the resulting connector.Usage to the connectors. If a
// recompilation could use wider column types, Check adds them to proposed.
func Check(g *graph.Graph, loader *gotypes.Loader, proposed graph.Widenings) {
	guardReplicas(g)
	explainMissingOperation(g)
	if g.Diags.HasErrors() || slices.ContainsFunc(g.Blocks, (*graph.Block).IsUnbound) {
		return
	}
	checkIncremental(g)
	usage := map[*graph.Block]*connector.Usage{}
	for _, b := range g.Blocks {
		if b.ParsesText {
			usage[b] = &connector.Usage{}
		} else if b.Kind == plan.KindSink && b.Connector != nil && !writesPlainText(b) {
			usage[b] = &connector.Usage{KeepsTypes: true}
		}
		warnOfTornTransactions(g, b)
	}
	for _, b := range g.Blocks {
		if b.Operation != "" || b.Releases || len(b.TextChecks) > 0 {
			usage[b] = &connector.Usage{Releases: b.Releases, TextChecks: b.TextChecks}
		}
		if b.Operation != "" && b.OutSchema != nil {
			flow := traceChanges(g, loader, b)
			usage[b].Identity, usage[b].CommitTimes = flow.identity, flow.needsCommitTimes
			usage[b].NetChanges = flow.needsOnlyNetChanges()
			flow.proposeWidening(usage, proposed)
			flow.markCopiedColumns(usage)
		} else if !b.IsStreaming() {
			widenNested(g, b, usage, proposed)
			markBatchCopies(b, usage[b])
		}
	}
	for b, u := range usage {
		earlier, err := connector.UsageOf(b.Connector.Options) // of an external table
		if u.Origins, u.IsTraced = earlier.Origins, earlier.IsTraced; err == nil {
			b.Connector.Options, err = u.Into(b.Connector.Options)
		}
		if err != nil {
			g.StreamingError(b, "%v", err).WithHint("this is a compiler bug; please report it and include the .dsl file")
		}
	}
}

func traceChanges(g *graph.Graph, loader *gotypes.Loader, source *graph.Block) *changeFlow {
	f := &changeFlow{
		Graph: g, loader: loader, source: source, visited: map[string]bool{}, reported: map[string]bool{}, conditionalPaths: map[string]int{},
		computed: map[string]bool{}, sinksByColumn: map[string][]*graph.Block{}, sourceColumnsBySink: map[*graph.Block]map[string]string{},
	}
	p := changePath{origins: map[string][]string{}, verbatim: map[string]string{}}
	for _, name := range source.OutSchema.Names() {
		p.origins[name], p.verbatim[name] = []string{name}, name
	}
	f.hasDeadLetters = writesDeadLetters(source)
	f.visitReaders(source, p)
	slices.Sort(f.identity)
	if f.conditionBlock != nil && f.splitVisible {
		d := g.StreamingError(f.conditionBlock, "to keep the replica correct, %s sends updates of %s as a delete plus an insert, and its other readers also see them that way", source.Name, strings.Join(f.identity, ", ")).
			WithHint("to let those readers see the updates, give them a second source for the same table")
		if !f.readsOperation { // A log of the changes still leads to the same table.
			d.Warn()
		}
	}
	return f
}

// needsOnlyNetChanges returns connector.Usage.NetChanges. Unless the source is a changelog, the engine repeats the
// changes that follow a rejected delete. A replica is unaffected by that, but dead letters would be written twice.
func (f *changeFlow) needsOnlyNetChanges() bool {
	repeatsDeadLetters := f.hasDeadLetters && !f.source.Flow.Changelog
	return f.hasReplica && !f.needsEveryChange && !repeatsDeadLetters
}

// writesDeadLetters reports whether a block can pass on a row that it rejects. It must be called after guardReplicas.
func writesDeadLetters(b *graph.Block) bool {
	rejects := b.SinkMayReject || len(b.Failures) > 0
	return rejects && b.OnError != "fail" && b.OnError != "skip"
}

// visitReaders continues a path with each reader of a block.
func (f *changeFlow) visitReaders(from *graph.Block, p changePath) {
	visit := fmt.Sprintf("%s %v", from.Name, p)
	if f.visited[visit] {
		return
	}
	f.visited[visit] = true
	if len(from.Quality) > 0 || from.Annotates != nil || from.Kind == plan.KindStep && from.Contract != "" {
		f.markAllComputed(p)
	}
	var seen []*graph.Block
	for _, r := range from.Output.Readers {
		if slices.Contains(seen, r) {
			continue
		}
		seen = append(seen, r)
		if r.IsCounter || r.Right == from.Output { // The right side of a join is either a changelog or events.
			f.markAllComputed(p)
			f.splitVisible = f.splitVisible || !r.IsCounter
			f.needsEveryChange = f.needsEveryChange || !p.isTable
		}
		if !r.IsCounter && r.Right == from.Output {
			f.checkVersions(r, p)
			f.visitRightSide(r, p)
		}
		if !r.IsCounter && slices.Contains(r.Inputs, from.Output) {
			f.visitBlock(r, from, p)
		}
	}
}

func (f *changeFlow) visitBlock(b, from *graph.Block, p changePath) {
	f.hasDeadLetters = f.hasDeadLetters || writesDeadLetters(b)
	condition := graph.ConditionColumns(b, from.Output)
	f.markComputed(&p, condition)
	f.checkBesideTable(b, p, condition)
	p.addConditionColumns(b, condition)
	if b.Kind == plan.KindSink {
		f.checkSink(b, p)
		f.warnOfStoredDeletes(b, p)
	}
	if b.Kind != plan.KindStep || b.OutSchema == nil {
		return
	}
	st, props, reads := b.Step, b.Properties(), graph.ComputedColumns(b)
	latest := st.Timed != nil && st.Timed.Latest
	f.markComputed(&p, reads)
	f.checkBesideTable(b, p, reads)
	p.isTable = p.isTable || b == tableStep(f.Graph, f.source)
	p.heedsOperation = p.heedsOperation || p.isTable || st.Timed != nil && slices.Contains(p.originsOf(reads), f.source.Operation)
	if st.Timed != nil && !props.Aggregates || st.Func != "" || props.FixedTypes {
		f.markAllComputed(p) // The columns must not be widened, because checkpoints and Go code depend on their types.
	}
	switch {
	case st.Timed != nil && !latest || props.Samples:
		p.splitVisible = true
		if p.statefulBlock == nil {
			p.statefulBlock = b
		}
	case !props.OneToOne:
		p.addConditionColumns(b, reads)
	}
	p.treatedAsEvents = p.treatedAsEvents || latest || b.Window != nil || b.IsChangelog()
	f.splitVisible = f.splitVisible || p.splitVisible
	for _, name := range []string{"unmatched", "late"} {
		if port := f.PortStep(b, name); port != nil {
			f.visitReaders(port, p)
		}
	}
	if b.BuildsRowsInGo() {
		f.loader.TraceLineage(b)
	}
	f.visitReaders(b, p.afterStep(b, from))
}

// markComputed records that the given input columns are used in a computation.
func (f *changeFlow) markComputed(p *changePath, columns []string) {
	for _, column := range columns {
		if sourceColumn, ok := p.verbatim[column]; ok {
			f.computed[sourceColumn] = true
			if sourceColumn == f.source.Operation {
				p.treatedAsEvents, p.splitVisible, f.splitVisible, f.readsOperation = true, true, true, true
			}
		}
	}
}

func (f *changeFlow) markAllComputed(p changePath) {
	for _, sourceColumn := range p.verbatim {
		f.computed[sourceColumn] = true
	}
}

func (p *changePath) originsOf(columns []string) (all []string) {
	for _, column := range columns {
		all = append(all, p.origins[column]...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func (p *changePath) addConditionColumns(b *graph.Block, columns []string) {
	if sourceColumns := p.originsOf(columns); len(sourceColumns) > 0 {
		p.conditionColumns = slices.Concat(p.conditionColumns, sourceColumns)
		slices.Sort(p.conditionColumns)
		p.conditionColumns = slices.Compact(p.conditionColumns)
		if p.conditionBlock == nil {
			p.conditionBlock = b
		}
	}
}

// afterStep returns the state of the path at the output of step b.
func (p changePath) afterStep(b, from *graph.Block) changePath {
	out := p
	out.origins, out.verbatim = map[string][]string{}, map[string]string{}
	for _, name := range b.OutSchema.Names() {
		var inputColumns []string
		for _, r := range b.FromFields[name] {
			if r.Block == from.Name {
				inputColumns = append(inputColumns, r.Field)
			}
		}
		if column, ok := graph.CopiedColumn(b, name); ok {
			inputColumns = []string{column}
			if p.verbatim[column] != "" {
				out.verbatim[name] = p.verbatim[column]
			}
		}
		out.origins[name] = p.originsOf(inputColumns)
	}
	return out
}

// checkSink validates a path that has reached a sink.
func (f *changeFlow) checkSink(sink *graph.Block, p changePath) {
	op, operation := f.source.Operation, operationColumn(sink)
	storesOperation := false
	for column, sourceColumn := range p.verbatim {
		f.sinksByColumn[sourceColumn] = append(f.sinksByColumn[sourceColumn], sink)
		storesOperation = storesOperation || sourceColumn == op && column != operation
	}
	maps.Copy(mapsx.Inner(f.sourceColumnsBySink, sink), p.verbatim)
	f.splitVisible = f.splitVisible || storesOperation
	isReplica := p.statefulBlock == nil && slices.Contains(p.origins[operation], op)
	f.hasReplica = f.hasReplica || isReplica
	f.needsEveryChange = f.needsEveryChange || !p.isTable && (!isReplica || p.treatedAsEvents || storesOperation)
	switch {
	case isReplica:
		f.checkReplica(sink, p)
	case p.treatedAsEvents || storesOperation:
		f.checkEvents(sink, p, storesOperation)
	case p.statefulBlock != nil:
		f.errorOnce(p.statefulBlock, "step %q would treat updates and deletes from %s as new rows", p.statefulBlock.Name, f.source.Name).
			WithHint(`to compute over the table's current rows, use built-in steps without within= or ttl=, and run once with --reread; to count changes deliberately, use column %s, as in filter(where="%[1]s == 'insert'") or key=[%[1]s]`, op)
	default:
		f.errorOnce(sink, "sink %q would treat updates and deletes from %s as new rows because it does not receive column %s", sink.Name, f.source.Name, op).
			WithHint(`keep column %s in contracts and steps: a replica needs it for operation=%[1]s, and a change log stores it as a column. To process only new rows, start with filter(where="%[1]s == 'insert'")`, op)
	}
}

// checkReplica handles a path that ends in a replica. An update may change a row's key in the replica, or the
// outcome of a condition. The source is told to send each such update as a delete followed by an insert.
func (f *changeFlow) checkReplica(sink *graph.Block, p changePath) {
	key := p.originsOf(strings.Split(sink.Connector.Options["key"], ","))
	nonKeyColumns := slicesx.Without(p.conditionColumns, func(c string) bool { return c == f.source.Operation || slices.Contains(key, c) })
	table := sink.Connector.Namespace + " " + sink.Connector.Name
	switch {
	case len(nonKeyColumns) == 0:
	case p.splitVisible:
		f.errorOnce(p.conditionBlock, "a row stays in replica %q when an update of %s makes it fail this condition", sink.Name, strings.Join(nonKeyColumns, ", ")).
			WithHint("do not read column %s in any step before the replica; the source can then delete such rows. With a Go step, drop no row, and set %[1]s to \"delete\" instead. To keep the rows, remove operation= from the sink", f.source.Operation)
	case f.conditionalPaths[table] > 0:
		f.errorOnce(sink, "changes to the same row can reach %s through several branches and arrive out of order", sink.Connector.Name).
			WithHint("use a single branch: combine the conditions with or, and choose values in a derive step with the ?: operator")
	default:
		f.conditionalPaths[table]++
		f.conditionBlock, key = p.conditionBlock, append(key, nonKeyColumns...)
	}
	for _, column := range key {
		if column != f.source.Operation {
			f.identity = graph.AppendUnique(f.identity, column)
		}
	}
}

// errorOnce is like StreamingError, but reports each message at most once per block.
func (f *changeFlow) errorOnce(b *graph.Block, format string, args ...any) *lang.Diagnostic {
	if f.reported[b.Name+format] {
		return &lang.Diagnostic{}
	}
	f.reported[b.Name+format] = true
	return f.StreamingError(b, format, args...)
}

// operationColumn returns the operation= argument of a sink that maintains a replica, or "" for any other block.
func operationColumn(b *graph.Block) string {
	if !b.Upserts() {
		return ""
	}
	return b.Connector.Options["operation"]
}

// changeSources returns the CDC sources whose rows reach the output of a block. If withRightSides is true, it also
// searches the right sides of joins.
func changeSources(b *graph.Block, withRightSides bool) (sources []*graph.Block) {
	for seen, queue := map[*graph.Block]bool{b: true}, []*graph.Block{b}; len(queue) > 0; queue = queue[1:] {
		x, inputs := queue[0], queue[0].Inputs
		if x.Operation != "" {
			sources = append(sources, x)
		}
		if withRightSides || x.IsIncremental() {
			inputs = x.Upstream()
		}
		for _, st := range inputs {
			if !seen[st.Block] {
				seen[st.Block], queue = true, append(queue, st.Block)
			}
		}
	}
	return sources
}

// warnOfTornTransactions warns about a join of two tables in the same database, because their changes are read
// independently.
func warnOfTornTransactions(g *graph.Graph, join *graph.Block) {
	if join.Right == nil || join.IsCounter || join.Step == nil || join.Step.Timed == nil || !join.Step.Timed.Latest {
		return
	}
	database := func(b *graph.Block) string {
		name, _, _ := strings.Cut(b.Connector.Name, ".")
		return b.Connector.Namespace + "/" + name
	}
	for _, in := range join.Inputs {
		for _, left := range changeSources(in.Block, true) {
			for _, right := range changeSources(join.Right.Block, true) {
				if left != right && database(left) == database(right) {
					g.StreamingError(join, "%s and %s are read independently, so a row from %[1]s can arrive before the row from %[2]s that was written in the same transaction", left.Name, right.Name).Warn().
						WithHint("such a row finds no match or an outdated one; to wait for the match, use within= and @window(time=…), or replicate both tables and join them in the database")
					return
				}
			}
		}
	}
}
