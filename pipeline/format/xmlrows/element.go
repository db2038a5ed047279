package xmlrows

import (
	"bytes"
	"encoding/xml"
	"slices"
	"strings"
)

// element is one with all that is in it. Its name is without the namespace.
type element struct {
	name       string
	space      string
	attributes []*element
	children   []*element
	text       []byte
	at         int // where it stands in the text of its parent
}

// instance is the namespace of attributes such as xsi:nil and xsi:type, which are no data.
const instance = "http://www.w3.org/2001/XMLSchema-instance"

// startElement returns an element with the attributes of its start tag.
func startElement(start xml.StartElement) *element {
	e := &element{name: start.Name.Local, space: start.Name.Space}
	for _, a := range start.Attr {
		if a.Name.Space != "xmlns" && a.Name.Local != "xmlns" && a.Name.Space != instance {
			e.attributes = append(e.attributes, &element{name: a.Name.Local, space: a.Name.Space, text: []byte(a.Value)})
		}
	}
	return e
}

// readElement reads what follows a start tag. With an error it returns as much as there was.
func readElement(t *Tokens, start xml.StartElement) (*element, error) {
	e := startElement(start)
	for {
		token, err := t.Next()
		if err != nil {
			return e, err
		}
		switch token := token.(type) {
		case xml.StartElement:
			child, err := readElement(t, token)
			child.at = len(e.text)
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

// whiteSpace lays a document out.
const whiteSpace = " \t\r\n"

func (e *element) value() string { return strings.Trim(string(e.text), whiteSpace) }

// isMixed reports whether the children stand within a running text, which has words both before and after one of them. The own
// text of such an element makes no sense by itself, unlike that of <price>9<currency>USD</currency></price>.
func (e *element) isMixed() bool {
	begin, end := len(e.text)-len(bytes.TrimLeft(e.text, whiteSpace)), len(bytes.TrimRight(e.text, whiteSpace))
	return slices.ContainsFunc(e.children, func(c *element) bool { return begin < c.at && c.at < end })
}

// appendAllText appends the text of an element with that of its children in their places.
func (e *element) appendAllText(dst []byte) []byte {
	from := 0
	for _, c := range e.children {
		dst, from = c.appendAllText(append(dst, e.text[from:c.at]...)), c.at
	}
	return append(dst, e.text[from:]...)
}

// group is the elements of one name.
type group struct {
	name string
	all  []*element
}

// groups returns elements by name, in the order in which the names first occur.
func groups(elements []*element) []group {
	return groupsBy(elements, func(e *element) string { return e.name })
}

func groupsBy(elements []*element, nameOf func(*element) string) []group {
	var out []group
	index := map[string]int{}
	for _, e := range elements {
		name := nameOf(e)
		i, ok := index[name]
		if !ok {
			i, index[name] = len(out), len(out)
			out = append(out, group{name: name})
		}
		out[i].all = append(out[i].all, e)
	}
	return out
}

// wraps reports whether an element has the name of several in it, as a root <row> around rows has.
func (e *element) wraps() bool {
	return slices.ContainsFunc(groups(e.children), func(g group) bool { return g.name == e.name && len(g.all) > 1 })
}
