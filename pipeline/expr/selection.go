package expr

import (
	"slices"
	"strings"
)

// Selection returns the column and the path if n is a nested column, a member of one at a constant path, or such a
// member as JSON. Otherwise field is nil.
func (n *Node) Selection() (field *Node, path []string) {
	switch {
	case n.Op == OpField && n.Kind == JSON:
		return n, nil
	case n.Op != OpCall:
	case n.Name == "json" && n.Args[0].Kind == String, n.Name == sqlToNested && !n.canFail:
		return n.Args[0].Selection()
	case n.Name == "get" && n.Args[1].Op == OpConst:
		if text := n.Args[1].Text; text != "" {
			path = strings.Split(text, ".")
		}
		if field, outer := n.Args[0].Selection(); field != nil && !slices.Contains(path, "") && (n.Path == nil || slices.Equal(n.Path, path)) {
			return field, slices.Concat(outer, path)
		}
	}
	return nil, nil
}

// IsCount reports whether n counts the elements of a list.
func (n *Node) IsCount() bool { return n.Op == OpCall && n.Name == "count" && n.Args[0].Kind == JSON }
