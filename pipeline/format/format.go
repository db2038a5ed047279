// Package format holds what the readers of all formats share: which columns a source
// wants, what becomes of a missing value, and how a text is cut into records.
//
// A value is missing when a JSON key is absent or null, when a CSV cell is empty and not
// quoted, and when it equals a null marker of the source. A column says what a missing
// value means: a default, a null, an empty text, or a broken rule. Zero is never invented.
package format

import (
	"errors"
	"io"
	"slices"

	"github.com/runink/runink/internal/plan"
)

// Column is a field that a source wants of each record.
type Column struct {
	Name string
	// Optional is true where the whole column may be absent.
	Optional bool
	// Missing is the rule that a record without this value breaks, "" where the value may
	// be missing.
	Missing string
	// Text is true for a text column: there "" in quotes is a value.
	Text bool
	// Null is true for a column that can be null.
	Null bool
	// Given is the value of every record, as the name of the file's folder has it; nil without one.
	Given *string
	// NullInFolder is true where the name of the file's folder says that the value is missing.
	NullInFolder bool
	// Beside is true where the name of a folder has a value that the source does not ask for.
	Beside bool
	// Declared is true where the type is not a guess, although the source has no contract: 007 is then the number 7.
	Declared bool
	// Unused is true where nobody reads the values, so they are not judged either.
	Unused bool
	// Field is what the plan says of the column. It is not set where only the text of the values
	// is asked for.
	Field plan.Field
}

// Source is what a source block says about its file. What Reading leaves open is found
// out from the beginning of the file.
type Source struct {
	Columns []Column
	Reading plan.Reading
	// Sampled has the names of all columns of a source without a contract, as plan.NameWords has them. It is nil for a
	// source with a contract, which leaves columns out on purpose.
	Sampled map[string]bool
	// Defers says that the reader takes deferred columns.
	Defers bool
}

// SourceOf returns what the plan says of a source block.
func SourceOf(p *plan.Plan, b *plan.Block) *Source {
	s := &Source{Reading: b.How()}
	for _, f := range p.Schemas[b.Out].Fields {
		c := Column{Name: f.Name, Text: f.Type == "string", Null: f.Nullable, Optional: f.Nullable || f.Optional, Field: f}
		c.Declared = s.Reading.Types[f.Name] != ""
		switch {
		case b.Contract == "":
		case slices.ContainsFunc(f.Rules, func(r plan.Rule) bool { return r.Name == "required" }):
			c.Missing, c.Optional = "required", false
		case f.Default == nil && !f.Nullable && !c.Text:
			c.Missing = "missing"
		}
		s.Columns = append(s.Columns, c)
	}
	if b.Contract == b.Name { // the name of a contract has a dot, and that of a block has none
		s.Sampled = map[string]bool{}
		for _, f := range p.Schemas[b.Contract].Fields {
			s.Sampled[plan.NameWords(f.Name)] = true
		}
	}
	return s
}

// Nulls returns the texts that stand for a missing value: in texts, and in other columns.
func (s *Source) Nulls() (texts, others [][]byte) {
	for _, n := range s.Reading.Null {
		texts = append(texts, []byte(n))
	}
	others = slices.Clone(texts)
	for _, n := range s.Reading.NullWords {
		others = append(others, []byte(n))
	}
	return texts, others
}

// Must returns a bit for each column whose value may not be missing.
func (s *Source) Must() []uint64 {
	must := make([]uint64, (len(s.Columns)+63)/64)
	for i, c := range s.Columns {
		if c.Missing != "" {
			must[i/64] |= 1 << (i % 64)
		}
	}
	return must
}

// Names returns the names of the columns, in order.
func (s *Source) Names() []string {
	names := make([]string, len(s.Columns))
	for i, c := range s.Columns {
		names[i] = c.Name
	}
	return names
}

// Head is the beginning of a text, or all of it.
type Head struct {
	Data  []byte
	Whole bool
}

// Text says how a text is read whose beginning was seen.
type Text struct {
	// Start is where the first record starts in the data of the head.
	Start int
	// Notes say in words what was found that differs from the plain case.
	Notes []string
	Later Later
	// Next returns the end (exclusive) of the first record that ends at or after least,
	// where data[0] starts a record, or -1 if more data is needed to tell. last is true when
	// there is no more.
	Next func(data []byte, least int, last bool) int
	// Lines: each line end is the end of a record. So the text can be read from any place on.
	Lines bool
}

// Framed is what the Open of a format returns: what it found out about a file.
type Framed interface{ Text() *Text }

// Format is a format of text. F is what its scanners are made from.
type Format[F Framed] struct {
	// Reshape looks at the beginning of a text and returns what turns it into one that Open
	// takes, nil where it is one. It may be nil.
	Reshape func(head []byte) func(io.Reader) io.Reader
	// Open looks at the beginning of a text. It returns ErrShort where it needs more of it.
	Open func(src *Source, head Head) (F, error)
}

// ErrEmpty is the error of a file that holds nothing, not even the names of columns.
var ErrEmpty = errors.New("the file is empty")

// ErrShort is the error of a head that is too short to tell how the text is read.
var ErrShort = errors.New("the beginning of the file does not hold the header")
