package plan

import "strings"

// HasWildcard reports whether a path or URI may name several files.
func HasWildcard(path string) bool { return strings.ContainsAny(path, "*?[") }

// Several reports whether a source's URI may name several files: it has a wildcard, or ends with a slash as that of a folder does.
func (b *Block) Several() bool { return HasWildcard(b.URI) || strings.HasSuffix(b.URI, "/") }

// descends reports whether a source reads local files in folders of any depth.
func (b *Block) descends() bool {
	return b.Kind == KindSource && b.Outside == nil && (strings.Contains(b.URI, "**") || strings.HasSuffix(b.URI, "/"))
}
