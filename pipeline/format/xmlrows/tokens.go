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

// Limits on a document, so that bad input causes an error instead of an out-of-memory kill.
const (
	maxRow   = 16 << 20 // bytes
	maxDepth = 100
)

// Tokens reads the tokens of a UTF-8 XML document. It does not expand DTD entities or open external resources.
type Tokens struct {
	d     *xml.Decoder
	in    *limitedReader
	label string
	depth int
	// prefixes maps each namespace to the first prefix declared for it, or to "" for a default namespace.
	prefixes map[string]string
	declared map[xml.Name]bool // each namespace with each of its prefixes
}

// NewTokens returns a token reader for r. label describes the document in error messages.
func NewTokens(r io.Reader, label string) *Tokens {
	in := &limitedReader{r: bufio.NewReaderSize(r, 32<<10), remaining: maxRow}
	d := xml.NewDecoder(in)
	d.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil } // the input is already UTF-8
	return &Tokens{d: d, in: in, label: label, declared: map[xml.Name]bool{}, prefixes: map[string]string{"http://www.w3.org/XML/1998/namespace": "xml"}}
}

// Mark resets the read limit. The caller calls it when it no longer holds any of the data read so far. Reading more
// than 16 MiB between two calls is an error.
func (t *Tokens) Mark() { t.in.remaining = maxRow }

// Depth returns the number of open elements.
func (t *Tokens) Depth() int { return t.depth }

// Next returns the next token, which is valid until the next call. It returns io.EOF at the end of a complete
// document.
func (t *Tokens) Next() (xml.Token, error) {
	token, err := t.d.Token()
	switch token := token.(type) {
	case xml.StartElement:
		t.notePrefixes(token)
		if t.depth++; t.depth > maxDepth {
			return nil, t.Errorf("elements are nested more than %d levels deep", maxDepth)
		}
	case xml.EndElement:
		t.depth--
	}
	if _, alreadyWrapped := errors.AsType[*errs.Error](err); err == nil || err == io.EOF || alreadyWrapped {
		return token, err
	}
	if syntax, ok := errors.AsType[*xml.SyntaxError](err); ok {
		if syntax.Msg == "unexpected EOF" {
			return nil, t.Errorf("unexpected end of file inside an element").WithHint("the file is truncated; copy it again")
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
		if len(t.declared) < maxObserved {
			t.declared[xml.Name{Space: a.Value, Local: a.Name.Local}] = true
		}
		if _, known := t.prefixes[a.Value]; !known && len(t.prefixes) < maxObserved {
			t.prefixes[a.Value] = strings.TrimPrefix(a.Name.Local, "xmlns")
		}
	}
}

// hasPrefix reports whether prefix is empty or stands for the namespace of name. The decoder takes an undeclared prefix
// for the namespace itself.
func (t *Tokens) hasPrefix(name xml.Name, prefix string) bool {
	return prefix == "" || prefix == name.Space || t.declared[xml.Name{Space: name.Space, Local: prefix}]
}

// Errorf returns an error that includes the current position in the document.
func (t *Tokens) Errorf(format string, args ...any) *errs.Error {
	line, column := t.d.InputPos()
	return errs.E(errs.Corrupt, op, "%s, line %d, column %d: %w", t.label, line, column, fmt.Errorf(format, args...)).
		WithHint("fix the file at that position, or create it again")
}

var errTooLong = fmt.Errorf("a row or text node is longer than %d MiB", maxRow>>20)

// limitedReader limits the bytes read between two marks. It implements io.ByteReader, so that the decoder does not
// read ahead.
type limitedReader struct {
	r         *bufio.Reader
	remaining int
}

// ReadByte implements io.ByteReader.
func (b *limitedReader) ReadByte() (byte, error) {
	if b.remaining--; b.remaining < 0 {
		return 0, errTooLong
	}
	return b.r.ReadByte()
}

// Read implements io.Reader.
func (b *limitedReader) Read(p []byte) (int, error) { return b.r.Read(p) }
