package plan

import (
	"strings"
)

// HasWildcard reports whether a path or URI contains a wildcard and so may match several files.
func HasWildcard(path string) bool { return strings.ContainsAny(path, "*?[") }

// HasMultipleFiles reports whether a source's URI may match several files, because it contains a wildcard or ends with a
// slash (a directory), or is a managed table.
func (b *Block) HasMultipleFiles() bool {
	return HasWildcard(b.URI) || strings.HasSuffix(b.URI, "/") || b.ManagedTable() != ""
}
