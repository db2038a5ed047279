package format

import (
	"bufio"
	"io"

	"github.com/runink/runink/internal/plan"
)

// Def describes a format to the compiler, to schema inference and to the engine. Each format's package exports a
// variable named Def, which is registered in package formats.
//
// Either Columns or Lines defines how files are read and written. CSV and JSON lines set neither, because their
// readers are built for each contract.
type Def struct {
	// Name identifies the format in format= and in plans.
	Name string
	// Doc is the description of the format in docs/reference/language.md.
	Doc string
	// Suffixes are the file name extensions that select the format, the most common one first.
	Suffixes []string
	// ReadSuffixes are additional extensions that select the format only for sources.
	ReadSuffixes []string
	// Magic is the prefix that every file starts with, or "" if the format has none.
	Magic string
	// CannotStore reports whether a field can have values that the format cannot store. It does not need to report
	// values that JSON cannot represent, because Rejects checks for those in every format that sets Lines. It may be
	// nil.
	CannotStore func(plan.Field) bool
	// LacksInfinity reports whether the times in a field cannot be infinite. It is nil if all can.
	LacksInfinity func(plan.Field) bool

	// IsValidName reports whether a column name is valid in this format. It is nil if all names are valid.
	IsValidName func(string) bool

	Columns Columnar
	Lines   *Lines

	// Base is set if this format is a variant of a text format, as TSV is of CSV. It is the name of that text
	// format, whose reader detects the variant and reads it too. If Delimiter is set, a sink writes the base format
	// with that separator.
	Base      string
	Delimiter string
	// Converted is true if files are converted to the Base format while they are read. The converter is registered
	// in package extras, and a plan selects it with plan.ReadOptions.SourceFormat. A converted format can be written only if it
	// has Suffixes.
	Converted bool
}

// Rejects reports whether a sink of this format may reject a row because of its value in field f.
func (d *Def) Rejects(f plan.Field) bool {
	return d.CannotStore != nil && d.CannotStore(f) || d.Lines != nil && MayBeNonFinite(f)
}

// RarelyRejects reports whether a sink may reject a row because of field f, but so rarely that a pipeline does not
// have to declare error handling for it. There are two cases. A columnar format rejects a duration that does not fit
// the stored unit, which never happens to a duration that was read in that unit. A text format rejects NaN and
// infinity.
func (d *Def) RarelyRejects(f plan.Field) bool {
	if d.Columns != nil {
		return f.Stored != ""
	}
	return MayBeNonFinite(f)
}

// MayBeNonFinite reports whether f is a float field, and so may hold NaN or infinity. JSON cannot represent those
// values.
func MayBeNonFinite(f plan.Field) bool { return f.Type == "float64" || f.Type == "float32" }

// Lines is a format whose records are converted to and from JSON lines: one object per line.
type Lines struct {
	// Read returns an iterator function that yields the next record of a file as a JSON object, and io.EOF after the
	// last record. The next call may overwrite the object. To report a bad record, the iterator returns bytes that
	// are not a JSON object, and the row is then rejected. Any error other than io.EOF fails the run.
	Read func(in *bufio.Reader) func() ([]byte, error)
	// Write returns a writer for a file. The writer receives complete lines, each with one object.
	Write func(out io.Writer) io.WriteCloser
	// WriteTyped replaces Write in a format that needs the column types and the sink's options.
	WriteTyped func(out io.Writer, fields []plan.Field, opts plan.ReadOptions) io.WriteCloser
}
