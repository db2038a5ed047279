// Package xmlrows converts an XML document to JSON lines. Each element with a given name becomes a row, and its
// attributes and child elements become the columns.
//
// XML does not declare whether an element may repeat or have attributes. In a single row, a value therefore looks
// the same as a single-element list. So the shapes (plan.XMLShapes) are inferred from a sample of rows and applied
// to all rows.
package xmlrows

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/xml"
	"errors"
	"io"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/plaintext"
)

// Def describes the XML format.
var Def = format.Def{
	Name: "xml", Doc: "One element per row. See [files.md](../pipelines/excel-xml-fixed-width.md#xml)", ReadSuffixes: []string{".xml"}, Base: "jsonl", Converted: true,
}

const (
	op            = "read source"
	documentLabel = "the XML document"
)

// headSize is the number of bytes inspected to detect the row elements.
const headSize = 1 << 20

// Convert is a plaintext.Extra.
func Convert(t *plaintext.Text, file plaintext.File, opts *plan.ReadOptions) (io.Reader, error) {
	in := bufio.NewReaderSize(file, headSize)
	head, err := in.Peek(headSize)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	headTokens := NewTokens(bytes.NewReader(head), documentLabel)
	root, err := readRoot(headTokens, head)
	if err != nil {
		return nil, err
	}
	if t.Element = opts.Element; t.Element == "" {
		t.Element = detectRowElement(root)
	}
	t.Note("each <%s> element is a row", t.Element)
	prefix, name := splitName(t.Element)
	firstRows := appendRows(nil, root, name, true)
	if ignored := appendOutsideRows(root, name, nil); len(ignored) > 0 && !opts.Parents {
		t.Note("elements %s are outside the rows and are ignored; set parents=true on @source to add their values to each row, or element= to choose other rows", format.Quote(ignored))
	}
	t.UsedShapes = opts.XML
	if opts.XML != nil && opts.XML.Infer {
		var o observer
		for _, row := range firstRows {
			o.add(asRow(row, name))
		}
		t.UsedShapes = MergeShapes(opts.XML, o.shapes(headTokens.prefixes))
	}
	r := &rowReader{tokens: NewTokens(in, documentLabel), prefix: prefix, name: name, wrapped: root.wrapsSameName(), includeParents: opts.Parents, encoder: newEncoder(t.UsedShapes, t.SourceColumns, &t.LateNotes)}
	r.encoder.decimal, r.encoder.thousands = opts.Decimal, opts.Thousands
	r.encoder.chooseNames(firstRows, name, t.SourceColumns, cmp.Or(opts.XML, &plan.XMLShapes{}).SingleValues)
	if opts.XML != nil && (opts.XML.Infer || t.SourceColumns == nil) {
		r.encoder.noteInferredShapes(opts.XML, t.SourceColumns)
	}
	if t.SourceColumns == nil {
		t.RowText = map[string]bool{}
		r.observer, r.encoder.rowText = &observer{}, t.RowText
		t.Shapes = func() *plan.XMLShapes { return MergeShapes(t.UsedShapes, r.observer.shapes(r.tokens.prefixes)) }
	}
	return plaintext.Records(r.next), nil
}

// readRoot parses as much of the root element as head contains.
func readRoot(tokens *Tokens, head []byte) (*element, error) {
	if len(bytes.TrimSpace(head)) == 0 {
		return nil, errs.E(errs.Invalid, op, "%w", format.ErrEmpty).WithHint("an XML document must have at least one element")
	}
	for {
		token, err := tokens.Next()
		if errors.Is(err, io.EOF) {
			return nil, errs.E(errs.Invalid, op, "the file has no XML element").WithHint("set the file's format on @source, for example format=csv")
		} else if err != nil {
			return nil, err
		}
		start, ok := token.(xml.StartElement)
		if !ok {
			continue
		}
		if start.Name.Local == "html" {
			return nil, errs.E(errs.Invalid, op, "the file is a web page").WithHint("open the page; it may explain why the data was not sent")
		}
		root, err := readElement(tokens, start)
		if len(head) == headSize {
			err = nil // head ends at an arbitrary point, so an error is expected; if the document really is invalid, reading the rows reports it
		}
		return root, err
	}
}

// detectRowElement returns the name of the most likely row elements: the repeated elements nearest to the root. A
// repeated plain value next to other elements, such as a person's phone numbers, is treated as a column and not as
// rows. If nothing repeats, the document has one row.
func detectRowElement(root *element) string {
	for level := []*element{root}; len(level) > 0; {
		var best group
		var nextLevel []*element
		for _, e := range level {
			childGroups := groups(e.children)
			for _, g := range childGroups {
				alone := len(childGroups) == 1 && len(level) == 1
				if len(g.elements) > max(len(best.elements), 1) && (alone || slices.ContainsFunc(g.elements, func(e *element) bool { return !e.isValue() })) {
					best = g
				}
			}
			nextLevel = append(nextLevel, e.children...)
		}
		if best.name != "" {
			return best.name
		}
		level = nextLevel
	}
	for len(root.children) == 1 && !root.children[0].isValue() {
		root = root.children[0]
	}
	return root.name
}

// maxListed is the maximum number of elements that a note lists.
const maxListed = 10

// appendOutsideRows appends the names of the descendants of e that have values but are not inside a row.
func appendOutsideRows(e *element, row string, names []string) []string {
	if e.name == row && !e.wrapsSameName() {
		return names
	}
	for _, c := range e.children {
		if c.name != row && (c.value() != "" || len(c.attributes) > 0) && !slices.Contains(names, c.name) && len(names) < maxListed {
			names = append(names, c.name)
		}
		if c.name != row {
			names = appendOutsideRows(c, row, names)
		}
	}
	return names
}

// appendRows appends the rows at and below e.
func appendRows(rows []*element, e *element, name string, isRoot bool) []*element {
	if e.name == name && !(isRoot && e.wrapsSameName()) {
		return append(rows, e)
	}
	for _, c := range e.children {
		rows = appendRows(rows, c, name, false)
	}
	return rows
}
