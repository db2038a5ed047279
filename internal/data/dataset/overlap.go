package dataset

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// PatternStarts holds the characters that begin a wildcard of a source, or a {column} of a sink.
const PatternStarts = "*?[{"

// LiteralPrefix returns the part of a URI before its first wildcard or {column}.
func LiteralPrefix(uri string) string {
	if i := strings.IndexAny(uri, PatternStarts); i >= 0 {
		return uri[:i]
	}
	return uri
}

// Overlap reports whether two URIs may refer to the same data. Each may be a file, a directory or a pattern.
func Overlap(a, b string) bool {
	x, y := strings.Split(path.Clean(a), "/"), strings.Split(path.Clean(b), "/")
	for i := range min(len(x), len(y)) {
		if x[i] == "**" || y[i] == "**" {
			return true
		}
		if !segmentsOverlap(x[i], y[i]) {
			return false
		}
	}
	return true
}

func segmentsOverlap(a, b string) bool {
	startA, startB := LiteralPrefix(a), LiteralPrefix(b)
	endA, endB := a[strings.LastIndexAny(a, "*?]}")+1:], b[strings.LastIndexAny(b, "*?]}")+1:]
	isPatternA, isPatternB := startA != a, startB != b
	startsMatch := isPatternA && strings.HasPrefix(startB, startA) || isPatternB && strings.HasPrefix(startA, startB)
	endsMatch := isPatternA && strings.HasSuffix(endB, endA) || isPatternB && strings.HasSuffix(endA, endB)
	return a == b || startsMatch && endsMatch
}

var tableReference = regexp.MustCompile("(?i)(?:\\bfrom\\b|\\bjoin\\b|,)[\\s(]*(?:only\\s+)?([\\w.\"`]+)")

// ReadURIs returns the URIs of the datasets that a source may read. For a database source with query=, whose own URI
// names only the database, it includes a URI for each word that could name a table.
func (p Port) ReadURIs() []string {
	if p.URI == "" {
		return nil
	}
	uris := []string{p.URI}
	if p.Block.Connector == nil {
		return uris
	}
	database := strings.TrimSuffix(p.URI, ".")
	for _, match := range tableReference.FindAllStringSubmatch(p.Query(), -1) {
		written := strings.NewReplacer(`"`, "", "`", "").Replace(match[1])
		for _, table := range []string{written, strings.ToLower(written)} {
			uris = append(uris, database+"."+table, database+".public."+table, URI(p.Block.Connector.Namespace, table))
		}
	}
	slices.Sort(uris)
	return slices.Compact(uris)
}
