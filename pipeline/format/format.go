// Package format defines what the readers of all formats share: the columns that a source needs, the handling of
// missing values, and how text is split into records.
//
// A value is missing if its JSON key is absent or null, if its CSV cell is empty and unquoted, or if it equals one
// of the source's null markers. The column determines what a missing value becomes: a default, a null, an empty
// string, or a rule violation. It never silently becomes zero.
package format

import (
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk/connector"
)

// Column is a field that a source reads from each record.
type Column struct {
	Name string
	// Optional is true if the column may be absent from the file.
	Optional bool
	// MissingRule is the rule that a record violates if this value is missing, or "" if the value may be missing.
	MissingRule string
	// Text is true for a text column. In such a column, a quoted empty string ("") is read as an empty string, not
	// as a missing value.
	Text bool
	// Null is true if the column is nullable.
	Null bool
	// PartitionValue is the partition value from the file's directory name, which applies to every record. It is nil if there
	// is none.
	PartitionValue *string
	// NullPartition is true if the file's directory name marks the partition value as missing.
	NullPartition bool
	// IgnoredPartition is true if a directory name has a value for this column, but the source does not read partition values.
	IgnoredPartition bool
	// Declared is true if the source has no contract but declares this column's type, so the type is not inferred.
	// In a column that is declared as a number, 007 is read as 7 instead of being rejected as a possible code.
	Declared bool
	// Unused is true if no step reads the column. Its values are then not validated either.
	Unused bool
	// Members lists the paths of the members that steps read from a nested column, or is nil if they need entire
	// values. A reader may omit other members. Any index stands for all elements of a list. A path that ends in ""
	// asks only whether the member before that key is null.
	Members [][]string
	// Field is the column's definition in the plan. It is unset if the caller needs only the raw text of the values.
	Field plan.Field
}

// Source holds the options of a source block for reading its files. Options that are not set in ReadOptions are detected
// from the start of the file.
type Source struct {
	Columns     []Column
	ReadOptions plan.ReadOptions
	// Path is the file's path as the pipeline would name it. ForFile sets it.
	Path string
	// Sampled is set for a source without a contract. It holds the column names that were found when the files were
	// sampled, normalised with plan.NormalizeName, so that readers can report any other column as ignored. It is nil
	// for a source with a contract, because a contract omits columns on purpose.
	Sampled map[string]bool
	// Guesses holds what the compiler assumed about the files.
	Guesses plan.Guesses
	// OnNewColumn is called by Bind for each name for which IsNewColumn is true. It may be nil.
	OnNewColumn func(name string)
	// IsManagedTable is true if the files are those of a managed table. The older ones may lack columns.
	IsManagedTable bool
	// AcceptsDeferred is true if the consumer accepts deferred columns, which refer to the file's values instead of
	// copying them (see vector.Deferred).
	AcceptsDeferred bool
	// Late says which columns a reader may leave unread until a step needs their values (see vector.Vector.Fetch).
	Late Late
	// LargeParts lets a reader size its parts for the used columns alone.
	LargeParts bool
	// Footer lets several readers of one columnar file share its parsed metadata. It may be nil.
	Footer *Footer
	// Table is set if the file belongs to a table. Columns then refers to the table's columns, which the reader finds in
	// the file or in Constants. Only Parquet supports this.
	Table     *connector.TableSchema
	Constants map[int]*string
}

// Late selects the columns that may be read late. It is then too late to reject a row, so an invalid value fails the
// run.
type Late int

// The sets of columns.
const (
	LateNone  Late = iota
	LateFixed      // fixed-width columns, which have no invalid values
	LateAll        // also text, which may be invalid UTF-8
)

// Footer holds the parsed metadata of one file. It is safe for concurrent use.
type Footer struct {
	mu     sync.Mutex
	parsed any
}

