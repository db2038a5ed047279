package xmlrows

import (
	"bufio"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/runink/runink/internal/errs"
)

// Bounds of a document, so that a bad one is an error and not an out-of-memory kill.
const (
	maxRow   = 16 << 20 // bytes
	maxDepth = 100
)

// Tokens reads an XML document in UTF-8. It expands no entities of a DTD and opens nothing else.
type Tokens struct {
	d     *xml.Decoder
	in    *bounded
	what  string
	depth int
	// prefixes has the first prefix that was declared for each namespace, "" for a default one.
	prefixes map[string]string
}

// NewTokens reads a document, which errors call what.
func NewTokens(r io.Reader, what string) *Tokens {
	in := &bounded{r: bufio.NewReaderSize(r, 32<<10), left: maxRow}
	d := xml.NewDecoder(in)
	d.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil } // it was decoded before
	return &Tokens{d: d, in: in, what: what, prefixes: map[string]string{"http://www.w3.org/XML/1998/namespace": "xml"}}
}

// Mark says that the caller holds nothing of what was read. At most 16 MiB may stand between two marks.
func (t *Tokens) Mark() { t.in.left = maxRow }

// Depth is how many elements are open.
func (t *Tokens) Depth() int { return t.depth }

// Next returns the next token, valid until the next call, and io.EOF at the end of a whole document.
func (t *Tokens) Next() (xml.Token, error) {
	token, err := t.d.Token()
	switch token := token.(type) {
	case xml.StartElement:
		t.notePrefixes(token)
		if t.depth++; t.depth > maxDepth {
			return nil, t.Errorf("elements are nested more than %d deep", maxDepth)
		}
	case xml.EndElement:
		t.depth--
	}
	if _, said := errors.AsType[*errs.Error](err); err == nil || err == io.EOF || said {
		return token, err
	}
	if syntax, ok := errors.AsType[*xml.SyntaxError](err); ok {
		if syntax.Msg == "unexpected EOF" {
			return nil, t.Errorf("it ends in the middle of an element").WithHint("copy the file again: it was cut off")
		}
		return nil, t.Errorf("%.200s", syntax.Msg)
	}
	return nil, t.Errorf("%w", err)
}

func (t *Tokens) notePrefixes(start xml.StartElement) {
	for _, a := range start.Attr {
		if a.Name.Space != "xmlns" && a.Name.Local != "xmlns" {
			continue
		}
		if _, known := t.prefixes[a.Value]; !known && len(t.prefixes) < maxObserved {
			t.prefixes[a.Value] = strings.TrimPrefix(a.Name.Local, "xmlns")
		}
	}
}

// Errorf returns an error at the place up to which the document was read.
func (t *Tokens) Errorf(format string, args ...any) *errs.Error {
	line, column := t.d.InputPos()
	return errs.E(errs.Corrupt, op, "%s, line %d, column %d: %w", t.what, line, column, fmt.Errorf(format, args...)).
		WithHint("mend the file there, or make it again")
}

var errLong = fmt.Errorf("a row or a text is longer than %d MiB", maxRow>>20)

// bounded is an io.ByteReader, so that the decoder reads no further than it needs.
type bounded struct {
	r    *bufio.Reader
	left int
}

// ReadByte implements io.ByteReader.
func (b *bounded) ReadByte() (byte, error) {
	if b.left--; b.left < 0 {
		return 0, errLong
	}
	return b.r.ReadByte()
}

// Read implements io.Reader.
func (b *bounded) Read(p []byte) (int, error) { return b.r.Read(p) }
