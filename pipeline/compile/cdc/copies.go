package cdc

import (
	"maps"
	"slices"
	"strings"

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
