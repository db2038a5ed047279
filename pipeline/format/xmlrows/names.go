package xmlrows

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
)

// These names cannot collide with others, because XML names contain no spaces.
const (
	attributePrefix = "attribute "
	ownTextName     = "own text"
)

const textName = "text"

// naming resolves collisions of names for a whole document, so that a value's column does not depend on what else its
// row contains. The keys of its maps are paths.
type naming struct {
	children map[string]bool // an attribute with the same path gets attributePrefix
	ownText  map[string]bool // textName is taken within these elements
	// rowText is the column for the text of rows, if that column is named after the row element.
	rowText string
}

// newNaming considers the first rows of a document, and the columns of the source if they are known.
func newNaming(rows []*element, rowName string, wanted []plan.Field) naming {
	n := naming{children: map[string]bool{}, ownText: map[string]bool{}}
	var onlyText, textAndMore bool
	for _, row := range rows {
		n.add(row, "")
		onlyText = onlyText || row.value() != "" && row.isValue()
		textAndMore = textAndMore || row.value() != "" && !row.isValue()
	}
	wants := func(name string) bool {
		return slices.ContainsFunc(wanted, func(f plan.Field) bool { return plan.NormalizeName(f.Name) == plan.NormalizeName(name) })
	}
	for _, f := range wanted {
		if name, ok := strings.CutPrefix(f.Name, attributePrefix); ok {
			n.children[name] = true
		} else if !wants(attributePrefix + f.Name) { // The one column takes both the attribute and the child.
			delete(n.children, f.Name)
		}
	}
	n.ownText[""] = n.ownText[""] || wants(ownTextName)
	wantsText := wants(ownTextName) || wants(textName) && !n.ownText[""]
	if wants(rowName) && !wantsText || wanted == nil && onlyText && !textAndMore {
		n.rowText = rowName
	}
	return n
}

func (n *naming) add(e *element, path string) {
	for _, part := range slices.Concat(e.attributes, e.children) {
		if part.name == textName {
			n.ownText[path] = true
		}
	}
	for _, child := range e.children {
		n.children[pathOf(path, child.name)] = true
		n.add(child, pathOf(path, child.name))
	}
}

// ofText returns the name for the text of the element at path, whose other members have the names in used.
func (n *naming) ofText(path string, used map[string]bool) string {
	switch {
	case path == "" && n.rowText != "" && !used[n.rowText]:
		return n.rowText
	case n.ownText[path] || used[textName]:
		return ownTextName
	}
	return textName
}

// splitName separates a name such as s:title.
func splitName(name string) (prefix, local string) {
	if prefix, local, ok := strings.Cut(name, ":"); ok {
		return prefix, local
	}
	return "", name
}

// withoutPrefixes removes the prefixes from a path that a user wrote, except those that the columns keep.
func withoutPrefixes(path string, kept []string) string {
	names := strings.Split(path, "/")
	for i, name := range names {
		if !slices.Contains(kept, name) {
			_, names[i] = splitName(name)
		}
	}
	return strings.Join(names, "/")
}
