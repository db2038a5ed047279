package xmlrows

import (
	"encoding/xml"
	"slices"
	"strings"

	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/format/text"
)

// element is one with all that is in it. Names are without their namespace.
type element struct {
	name       string
	attributes []*element
	children   []*element
	text       []byte
}

// instance is the namespace of attributes such as xsi:nil and xsi:type, which are no data.
const instance = "http://www.w3.org/2001/XMLSchema-instance"

// readElement reads what follows a start tag. With an error it returns as much as there was.
func readElement(t *Tokens, start xml.StartElement) (*element, error) {
	e := &element{name: start.Name.Local}
	for _, a := range start.Attr {
		if a.Name.Space != "xmlns" && a.Name.Local != "xmlns" && a.Name.Space != instance {
			e.attributes = append(e.attributes, &element{name: a.Name.Local, text: []byte(a.Value)})
		}
	}
	for {
		token, err := t.Next()
		if err != nil {
			return e, err
		}
		switch token := token.(type) {
		case xml.StartElement:
			child, err := readElement(t, token)
			if e.children = append(e.children, child); err != nil {
				return e, err
			}
		case xml.CharData:
			e.text = append(e.text, token...)
		case xml.EndElement:
			return e, nil
		}
	}
}

func (e *element) isValue() bool { return len(e.attributes)+len(e.children) == 0 }

// value is the text without the white space that lays the document out.
func (e *element) value() string { return strings.Trim(string(e.text), " \t\r\n") }

// group is the elements of one name.
type group struct {
	name string
	all  []*element
}

// groups returns elements by name, in the order in which the names first occur.
func groups(elements []*element) []group {
	var out []group
	index := map[string]int{}
	for _, e := range elements {
		i, ok := index[e.name]
		if !ok {
			i, index[e.name] = len(out), len(out)
			out = append(out, group{name: e.name})
		}
		out[i].all = append(out[i].all, e)
	}
	return out
}

// appendRow appends an element as an object. One that has only text has it under its own name.
func (e *element) appendRow(dst []byte) []byte {
	if e.isValue() && e.value() != "" {
		e = &element{children: []*element{e}}
	}
	return e.appendObject(dst)
}

func (e *element) appendObject(dst []byte) []byte {
	attributes, children := groups(e.attributes), groups(e.children)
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
	members := append(attributes, children...)
	if e.value() != "" {
		name := "text"
		if taken[name] {
			name = "own text"
		}
		members = append(members, group{name, []*element{{text: e.text}}})
	}
	dst = append(dst, '{')
	for i, g := range members {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = g.appendJSON(append(jsonl.AppendString(dst, g.name), ':'))
	}
	return append(dst, '}')
}

// appendJSON appends the one element of a name, or a list of several.
func (g group) appendJSON(dst []byte) []byte {
	if len(g.all) == 1 {
		return g.all[0].appendJSON(dst)
	}
	before := byte('[')
	for _, e := range g.all {
		dst, before = e.appendJSON(append(dst, before)), ','
	}
	return append(dst, ']')
}

func (e *element) appendJSON(dst []byte) []byte {
	switch s := e.value(); {
	case !e.isValue():
		return e.appendObject(dst)
	case s == "":
		return append(dst, "null"...)
	case text.IsNumber([]byte(s)): // a column of texts takes it as it stands
		return append(dst, s...)
	default:
		return jsonl.AppendString(dst, s)
	}
}

// wraps reports whether an element has the name of several in it, as a root <row> around rows has.
func (e *element) wraps() bool {
	return slices.ContainsFunc(groups(e.children), func(g group) bool { return g.name == e.name && len(g.all) > 1 })
}
