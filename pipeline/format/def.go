package format

import (
	"bufio"
	"io"

	"github.com/runink/runink/internal/plan"
)

// Def describes a format to the compiler, to what finds out the columns of a file, and to the engine.
// It is the variable Def of a package of the format's name, and is registered in package formats.
//
// Columns or Lines says how files are read and written. CSV and JSON lines have neither: their
// readers are made for each contract.
type Def struct {
	// Name stands in format= and in plans.
	Name string
	// Doc says in docs/reference/language.md what a file holds.
	Doc string
	// Suffixes are the ends of file names that tell the format, the usual one first.
	Suffixes []string
	// ReadSuffixes are further ones that tell it of a source only.
	ReadSuffixes []string
	// Magic is how each file begins, "" where files begin differently.
	Magic string
	// Lacks reports whether a file cannot hold every value of a column, beside what JSON lacks where
	// records pass as Lines. It may be nil.
	Lacks func(plan.Field) bool

	// Names reports whether a column of a file can have a name. It may be nil, where every name is one.
	Names func(string) bool

	Columns Columnar
	Lines   *Lines

	// Base names the text format whose readers take this one, too, because they find out the
	// difference. With a Delimiter, a sink writes that format with this separator.
	Base      string
	Delimiter string
	// Converted is true for a format whose files become a text of Base while they are read. What
	// converts them is registered in package extras, and a plan names it in plan.Reading.Form. Only those with Suffixes are written.
	Converted bool
}

// Rejects reports whether a sink of this format can reject a row for its value in a column.
func (d *Def) Rejects(f plan.Field) bool {
	return d.Lacks != nil && d.Lacks(f) || d.Lines != nil && NotInJSON(f)
}

// SeldomRejects reports whether a sink can reject a row although a pipeline need not say what becomes of it. A duration may not
// fit its unit, though one that was read in that unit does. A text has the numbers of JSON.
func (d *Def) SeldomRejects(f plan.Field) bool {
	if d.Columns != nil {
		return f.Stored != ""
	}
	return NotInJSON(f)
}

// NotInJSON is true for floats: JSON has no NaN and no infinity.
func NotInJSON(f plan.Field) bool { return f.Type == "float64" || f.Type == "float32" }

// Lines is a format whose records pass as JSON: each is an object on a line of its own.
type Lines struct {
	// Read makes what returns the next record of a file as an object, and io.EOF after the last one.
	// The object may be reused by the next call. What is no object becomes a rejected row: that is how
	// a bad record is returned. Any other error ends the run.
	Read func(in *bufio.Reader) func() ([]byte, error)
	// Write makes what writes a file. It is given whole lines, each with one object.
	Write func(out io.Writer) io.WriteCloser
	// WriteTyped takes the place of Write in a format that needs the types of the columns, and the options of the sink.
	WriteTyped func(out io.Writer, fields []plan.Field, how plan.Reading) io.WriteCloser
}
