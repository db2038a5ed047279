package xmlrows

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
)

const (
	// maxBufferedBytes limits the size of the row buffer. Rows are buffered because some of their ancestors' values
	// may appear later in the document.
	maxBufferedBytes = 8 << 20
	// rowOverhead approximates the memory that a buffered row uses in addition to its members, including a share of
	// its ancestors.
	rowOverhead = 256
)

// rowReader reads the rows of a document.
type rowReader struct {
	tokens *Tokens
	name   string
	prefix string // of the rows' namespace; empty for any
	// wrapped is true if the root element has the same name as the rows inside it.
	wrapped  bool
	foundRow bool
	encoder  *encoder
	observer *observer // nil if the caller does not need the shapes

	// With parents=true, rows are buffered until the document ends or the buffer reaches maxBufferedBytes.
	includeParents bool
	current        *ancestor
	buffered       []bufferedRow
	bufferedBytes  int // total size of buffered, in bytes
	ended          bool
}

// ancestor is an element outside the rows. Its children field holds only the children that contain no rows.
type ancestor struct {
	*element
	parent  *ancestor
	hasRows bool
	written bool // a row has already been written with this ancestor's values
	// holdsRows is the set of names of the children that contain rows. A child with one of these names is not a
	// value of the ancestor, even if that child contains no rows.
	holdsRows map[string]bool
}

type bufferedRow struct {
	members []byte
	parent  *ancestor
}

func (r *rowReader) next(dst []byte) ([]byte, error) {
	for !r.ended && (len(r.buffered) == 0 || r.includeParents && r.bufferedBytes < maxBufferedBytes) {
		if err := r.readToken(); errors.Is(err, io.EOF) {
			r.ended = true
		} else if err != nil {
			return nil, err
		}
	}
	if len(r.buffered) == 0 && r.foundRow {
		return nil, io.EOF
	} else if len(r.buffered) == 0 && r.prefix != "" {
		return nil, errs.E(errs.Invalid, op, "%w: no <%s> element has the namespace prefix %s", format.ErrEmpty, r.name, r.prefix).WithHint("check element= on @source; without a prefix, it matches every namespace")
	} else if len(r.buffered) == 0 {
		return nil, errs.E(errs.Invalid, op, "%w: no <%s> element found", format.ErrEmpty, r.name).WithHint("set element= on @source to the name of the row elements")
	}
	row, start := r.buffered[0], len(dst)
	r.buffered, r.bufferedBytes = r.buffered[1:], r.bufferedBytes-len(row.members)-rowOverhead
	dst = r.appendAncestors(append(dst, row.members...), row.parent)
	return append(enclose(dst, start), '\n'), nil
}

func (r *rowReader) readToken() error {
	r.tokens.Mark()
	token, err := r.tokens.Next()
	switch token := token.(type) {
	case xml.CharData:
		if r.tokens.Depth() == 0 && len(bytes.Trim(token, whiteSpace+"\ufeff")) > 0 {
			return r.tokens.Errorf("text outside the root element")
		}
		if r.current != nil && !r.current.hasRows && len(r.current.text) < maxRow {
			r.current.text = append(r.current.text, token...)
		}
	case xml.StartElement:
		if token.Name.Local == r.name && r.tokens.hasPrefix(token.Name, r.prefix) && (r.tokens.Depth() > 1 || !r.wrapped) {
			return r.readRow(token)
		}
		if r.includeParents {
			r.current = &ancestor{element: startElement(token), parent: r.current, holdsRows: map[string]bool{}}
		}
	case xml.EndElement:
		if r.current != nil {
			r.closeAncestor()
		}
	}
	return err
}

func (r *rowReader) readRow(start xml.StartElement) error {
	e, err := readElement(r.tokens, start)
	if err != nil {
		return err
	}
	e = asRow(e, r.encoder.naming.aloneText)
	if r.observer != nil {
		r.observer.add(e)
	}
	for a := r.current; a != nil && !a.hasRows; a = a.parent {
		a.hasRows = true
		if a.parent != nil {
			a.parent.holdsRows[a.name] = true
		}
	}
	row := bufferedRow{r.encoder.appendMembers(nil, e, ""), r.current}
	r.foundRow, r.buffered, r.bufferedBytes = true, append(r.buffered, row), r.bufferedBytes+len(row.members)+rowOverhead
	return nil
}

// closeAncestor handles the end tag of an element outside the rows. An element that contains no rows becomes a value
// of its parent.
func (r *rowReader) closeAncestor() {
	closed := r.current
	if r.current = closed.parent; r.current == nil || closed.hasRows {
		return
	}
	// An element that repeats next to the rows, such as an order without items, is not a value of its parent. Keep
	// at most two occurrences, which is enough for appendAncestors to see that the element repeats.
	sameName := func(e *element) bool { return e.name == closed.name }
	if first := slices.IndexFunc(r.current.children, sameName); len(r.current.children) >= maxObserved || first >= 0 && slices.ContainsFunc(r.current.children[first+1:], sameName) {
		return
	}
	closed.offset = len(r.current.text)
	r.current.children = append(r.current.children, closed.element)
	if r.current.written {
		cause := fmt.Sprintf("element <%s> appears too long after the first rows of its <%s> to be added to them", closed.name, r.current.name)
		r.current.doubt(r.encoder.lateNotes, closed.name, cause)
	}
}

// appendAncestors appends the attributes and single values of a row's ancestors, outermost first, as columns named
// PARENT_NAME.
func (r *rowReader) appendAncestors(dst []byte, a *ancestor) []byte {
	if a == nil {
		return dst
	}
	dst, a.written = r.appendAncestors(dst, a.parent), true
	prefix := a.prefix()
	columns := &element{}
	for _, g := range r.encoder.members(&element{attributes: a.attributes, children: a.children}, prefix) {
		if value := *g.elements[0]; len(g.elements) == 1 && !a.holdsRows[g.name] {
			value.name = prefix + "_" + g.name
			columns.children = append(columns.children, &value)
		} else if !a.holdsRows[g.name] {
			a.doubt(r.encoder.lateNotes, g.name, fmt.Sprintf("element <%s> repeats within <%s>, so it has no single value for the rows there", g.name, a.name))
		}
	}
	if r.observer != nil {
		r.observer.add(columns)
	}
	return r.encoder.appendMembers(dst, columns, "")
}

// prefix returns the start of the names of the ancestor's columns.
func (a *ancestor) prefix() string {
	prefix := a.name
	for outer := a.parent; outer != nil; outer = outer.parent {
		if outer.name == a.name {
			prefix += "_" + a.name
		}
	}
	return prefix
}

// doubt records that some rows lack the value of one of the ancestor's children.
func (a *ancestor) doubt(notes *format.LateNotes, child, cause string) {
	column := a.prefix() + "_" + child
	notes.AddDoubt(format.Doubt(format.OtherTopic, column, cause, fmt.Sprintf("set element=%s on @source and explode its rows, or do not read %s", a.name, column)))
}
