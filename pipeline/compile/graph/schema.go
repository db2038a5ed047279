package graph

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"go/types"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
)

// Schema is a plan schema together with its Go type. The type is nil if the schema does not come from Go, as for the
// output of a built-in step.
type Schema struct {
	plan.Schema
	GoStruct *types.Named
	// QualityRules holds the quality rules from a contract file.
	QualityRules []*lang.Annotation
	// NotPII lists the fields that are tagged pii:"none".
	NotPII []string
	// OptionalItems lists the list fields whose contract file does not mark the elements as required.
	OptionalItems []string
}

// Field returns the field with the given name, or nil if there is none.
func (s *Schema) Field(name string) *plan.Field {
	for i := range s.Fields {
		if s.Fields[i].Name == name {
			return &s.Fields[i]
		}
	}
	return nil
}

// Names returns the names of the fields, in order.
func (s *Schema) Names() []string {
	out := make([]string, len(s.Fields))
	for i, f := range s.Fields {
		out[i] = f.Name
	}
	return out
}

// AddFieldsNote adds a note to d that lists the schema's fields.
func (s *Schema) AddFieldsNote(d *lang.Diagnostic) {
	names := lang.LazyString(func() string { return lang.JoinNames(s.Names()) })
	if s.Pos.File == "" {
		d.Note("%s has: %s", s.Name, names)
		return
	}
	d.Note("%s (%s) has: %s", s.Name, plan.Pos{File: s.Pos.File, Line: s.Pos.Line}, names)
}

// WithDigest sets the schema's digest and returns s. The digest is a hash of the fields and their rules, in order,
// excluding Go names and documentation.
func (s *Schema) WithDigest() *Schema {
	fields := make([]plan.Field, len(s.Fields))
	for i, f := range s.Fields {
		f.GoName, f.Doc = "", ""
		fields[i] = f
	}
	b, err := json.Marshal(fields)
	if err != nil { // cannot happen: the fields are plain data
		panic(err)
	}
	sum := sha256.Sum256(b)
	s.Digest = "sha256:" + hex.EncodeToString(sum[:])
	return s
}

// Widening describes how the columns of one source are widened.
type Widening struct {
	Nullable bool
	// NullElements lists the floats and arrays that get plan.Field.NullElements.
	NullElements []string
	// Text lists the columns that reach only sinks that convert text to their own column types (Block.ParsesText).
	// These columns are passed through in the source's own text form.
	Text []string
	// Numbers lists the columns that were inferred to be integers, have no declared precision, and reach only
	// plain-text sinks. They are passed through as JSON, which prints the same but accepts any number.
	Numbers []string
	// Decimals lists the numbers of a changing table that have no declared precision, and should get more digits.
	Decimals []string
	// Counted lists the text columns that become nullable. It is used only for followed sources other than CDC; see
	// proposeCounted.
	Counted []string
}

// Widenings maps the position of each source in a file to its widening.
type Widenings map[plan.Pos]Widening
