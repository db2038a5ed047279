package cdc

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
)

// The compiler infers whether a block reads changes as events or as a table. This file handles the pipelines in which
// the author may have meant the other, or needs both.

const secondSourceHint = "read the changes from a second @source for the same table"

// HasUnreadOperation reports whether the output of b has the operation column of a CDC source, and no block has used
// or renamed that column yet.
func HasUnreadOperation(b *graph.Block) bool {
	operation := OperationOf(b)
	if operation == "" || b.Step == nil {
		return operation != ""
	}
	isRead := b.Query != nil || slices.Contains(graph.ComputedColumns(b), operation)
	return !isRead && slices.ContainsFunc(b.Inputs, func(in *graph.Stream) bool {
		return OperationOf(in.Block) == operation && !slices.Contains(graph.ConditionColumns(b, in), operation) && HasUnreadOperation(in.Block)
	})
}

// CanBeTable reports whether the output of b has changes of a CDC source that no block has treated as events yet.
func CanBeTable(b *graph.Block) bool {
	if OperationOf(b) != "" {
		return HasUnreadOperation(b) && !isAfterTimedStep(b)
	}
	return b.IsStreaming() && b.Step != nil && b.Step.Timed == nil && b.InSchema != nil && b.OutSchema != nil && slices.ContainsFunc(b.Inputs, func(in *graph.Stream) bool {
		return CanBeTable(in.Block) && !readsOperation(b, in)
	})
}

func isAfterTimedStep(b *graph.Block) bool {
	return b.Step != nil && (b.Step.Timed != nil || slices.ContainsFunc(b.Inputs, func(in *graph.Stream) bool { return isAfterTimedStep(in.Block) }))
}

// readsOperation reports whether step b uses the operation column of one of its inputs.
func readsOperation(b *graph.Block, in *graph.Stream) bool {
	return slices.Contains(slices.Concat(graph.ComputedColumns(b), graph.ConditionColumns(b, in)), OperationOf(in.Block))
}

// checkBesideTable reports a block that reads the operation of a source that is also a table. Such a source sends no
// updates, so a filter for inserts would pass updated rows too.
func (f *changeFlow) checkBesideTable(b *graph.Block, p changePath, reads []string) {
	if f.source.Flow.Changelog && slices.ContainsFunc(reads, func(column string) bool { return p.verbatim[column] == f.source.Operation }) {
		f.errorOnce(b, "%s %q would see each update as a delete plus an insert, because %s is also read as a table", b.Kind, cmp.Or(b.Query, b).Name, f.source.Name).
			WithHint(secondSourceHint)
	}
}

// checkEvents checks a path of events that has reached a sink. If the operation has no effect on the sink's rows, they
// are right only for a table that is never updated. A built-in window or join is often meant for such a table, so it
// compiles, and the run fails at the first update or delete.
func (f *changeFlow) checkEvents(sink *graph.Block, p changePath, storesOperation bool) {
	op := f.source.Operation
	if storesOperation && f.source.Flow.Changelog {
		f.errorOnce(sink, "sink %q stores each update as a delete plus an insert, because %s is also read as a table", sink.Name, f.source.Name).Warn().
			WithHint("if it needs the updates, " + secondSourceHint)
	}
	if p.heedsOperation || slices.Contains(p.conditionColumns, op) || slices.Contains(p.originsOf(sink.InSchema.Names()), op) {
		return
	}
	b := cmp.Or(p.statefulBlock, sink)
	d := f.errorOnce(b, "%s %q treats updates and deletes from %s as new rows", b.Kind, cmp.Or(b.Query, b).Name, f.source.Name).
		WithHint("to process only new rows, first keep those whose %s is 'insert'; to compute over the table's current rows, write the window or join in SQL, and do not read %[1]s", op)
	inTimeOrder := b.Step != nil && b.Step.Timed != nil && b.Step.Timed.Ordered
	if b.Query == nil && !inTimeOrder && (!b.IsIncremental() || b.AST.Head.Arg("ttl") != nil) {
		d.Warn().Note("the run fails at the first update or delete")
		f.source.Flow.InsertsOnly = &plan.InsertsOnly{Operation: op, Reader: b.Name}
	}
}

// visitRightSide continues a path of events through the right side of an incremental join, for checkEvents.
func (f *changeFlow) visitRightSide(join *graph.Block, p changePath) {
	if p.heedsOperation || !join.IsIncremental() {
		return
	}
	out := changePath{origins: map[string][]string{}, conditionColumns: p.conditionColumns, statefulBlock: cmp.Or(p.statefulBlock, join), treatedAsEvents: true}
	for column, origins := range p.origins {
		// where= may name the column with the right side's prefix.
		isTested := regexp.MustCompile(`(\b|_)` + regexp.QuoteMeta(column) + `\b`).MatchString(join.Step.Where)
		for _, on := range join.Step.On {
			isTested = isTested || on.Right == column
		}
		out.heedsOperation = out.heedsOperation || isTested && slices.Contains(origins, f.source.Operation)
	}
	for name, refs := range join.FromFields {
		for _, r := range refs {
			if r.Block == join.Right.Block.Name {
				out.origins[name] = append(out.origins[name], p.origins[r.Field]...)
			}
		}
	}
	f.visitReaders(join, out)
}

// explainMissingOperation adds the cause to errors about an operation column that a table no longer has.
func explainMissingOperation(g *graph.Graph) {
	for _, source := range g.Blocks {
		if source.Operation != "" && tableStep(g, source) != nil && slices.ContainsFunc(g.Diags.Sorted(), func(d lang.Diagnostic) bool {
			return d.Code == lang.CodeField && strings.Contains(d.Message, strconv.Quote(source.Operation))
		}) {
			g.StreamingError(source, "%s is read as a table, which has no column %s", source.Name, source.Operation).Warn().
				WithHint("remove the column from the steps, or " + secondSourceHint)
		}
	}
}