// ParseFooter returns the metadata in f, and calls parse if f is nil or still empty. The result must not be modified.
func ParseFooter[T any](f *Footer, parse func() (T, error)) (T, error) {
	if f == nil {
		return parse()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if parsed, ok := f.parsed.(T); ok {
		return parsed, nil
	}
	parsed, err := parse()
	if err == nil {
		f.parsed = parsed
	}
	return parsed, err
}

// SourceOf returns the Source for source block b of plan p.
func SourceOf(p *plan.Plan, b *plan.Block) *Source {
	fields := p.Schemas[b.Out].Fields
	s := &Source{ReadOptions: b.FileOptions(), Columns: slices.Grow([]Column(nil), len(fields)), Guesses: b.Assumptions()}
	s.IsManagedTable = b.ManagedTable() != ""
	assumedNotNull := map[string]bool{}
	for _, name := range s.Guesses.NotNull {
		assumedNotNull[name] = true
	}
	for _, f := range fields {
		c := Column{Name: f.Name, Text: f.Type == "string", Null: f.Nullable, Optional: f.Nullable && !s.ReadOptions.RequiresColumns || f.Optional, Field: f}
		c.Declared = s.ReadOptions.Types[f.Name] != ""
		switch {
		case b.Contract == "":
		case slices.ContainsFunc(f.Rules, func(r plan.Rule) bool { return r.Name == "required" }):
			c.MissingRule, c.Optional = "required", false
		case f.Default == nil && !f.Nullable && (!c.Text || assumedNotNull[f.Name]):
			c.MissingRule = "missing"
		}
		s.Columns = append(s.Columns, c)
	}
	if b.Contract == b.Name { // a declared contract's name has a dot and a block's name does not, so equal names mean that the source has no declared contract
		s.Sampled = map[string]bool{}
		for _, f := range p.Schemas[b.Contract].Fields {
			s.Sampled[plan.NormalizeName(f.Name)] = true
		}
	}
	return s
}

// Nulls returns the null markers for text columns and for all other columns.
func (s *Source) Nulls() (textMarkers, nonTextMarkers [][]byte) {
	for _, n := range s.ReadOptions.Null {
		textMarkers = append(textMarkers, []byte(n))
	}
	nonTextMarkers = slices.Clone(textMarkers)
	for _, n := range s.ReadOptions.InferredNullMarkers {
		nonTextMarkers = append(nonTextMarkers, []byte(n))
	}
	return textMarkers, nonTextMarkers
}

// RequiredMask returns a bit mask of the columns whose value is required.
func (s *Source) RequiredMask() []uint64 {
	required := make([]uint64, (len(s.Columns)+63)/64)
	for i, c := range s.Columns {
		if c.MissingRule != "" {
			required[i/64] |= 1 << (i % 64)
		}
	}
	return required
}

// Names returns the column names, in order.
func (s *Source) Names() []string {
	names := make([]string, len(s.Columns))
	for i, c := range s.Columns {
		names[i] = c.Name
	}
	return names
}

// Head holds the first bytes of a text file, or all of them if the file is short.
type Head struct {
	Data     []byte
	Complete bool
}

// Text describes how to read a text file, based on its Head.
type Text struct {
	// Start is the offset of the first record in Head.Data.
	Start int
	// Notes describes anything unusual that was found in the file.
	Notes     []string
	LateNotes LateNotes
	// Next returns the exclusive end offset of the first record that ends at or after minEnd, or -1 if it needs more
	// data. data must start at a record boundary. atEOF is true if data extends to the end of the file.
	Next func(data []byte, minEnd int, atEOF bool) int
	// Lines is true if every newline ends a record, so reading can start at any offset.
	Lines bool
	// Padding holds the bytes of which the lines at the end of the text consist if they are not records. It may be "".
	Padding string
	// FindTotals inspects the last records of data, which must end at a record boundary. It returns the doubt about a row
	// of totals, or the zero Note. decided is false if data has no record that shows either. FindTotals may be nil.
	FindTotals func(data []byte) (doubt Note, decided bool)
}

// Framed is the result of a format's Open function: the properties that it detected in a file.
type Framed interface{ Text() *Text }

// Format is a text format. F is the type from which its scanners are created.
type Format[F Framed] struct {
	// Reshape inspects the start of a file and returns a function that converts the input to the form that Open
	// accepts, or nil if no conversion is needed. The field itself may be nil.
	Reshape func(head []byte) func(io.Reader) io.Reader
	// Open inspects the start of a file. It returns ErrShort if it needs more data.
	Open func(src *Source, head Head) (F, error)
}

// MaxRecord is the largest size of a record in a text, in bytes.
const MaxRecord = 16 << 20

// ErrEmpty is returned for a file that has no content, not even a header.
var ErrEmpty = errors.New("the file is empty")

// ErrShort is returned if the head is too short to determine how to read the file.
var ErrShort = errors.New("the start of the file does not contain the complete header")

// MaxColumns limits the columns of a file whose schema is inferred. Each column has buffers in every step.
const MaxColumns = 20_000

// CheckWidth returns an error if a file has more than MaxColumns columns.
func CheckWidth(columns int) error {
	if columns <= MaxColumns {
		return nil
	}
	return errs.E(errs.Exhausted, "read the columns", "the file has more than %d columns, which is the limit", MaxColumns).
		WithHint("write the file with one row for each value, or name the columns that you need in a @contract")
}
