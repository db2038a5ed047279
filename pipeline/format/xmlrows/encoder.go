package xmlrows

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/csv"
)

// encoder encodes elements as JSON, using one consistent shape for each path.
type encoder struct {
	naming                naming
	rowText               map[string]bool // see plaintext.Findings.RowText; nil if the columns are known
	numbers               map[string]bool // the numeric columns
	decimal, thousands    string          // the separators of their values
	lists, objects, mixed map[string]bool
	names                 map[string]string
	// scalars holds the columns that the source reads as single values, regardless of their shape in other rows.
	scalars map[string]bool
	// objectsKnown is true if the shapes come from a sample, so an object at a path that is not in objects is
	// unexpected.
	objectsKnown bool
	lateNotes    *format.LateNotes
	reported     map[string]bool // paths that already have a note
	// reshaped holds the paths and names for which reportReshaped adds no note. If it is nil, it never adds one.
	reshaped map[string]bool
}

func newEncoder(shapes *plan.XMLShapes, wanted []plan.Field, lateNotes *format.LateNotes) *encoder {
	set := func(paths []string) map[string]bool {
		m := map[string]bool{}
		for _, p := range paths {
			m[p] = true
		}
		return m
	}
	c := &encoder{numbers: map[string]bool{}, lists: map[string]bool{}, scalars: map[string]bool{}, lateNotes: lateNotes, reported: map[string]bool{}}
	if shapes != nil {
		c.lists, c.objects, c.mixed, c.names = set(shapes.Lists), set(shapes.Objects), set(shapes.Mixed), shapes.Names
		c.objectsKnown = len(shapes.Objects) > 0
		prefixed := slices.Collect(maps.Values(shapes.Names))
		for _, path := range shapes.Lists {
			c.lists[withoutPrefixes(path, prefixed)] = true
		}
		for _, path := range shapes.SingleValues {
			path = withoutPrefixes(path, prefixed)
			c.lists[path], c.reported[path] = false, true
		}
		for _, path := range shapes.PlainValues {
			path = withoutPrefixes(path, prefixed)
			c.objects[path], c.reported[path] = false, true
		}
	}
	for _, f := range wanted {
		c.numbers[f.Name] = plan.IsNumber(f.Type)
		if _, isList := plan.Element(f.Type); isList {
			c.lists[f.Name] = true
		} else {
			c.scalars[f.Name] = f.Type != "json"
		}
	}
	return c
}

// reportShape adds a doubt, once per path, about an element whose shape differs from that in earlier rows. cause and
// remedy are formats for the path. A column that is not JSON needs no doubt, because it cannot hold the value.
func (c *encoder) reportShape(path, cause, remedy string) {
	column, _, _ := strings.Cut(path, "/")
	if !c.reported[path] && len(c.reported) < maxObserved && !c.scalars[column] {
		c.reported[path] = true
		c.lateNotes.AddDoubt(format.Doubt(format.OtherTopic, column, fmt.Sprintf(cause, path), fmt.Sprintf(remedy, path)))
	}
}

// reportReshaped adds a note, once per path, about an element that gets the shape that it has in other rows.
func (c *encoder) reportReshaped(path, name, shape string) {
	if c.reshaped == nil || c.reshaped[path] || c.reshaped[name] {
		return
	}
	c.reshaped[path] = true
	c.lateNotes.AddAbout(format.ChosenReading, path, fmt.Sprintf("element %[1]q is %[2]s in all rows, because it is one in some; set as_written=[%[1]q] on @source to keep its shape in each row", path, shape))
}

// reportPrefixed adds a note, once per name, about a member of the element at path that keeps its namespace prefix.
func (c *encoder) reportPrefixed(path, name, prefixed string) {
	option := pathOf(path, anyPrefix+name)
	if c.reshaped == nil || c.reshaped[option] {
		return
	}
	c.reshaped[option] = true
	c.lateNotes.AddAbout(format.ChosenReading, pathOf(path, name), fmt.Sprintf("%q and %q are read separately, because their namespaces differ; set as_written=[%q] on @source to read them as one", name, prefixed, option))
}

// noteInferredShapes enables reportPrefixed and reportReshaped, except for the lists that the source or its contract requests.
func (c *encoder) noteInferredShapes(requested *plan.XMLShapes, wanted []plan.Field) {
	c.reshaped = map[string]bool{}
	for _, f := range wanted {
		c.reshaped[f.Name] = f.Type != "json"
	}
	if requested.Infer { // Otherwise the lists come from an earlier pass over the sample.
		for _, path := range requested.Lists {
			c.reshaped[withoutPrefixes(path, slices.Collect(maps.Values(c.names)))] = true
		}
	}
}

