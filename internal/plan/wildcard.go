package plan

import (
	"slices"
	"strings"
)

// HasWildcard reports whether a path or URI contains a wildcard and so may match several files.
func HasWildcard(path string) bool { return strings.ContainsAny(path, "*?[") }

// HasMultipleFiles reports whether a source's URI may match several files, because it contains a wildcard or ends with a
// slash (a directory), or is a managed table.
func (b *Block) HasMultipleFiles() bool {
	return HasWildcard(b.URI) || strings.HasSuffix(b.URI, "/") || b.ManagedTable() != ""
}

// readsRecursively reports whether b is a source that reads local files from subdirectories at any depth.
func (b *Block) readsRecursively() bool {
	return b.Kind == KindSource && b.Connector == nil && (strings.Contains(b.URI, "**") || strings.HasSuffix(b.URI, "/"))
}

// SendsFileNames reports whether the rows between the slices of a batch plan should carry the names of their files, for
// dead letters and errors. They do from version 4 on.
func (p *Plan) SendsFileNames() bool {
	return p.Stream == nil && slices.ContainsFunc(p.Edges, func(e Edge) bool { return e.Remote }) &&
		slices.ContainsFunc(p.Blocks, func(b Block) bool { return b.Kind == KindSource && b.HasMultipleFiles() })
}
