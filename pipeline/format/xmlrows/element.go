package xmlrows

import (
	"bytes"
	"encoding/xml"
	"slices"
	"strings"
)

// element is an XML element with all of its content. name does not include the namespace.
type element struct {
	name       string
	namespace  string
	attributes []*element
	children   []*element
	text       []byte
	offset     int  // offset of the element in its parent's text
	isRowText  bool // the element stands for the own text of a row
}

// xsiNamespace is the namespace of attributes such as xsi:nil and xsi:type, which are not data.
const xsiNamespace = "http://www.w3.org/2001/XMLSchema-instance"

// startElement returns an element with the attributes of its start tag.
func startElement(start xml.StartElement) *element {
	e := &element{name: start.Name.Local, namespace: start.Name.Space}
	for _, a := range start.Attr {
		if a.Name.Space != "xmlns" && a.Name.Local != "xmlns" && a.Name.Space != xsiNamespace {
			e.attributes = append(e.attributes, &element{name: a.Name.Local, namespace: a.Name.Space, text: []byte(a.Value)})
		}
	}
	return e
}

// readElement reads the content that follows a start tag. On error, it also returns the content read so far.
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
			child.offset = len(e.text)
			e.children = append(e.children, child)
			if err != nil {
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

// whiteSpace is the set of XML white space characters.
const whiteSpace = " \t\r\n"

func (e *element) value() string { return strings.Trim(string(e.text), whiteSpace) }

// isMixed reports whether e has mixed content, with text both before and after one of its children, as in <p>a
// <b>bold</b> word</p>. Such text is incomplete without the text of the children. In contrast,
// <price>9<currency>USD</currency></price> is not mixed.
func (e *element) isMixed() bool {
	begin, end := len(e.text)-len(bytes.TrimLeft(e.text, whiteSpace)), len(bytes.TrimRight(e.text, whiteSpace))
	return slices.ContainsFunc(e.children, func(c *element) bool { return begin < c.offset && c.offset < end })
}

// appendAllText appends the text of e and of its children, in document order.
func (e *element) appendAllText(dst []byte) []byte {
	from := 0
	for _, c := range e.children {
		dst, from = c.appendAllText(append(dst, e.text[from:c.offset]...)), c.offset
	}
	return append(dst, e.text[from:]...)
}

// group holds the elements that share a name.
type group struct {
	name     string
	elements []*element
}

// groups groups elements by name, in order of first occurrence.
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
		out[i].elements = append(out[i].elements, e)
	}
	return out
}

// wrapsSameName reports whether e has several children with its own name, such as a root <row> around <row>
// elements.
func (e *element) wrapsSameName() bool {
	return slices.ContainsFunc(groups(e.children), func(g group) bool { return g.name == e.name && len(g.elements) > 1 })
}