// members returns the attributes and children of e, grouped by their JSON names, followed by the text of e.
func (c *encoder) members(e *element, path string) []group {
	nameOf := func(part *element) string {
		if len(c.names) > 0 {
			if name := c.names[nameKey(path, part.name, part.namespace)]; name != "" {
				c.reportPrefixed(path, part.name, name)
				return name
			}
		}
		return part.name
	}
	attributes, children := groupsBy(e.attributes, nameOf), groupsBy(e.children, nameOf)
	usedNames := map[string]bool{}
	for _, g := range children {
		usedNames[g.name] = true
	}
	for i, g := range attributes {
		attributes[i].name = c.nameOrRenamed(path, g.name, attributePrefix+g.name, usedNames[g.name])
		usedNames[g.name] = true
	}
	ownText := &element{text: e.text, isRowText: path == ""}
	if c.mixed[path] || e.isMixed() {
		ownText.text = e.appendAllText(nil)
	}
	members := append(attributes, children...)
	if ownText.value() == "" {
		return members
	}
	name := c.naming.otherText
	if path != "" || name == "" || usedNames[name] {
		name = c.nameOrRenamed(path, textName, ownTextName, usedNames[textName])
	}
	return append(members, group{name, []*element{ownText}})
}

// appendMembers appends the members of e, each preceded by a comma.
func (c *encoder) appendMembers(dst []byte, e *element, path string) []byte {
	for _, g := range c.members(e, path) {
		if isText, known := c.rowText[g.name]; path == "" && c.rowText != nil && (isText || !known) {
			c.rowText[g.name] = g.elements[0].isRowText
		}
		dst = c.appendGroup(append(rawjson.AppendString(append(dst, ','), g.name), ':'), g, pathOf(path, g.name))
	}
	return dst
}

// enclose turns the members in dst[start:] into a JSON object.
func enclose(dst []byte, start int) []byte {
	if len(dst) == start {
		return append(dst, "{}"...)
	}
	dst[start] = '{'
	return append(dst, '}')
}

// appendGroup appends the elements of a group as a list, or a single element as a plain value.
func (c *encoder) appendGroup(dst []byte, g group, path string) []byte {
	first := g.elements[0]
	isList, known := c.lists[path]
	isList = (isList || !known && c.lists[g.name]) && !c.scalars[path] && (first.name != "" || path == c.naming.otherText)
	switch {
	case len(g.elements) == 1 && (!isList || first.isValue() && first.value() == ""):
		return c.appendElement(dst, first, path)
	case len(g.elements) == 1:
		c.reportReshaped(path, g.name, "a list")
	case slices.ContainsFunc(g.elements, func(e *element) bool { return e.namespace != first.namespace }):
		c.reportShape(path, "elements named %q have two namespaces, but the sampled rows had only one", "set as_written=[%q] on @source to read them as one")
	case !isList:
		c.reportShape(path, "element %q repeats only in rows that were not sampled", "set lists=[%[1]q] on @source to make it a list in all rows, or as_written=[%[1]q] to keep its shape in each row")
	}
	separator := byte('[')
	for _, e := range g.elements {
		dst, separator = c.appendElement(append(dst, separator), e, path), ','
	}
	return append(dst, ']')
}

func (c *encoder) appendElement(dst []byte, e *element, path string) []byte {
	s := e.value()
	if c.numbers[path] {
		if number, ok := csv.PlainNumber(s, c.decimal, c.thousands); ok {
			s = number
		}
	}
	switch {
	case !e.isValue() || s != "" && c.objects[path] && !c.scalars[path] && e.name != "":
		if c.objectsKnown && !c.objects[path] {
			c.reportShape(path, "element %q has attributes or children only in rows that were not sampled", "set as_written=[%q] on @source to keep its shape in each row")
		}
		if e.isValue() {
			c.reportReshaped(path, e.name, "an object")
		}
		return enclose(c.appendMembers(dst, e, path), len(dst))
	case s == "":
		return append(dst, "null"...)
	case text.IsNumber([]byte(s)): // writing it unquoted is safe, because a text column reads a JSON number exactly as written
		return append(dst, s...)
	case c.numbers[path] && text.IsNumber([]byte(text.Respell(s))):
		return append(dst, text.Respell(s)...)
	default:
		return rawjson.AppendString(dst, s)
	}
}
