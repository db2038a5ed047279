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
	// maxWaiting is how many bytes of rows wait for the values that their ancestors may have further down.
	maxWaiting = 8 << 20
	// rowOverhead is about the memory of a waiting row beside its members, with a share of its ancestors.
	rowOverhead = 256
)

// rows finds the rows of a document.
type rows struct {
	tokens *Tokens
	name   string
	// wrapped is true where the root has the name of the rows in it.
	wrapped  bool
	found    bool
	encoder  *encoder
	observer *observer // nil where nobody asks for the shapes

	// With parents=true, rows wait until the document ends or too many do.
	parents bool
	open    *ancestor
	waiting []waitingRow
	size    int // of waiting
	ended   bool
}

// ancestor is an element outside of the rows. Its children are those without rows in them.
type ancestor struct {
	*element
	parent  *ancestor
	hasRows bool
	written bool // a row has been written with it
	// holdsRows has the names of the children with rows in them. Others of these names are no values of the ancestor.
	holdsRows map[string]bool
}

type waitingRow struct {
	members []byte
	parent  *ancestor
}

func (r *rows) next(dst []byte) ([]byte, error) {
	for !r.ended && (len(r.waiting) == 0 || r.parents && r.size < maxWaiting) {
		if err := r.readToken(); errors.Is(err, io.EOF) {
			r.ended = true
		} else if err != nil {
			return nil, err
		}
	}
	if len(r.waiting) == 0 && r.found {
		return nil, io.EOF
	} else if len(r.waiting) == 0 {
		return nil, errs.E(errs.Invalid, op, "%w: it has no element <%s>", format.ErrEmpty, r.name).WithHint("name the elements that are rows with element= on @source")
	}
	row, start := r.waiting[0], len(dst)
	r.waiting, r.size = r.waiting[1:], r.size-len(row.members)-rowOverhead
	dst = r.appendAncestors(append(dst, row.members...), row.parent)
	return append(enclose(dst, start), '\n'), nil
}

func (r *rows) readToken() error {
	r.tokens.Mark()
	token, err := r.tokens.Next()
	switch token := token.(type) {
	case xml.CharData:
		if r.tokens.Depth() == 0 && len(bytes.Trim(token, whiteSpace+"\ufeff")) > 0 {
			return r.tokens.Errorf("text stands outside of all elements")
		}
		if r.open != nil && !r.open.hasRows && len(r.open.text) < maxRow {
			r.open.text = append(r.open.text, token...)
		}
	case xml.StartElement:
		if token.Name.Local == r.name && (r.tokens.Depth() > 1 || !r.wrapped) {
			return r.readRow(token)
		}
		if r.parents {
			r.open = &ancestor{element: startElement(token), parent: r.open, holdsRows: map[string]bool{}}
		}
	case xml.EndElement:
		if r.open != nil {
			r.closeAncestor()
		}
	}
	return err
}

func (r *rows) readRow(start xml.StartElement) error {
	e, err := readElement(r.tokens, start)
	if err != nil {
		return err
	}
	if e = asRow(e); r.observer != nil {
		r.observer.add(e)
	}
	for a := r.open; a != nil && !a.hasRows; a = a.parent {
		if a.hasRows = true; a.parent != nil {
			a.parent.holdsRows[a.name] = true
		}
	}
	row := waitingRow{r.encoder.appendMembers(nil, e, ""), r.open}
	r.found, r.waiting, r.size = true, append(r.waiting, row), r.size+len(row.members)+rowOverhead
	return nil
}

// closeAncestor ends an element outside of the rows. One without rows becomes a value of the element around it.
func (r *rows) closeAncestor() {
	closed := r.open
	if r.open = closed.parent; r.open == nil || closed.hasRows {
		return
	}
	// What repeats beside the rows is a table of its own, such as the orders without items. Two show that.
	same := func(e *element) bool { return e.name == closed.name }
	if first := slices.IndexFunc(r.open.children, same); len(r.open.children) >= maxObserved || first >= 0 && slices.ContainsFunc(r.open.children[first+1:], same) {
		return
	}
	closed.at = len(r.open.text)
	if r.open.children = append(r.open.children, closed.element); r.open.written {
		r.encoder.later.Add(fmt.Sprintf("the element <%s> comes too long after the first rows of its <%s>, so these lack it", closed.name, r.open.name))
	}
}

// appendAncestors appends the attributes and single values of the elements around a row, outermost first, as columns named
// PARENT_NAME.
func (r *rows) appendAncestors(dst []byte, a *ancestor) []byte {
	if a == nil {
		return dst
	}
	dst, a.written = r.appendAncestors(dst, a.parent), true
	prefix := a.name
	for outer := a.parent; outer != nil; outer = outer.parent {
		if outer.name == a.name {
			prefix += "_" + a.name
		}
	}
	columns := &element{}
	for _, g := range r.encoder.members(&element{attributes: a.attributes, children: a.children}, prefix) {
		if value := *g.all[0]; len(g.all) == 1 && !a.holdsRows[g.name] {
			value.name = prefix + "_" + g.name
			columns.children = append(columns.children, &value)
		} else if !a.holdsRows[g.name] {
			r.encoder.later.Add(fmt.Sprintf("the element <%s> repeats within <%s>, so the rows there have no %s_%[1]s; to get all its values, use element=%[2]s and explode", g.name, a.name, prefix))
		}
	}
	if r.observer != nil {
		r.observer.add(columns)
	}
	return r.encoder.appendMembers(dst, columns, "")
}
