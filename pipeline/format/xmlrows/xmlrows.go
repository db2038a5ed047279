// Package xmlrows reads the elements of one name in an XML document as rows, and converts them to JSON lines. Attributes and
// child elements are the columns.
//
// XML does not say whether an element may repeat or have attributes, so a single row cannot tell a value from a list of one.
// The shapes come from a sample of rows (plan.XMLShapes), and hold for all.
package xmlrows

import (
	"bufio"
	"bytes"
	"encoding/xml"
	"errors"
	"io"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/plaintext"
)

// Def is the format.
var Def = format.Def{
	Name: "xml", Doc: "An element a row. See [files.md](../pipelines/files.md#xml)", ReadSuffixes: []string{".xml"}, Base: "jsonl", Converted: true,
}

const (
	op   = "read source"
	what = "the XML document"
)

// headSize is how much of a document says which elements are its rows.
const headSize = 1 << 20

// Convert is a plaintext.Extra.
func Convert(t *plaintext.Text, file plaintext.File, how *plan.Reading) (io.Reader, error) {
	in := bufio.NewReaderSize(file, headSize)
	head, err := in.Peek(headSize)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	first := NewTokens(bytes.NewReader(head), what)
	root, err := beginning(first, head)
	if err != nil {
		return nil, err
	}
	if t.Element = how.Element; t.Element == "" {
		t.Element = rowsOf(root)
	}
	t.Note("each element <%s> is a row", t.Element)
	if left := outside(root, t.Element, nil); len(left) > 0 && !how.Parents {
		t.Note("the elements %s stand outside of the rows and are left out; parents=true on @source adds their values to each row, and element= names other rows", format.Quote(left))
	}
	if t.UsedShapes = how.XML; how.XML != nil && how.XML.Learn {
		var o observer
		observeRows(&o, root, t.Element, true)
		t.UsedShapes = Unite(how.XML, o.shapes(first.prefixes))
	}
	r := &rows{tokens: NewTokens(in, what), name: t.Element, wrapped: root.wraps(), parents: how.Parents, encoder: newEncoder(t.UsedShapes, t.Wanted, &t.Later)}
	if t.Wanted == nil {
		r.observer = &observer{}
		t.Shapes = func() *plan.XMLShapes { return Unite(t.UsedShapes, r.observer.shapes(r.tokens.prefixes)) }
	}
	return plaintext.Records(r.next), nil
}

// beginning returns as much of the root element as head has.
func beginning(tokens *Tokens, head []byte) (*element, error) {
	if len(bytes.TrimSpace(head)) == 0 {
		return nil, errs.E(errs.Invalid, op, "%w", format.ErrEmpty).WithHint("an XML document has at least one element")
	}
	for {
		token, err := tokens.Next()
		if errors.Is(err, io.EOF) {
			return nil, errs.E(errs.Invalid, op, "the file has no XML element").WithHint("say its format on @source, such as format=csv")
		} else if err != nil {
			return nil, err
		}
		start, ok := token.(xml.StartElement)
		if !ok {
			continue
		}
		if start.Name.Local == "html" {
			return nil, errs.E(errs.Invalid, op, "the file is a web page").WithHint("look at it: it may say why the data was not sent")
		}
		root, err := readElement(tokens, start)
		if len(head) == headSize {
			err = nil // the head ends somewhere, and a mistake before that is met again with the rows
		}
		return root, err
	}
}

// rowsOf returns the name of the elements that most likely are the rows: those nearest to the root that repeat. Repeated
// values beside others, such as a person's phone numbers, are a column. Where nothing repeats, the document has one row.
func rowsOf(root *element) string {
	for level := []*element{root}; len(level) > 0; {
		var best group
		var next []*element
		for _, e := range level {
			all := groups(e.children)
			for _, g := range all {
				alone := len(all) == 1 && len(level) == 1
				if len(g.all) > max(len(best.all), 1) && (alone || slices.ContainsFunc(g.all, func(e *element) bool { return !e.isValue() })) {
					best = g
				}
			}
			next = append(next, e.children...)
		}
		if best.name != "" {
			return best.name
		}
		level = next
	}
	for len(root.children) == 1 && !root.children[0].isValue() {
		root = root.children[0]
	}
	return root.name
}

// maxNamed is how many elements a note names.
const maxNamed = 10

// outside adds the names of the elements below e that have values and are in no row.
func outside(e *element, row string, names []string) []string {
	if e.name == row && !e.wraps() {
		return names
	}
	for _, c := range e.children {
		if c.name != row && (c.value() != "" || len(c.attributes) > 0) && !slices.Contains(names, c.name) && len(names) < maxNamed {
			names = append(names, c.name)
		}
		if c.name != row {
			names = outside(c, row, names)
		}
	}
	return names
}

// observeRows adds the rows at and below an element.
func observeRows(o *observer, e *element, name string, isRoot bool) {
	if e.name == name && !(isRoot && e.wraps()) {
		o.add(asRow(e))
		return
	}
	for _, c := range e.children {
		observeRows(o, c, name, false)
	}
}
