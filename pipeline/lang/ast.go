package lang

import "github.com/runink/runink/internal/plan"

// File is a parsed .dsl file.
type File struct {
	Name  string // the name passed to Parse; used in positions
	Lines []*Line

	Feature   Section
	Scenarios []*Scenario // never empty, even if the file has no Scenario line
}

// LineKind classifies a logical line.
type LineKind uint8

// Line kinds.
const (
	LineBlank LineKind = iota
	LineComment
	LineAnnotations
	LineHeader // Feature: Scenario: Examples:
	LineProse
	LineRow
	LineDocString // all lines from one """ to the next
)

// Line is one logical line. An annotation that spans several physical lines belongs to a single Line.
type Line struct {
	Kind LineKind
	Pos  plan.Pos // position of the first non-space character

	Annotations []*Annotation // set for LineAnnotations
	Comment     string        // includes the #; either a whole line or a trailing comment after annotations
	Keyword     string        // such as "Feature" for LineHeader or "Given" for LineProse
	Text        string        // the text after the keyword of a header or prose line, or the lines of a doc string
	TextPos     plan.Pos
	Cells       []Cell // set for LineRow
}

// Annotation is @name(args).
type Annotation struct {
	Name string
	Pos  plan.Pos // position of the @
	Args []Arg

	// Tail holds the comments between the last argument and the closing parenthesis.
	Tail []string
	// broken is true if a syntax error stopped the scanner before the end of the annotation. That error has already
	// been reported.
	broken bool
}

// Width returns the length of "@name".
func (a *Annotation) Width() int { return len(a.Name) + 1 }

// Broken reports whether a syntax error ended the annotation early. Callers should not report missing arguments in
// that case, because that report would duplicate the syntax error.
func (a *Annotation) Broken() bool { return a.broken }

// Arg returns the argument with the given key, or nil if there is none.
func (a *Annotation) Arg(key string) *Arg { return a.arg(key, false) }

func (a *Annotation) arg(key string, column bool) *Arg {
	for i := range a.Args {
		if a.Args[i].Key == key && a.Args[i].Column == column {
			return &a.Args[i]
		}
	}
	return nil
}

// Positional returns the n-th positional argument, or nil if there is none.
func (a *Annotation) Positional(n int) *Arg {
	for i := range a.Args {
		if a.Args[i].Key != "" {
			continue
		}
		if n == 0 {
			return &a.Args[i]
		}
		n--
	}
	return nil
}

// Arg is a positional value (Key is empty) or a key=value pair.
type Arg struct {
	Key    string
	Column bool     // the key is in backquotes, so it names a column even if the language has a key with that name
	KeyPos plan.Pos // position of the key, or of the value if the argument is positional
	Value  Value

	Before []string // comment lines above the argument
	After  string   // trailing comment on the argument's line
}

// ValueKind describes how a value is written. Bare and quoted strings have the same meaning.
type ValueKind uint8

// Value kinds.
const (
	ValueBare ValueKind = iota
	ValueString
	ValueList
)

// Value is a string or a list of strings.
type Value struct {
	Kind ValueKind
	Text string // with escapes decoded; empty for a list
	List []Value
	Pos  plan.Pos // position of the first character, which is the opening quote for a quoted string
	raw  string   // the source text, including quotes
}

// At returns the source position of byte i of the decoded text, so that an error inside an expression points at the
// right column.
func (v Value) At(i int) plan.Pos {
	p := v.Pos
	if v.Kind != ValueString {
		p.Col += i
		return p
	}
	src := 1 // skip the opening quote
	for dec := 0; dec < i && src < len(v.raw)-1; dec++ {
		if v.raw[src] == '\\' {
			src++
		}
		src++
	}
	p.Col += src
	return p
}

// Width returns the value's length in the source, in bytes. Only the first line of a multi-line value counts.
func (v Value) Width() int { return max(len(v.raw), 1) }

// Strings returns the text of each list element, or a one-element slice if v is not a list.
func (v Value) Strings() []string {
	if v.Kind != ValueList {
		return []string{v.Text}
	}
	out := make([]string, len(v.List))
	for i, e := range v.List {
		out[i] = e.Text
	}
	return out
}

// Elems returns the list's elements, or a slice containing only v if v is not a list.
func (v Value) Elems() []Value {
	if v.Kind != ValueList {
		return []Value{v}
	}
	return v.List
}

// Cell is one cell of a table row.
type Cell struct {
	Text string // trimmed, with \| decoded
	Raw  string // trimmed, as written
	Pos  plan.Pos
}

// Section is a Feature: or Scenario: line together with the default annotations above it.
type Section struct {
	Header   *Line // nil if the file has no such line
	Defaults []*Annotation
}

// Scenario is a pipeline.
type Scenario struct {
	Section
	Blocks   []*Block
	Examples []*Examples
}

// Title returns the text of the header line, or "" if there is no header.
func (s *Section) Title() string {
	if s.Header == nil {
		return ""
	}
	return s.Header.Text
}

// Block is a head annotation and its modifiers.
type Block struct {
	Head  *Annotation
	Mods  []*Annotation
	Doc   *Line  // its doc string, or nil
	Prose string // such as "Given the flights"; empty if the block has no prose line
}

// Mod returns the block's modifiers with the given name.
func (b *Block) Mod(name string) []*Annotation {
	var out []*Annotation
	for _, m := range b.Mods {
		if m.Name == name {
			out = append(out, m)
		}
	}
	return out
}

// Examples is one table of examples for a block.
type Examples struct {
	Header *Line
	Rows   []*Line // the first row holds the column names
}

// Spanned is a part of the source that a diagnostic can underline.
type Spanned interface {
	Start() plan.Pos
	Width() int
}

// Start returns the position of the @.
func (a *Annotation) Start() plan.Pos { return a.Pos }

// Start returns the position of the first character.
func (v Value) Start() plan.Pos { return v.Pos }
