package xmlrows

import (
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
)

// These names cannot collide with others, because XML names contain no spaces.
const (
	attributePrefix = "attribute "
	ownTextName     = "own text"
)

const textName = "text"

// anyPrefix starts a name in as_written= that stands for the same name in all namespaces.
const anyPrefix = "*:"

// naming resolves collisions of names for a whole document, so that a value's column does not depend on what else its
// row contains.
type naming struct {
	// renamed holds the new paths of the attributes and texts whose name collides within one of the first rows.
	renamed map[string]bool
	// aloneText is the column for a row that has only text. otherText, if set, is that for the text of other rows.
	aloneText, otherText string
}

// chooseNames considers the first rows of a document, and the columns of the source if they are known.
func (c *encoder) chooseNames(rows []*element, rowName string, wanted []plan.Field, asWritten []string) {
	n := naming{renamed: map[string]bool{}, aloneText: rowName}
	taken := map[string]bool{}
	for _, row := range rows {
		c.findCollisions(row, "", n.renamed)
		for _, part := range slices.Concat(row.attributes, row.children) {
			taken[part.name] = true
		}
	}
	find := func(name string) int {
		return slices.IndexFunc(wanted, func(f plan.Field) bool { return plan.NormalizeName(f.Name) == plan.NormalizeName(name) })
	}
	for path := range n.renamed {
		_, name, _ := strings.Cut(path, " ")
		old := find(name)
		wouldBeMissed := wanted != nil && !strings.Contains(path, "/") && (find(path) < 0 || old >= 0 && !wanted[old].Nullable)
		if wouldBeMissed || slices.Contains(asWritten, path) {
			delete(n.renamed, path)
		}
	}
	switch hasText, hasOwnText := find(textName) >= 0 && !taken[textName], find(ownTextName) >= 0; {
	case find(rowName) >= 0:
		if find(textName) < 0 && !hasOwnText && !taken[rowName] {
			n.otherText = rowName
		}
	case hasOwnText:
		n.aloneText = ownTextName
	case hasText:
		n.aloneText = textName
	}
	c.naming = n
}

func (c *encoder) findCollisions(e *element, path string, renamed map[string]bool) {
	if e.isValue() {
		return
	}
	for _, g := range c.members(e, path) {
		if strings.Contains(g.name, " ") {
			renamed[pathOf(path, g.name)] = true
		}
		for _, member := range g.elements {
			c.findCollisions(member, pathOf(path, g.name), renamed)
		}
	}
}

// nameOrRenamed chooses between the two names of an attribute or text within the element at path.
func (c *encoder) nameOrRenamed(path, name, renamed string, collides bool) string {
	if collides {
		return renamed
	}
	newPath := pathOf(path, renamed)
	if !c.naming.renamed[newPath] {
		return name
	}
	if !c.reported[newPath] {
		c.reported[newPath] = true
		c.lateNotes.AddAbout(format.ChosenReading, newPath, fmt.Sprintf("%[1]q has that name in all rows, because %[2]q is taken in some; set as_written=[%[1]q] on @source to name it %[2]q in the other rows", newPath, name))
	}
	return renamed
}

// asRow returns e as an element with columns. If e has only text, it becomes the only child.
func asRow(e *element, column string) *element {
	if e.isValue() && e.value() != "" {
		return &element{children: []*element{{name: column, namespace: e.namespace, text: e.text, isRowText: true}}}
	}
	return e
}

// TextColumns returns the column for rows that have only text, and the column that gets this text if a source lacks the
// first. rowText is plaintext.Findings.RowText. The results are empty unless both columns hold nothing but text.
func TextColumns(rowElement string, rowText map[string]bool) (alone, beside string) {
	_, alone = splitName(rowElement)
	for _, beside := range []string{ownTextName, textName} {
		if rowText[alone] && rowText[beside] {
			return alone, beside
		}
	}
	return "", ""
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
