package cdc

import (
	"maps"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/sdk/connector"
)

// SourcesOf returns the CDC sources whose rows affect the output of a block.
func SourcesOf(b *graph.Block) []*graph.Block { return changeSources(b, true) }

// markCopiedColumns sets connector.Usage.Copied for the source's upserting sinks.
func (f *changeFlow) markCopiedColumns(usage map[*graph.Block]*connector.Usage) {
	for sink, columns := range f.sourceColumnsBySink {
		u := usage[sink]
		if u == nil || !sink.Upserts() {
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(columns)) {
			u.Copied = append(u.Copied, connector.Column{Name: name})
		}
	}
}

// markBatchCopies is like markCopiedColumns for a block of a batch. u is nil unless its connector takes a usage.
func markBatchCopies(sink *graph.Block, u *connector.Usage) {
	if u == nil || sink.Kind != plan.KindSink || plan.Scheme(sink.URI) != "postgres" {
		return
	}
	for _, f := range sink.InSchema.Fields {
		if receivesFromDatabase(sink, f.Name, map[blockColumn]bool{}) {
			u.Copied = append(u.Copied, connector.Column{Name: f.Name})
		}
	}
}

// receivesFromDatabase reports whether an input column of a block can hold the unchanged values of a database's column.
func receivesFromDatabase(b *graph.Block, column string, visited map[blockColumn]bool) bool {
	if visited[blockColumn{b, column}] {
		return false
	}
	visited[blockColumn{b, column}] = true
	return slices.ContainsFunc(b.Inputs, func(in *graph.Stream) bool {
		from := in.Block
		if from.Step == nil || from.InSchema == nil {
			scheme := plan.Scheme(from.URI)
			return scheme == "postgres" || scheme == "mysql"
		}
		original, isCopy := graph.CopiedColumn(from, column)
		return isCopy && receivesFromDatabase(from, original, visited)
	})
}

// warnOfStoredDeletes warns about an upsert that receives the operation as an ordinary column. A pipeline that renames,
// tests or groups by the operation evidently wants that.
func (f *changeFlow) warnOfStoredDeletes(sink *graph.Block, p changePath) {
	op := f.source.Operation
	if !sink.Upserts() || operationColumn(sink) != "" || p.verbatim[op] != op || slices.Contains(p.conditionColumns, op) {
		return
	}
	if !slices.Contains(strings.Split(sink.Connector.Options["key"], ","), op) {
		f.errorOnce(sink, "sink %q keeps the rows that are deleted from %s, with %s = 'delete'", sink.Name, f.source.Name, op).Warn().
			WithHint("add operation=%s to delete them; to keep them, rename the column", op)
	}
}
