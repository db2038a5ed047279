package xmlrows

import (
	"fmt"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/format/text"
)

// encoder writes elements as JSON, each path in one shape.
type encoder struct {
	lists, objects, mixed map[string]bool
	names                 map[string]string
	// plain has the columns that the source reads as single values, whatever other rows have.
	plain map[string]bool
	// complete says that the shapes come from a sample, so that an object at any other path is a surprise.
	complete bool
	later    *format.Later
	told     map[string]bool // by path
}

func newEncoder(shapes *plan.XMLShapes, wanted []plan.Field, later *format.Later) *encoder {
	set := func(paths []string) map[string]bool {
		m := map[string]bool{}
		for _, p := range paths {
			m[p] = true
		}
		return m
	}
	c := &encoder{lists: map[string]bool{}, plain: map[string]bool{}, later: later, told: map[string]bool{}}
	if shapes != nil {
		c.lists, c.objects, c.mixed, c.names = set(shapes.Lists), set(shapes.Objects), set(shapes.Mixed), shapes.Names
		c.complete = len(shapes.Objects) > 0
		for _, path := range shapes.SingleValues {
			c.lists[path], c.told[path] = false, true
		}
		for _, path := range shapes.PlainValues {
			c.objects[path], c.told[path] = false, true
		}
	}
	for _, f := range wanted {
		if _, isList := plan.Element(f.Type); isList {
			c.lists[f.Name] = true
		} else {
			c.plain[f.Name] = f.Type != "json"
		}
	}
	return c
}

// surprise tells of an element whose shape differs from that in the rows before.
func (c *encoder) surprise(path, format string) {
	if !c.told[path] && len(c.told) < maxObserved {
		c.told[path] = true
		c.later.Add(fmt.Sprintf(format, path))
	}
}

// asRow returns an element as one with columns. One that has only text has it under its own name.
func asRow(e *element) *element {
	if e.isValue() && e.value() != "" {
		return &element{children: []*element{e}}
	}
	return e
}

// members returns the attributes and children of an element by the names that they have in JSON, and then its text.
func (c *encoder) members(e *element, path string) []group {
	nameOf := func(part *element) string {
		if len(c.names) > 0 {
			if name := c.names[nameKey(path, part.name, part.space)]; name != "" {
				return name
			}
		}
		return part.name
	}
	attributes, children := groupsBy(e.attributes, nameOf), groupsBy(e.children, nameOf)
	taken := map[string]bool{}
	for _, g := range children {
		taken[g.name] = true
	}
	for i, g := range attributes {
		if taken[g.name] {
			attributes[i].name = "attribute " + g.name // no name of XML has a space
		}
		taken[g.name] = true
	}
	own := &element{text: e.text}
	if c.mixed[path] || e.isMixed() {
		own.text = e.appendAllText(nil)
	}
	members := append(attributes, children...)
	if own.value() == "" {
		return members
	}
	if taken["text"] {
		return append(members, group{"own text", []*element{own}})
	}
	return append(members, group{"text", []*element{own}})
}

// appendMembers appends those of an element, each after a comma.
func (c *encoder) appendMembers(dst []byte, e *element, path string) []byte {
	for _, g := range c.members(e, path) {
		dst = c.appendGroup(append(jsonl.AppendString(append(dst, ','), g.name), ':'), g, pathOf(path, g.name))
	}
	return dst
}

// enclose makes an object of the members from start on.
func enclose(dst []byte, start int) []byte {
	if len(dst) == start {
		return append(dst, "{}"...)
	}
	dst[start] = '{'
	return append(dst, '}')
}

// appendGroup appends the elements of a name as a list, or the only one by itself.
func (c *encoder) appendGroup(dst []byte, g group, path string) []byte {
	first := g.all[0]
	isList, known := c.lists[path]
	isList = (isList || !known && c.lists[g.name]) && !c.plain[path] && first.name != ""
	switch {
	case len(g.all) == 1 && (!isList || first.isValue() && first.value() == ""):
		return c.appendElement(dst, first, path)
	case slices.ContainsFunc(g.all, func(e *element) bool { return e.space != first.space }):
		c.surprise(path, "the elements %q of two namespaces are read as one column, because the rows that were sampled had only one of them")
	case !isList:
		c.surprise(path, "the element %[1]q is a list where it repeats and a single value elsewhere; lists=[%[1]q] on @source makes it a list in all rows")
	}
	before := byte('[')
	for _, e := range g.all {
		dst, before = c.appendElement(append(dst, before), e, path), ','
	}
	return append(dst, ']')
}

func (c *encoder) appendElement(dst []byte, e *element, path string) []byte {
	switch s := e.value(); {
	case !e.isValue() || s != "" && c.objects[path] && !c.plain[path] && e.name != "":
		if c.complete && !c.objects[path] {
			c.surprise(path, "the element %q has attributes or children only in rows that were not sampled, so it is an object there and a plain value elsewhere")
		}
		return enclose(c.appendMembers(dst, e, path), len(dst))
	case s == "":
		return append(dst, "null"...)
	case text.IsNumber([]byte(s)): // a column of texts takes it as it stands
		return append(dst, s...)
	default:
		return jsonl.AppendString(dst, s)
	}
}
