package plan

import (
	"reflect"
	"strings"
)

// TableOptions say where the table of a source's file is and how it is shaped. They need plan version 4. Rows and columns
// count from 1; in a text file, rows are lines.
type TableOptions struct {
	// HeaderRows has the first and the last row of the header; zeros where it is detected.
	HeaderRows [2]int `json:"header_rows,omitzero"`
	Range      Range  `json:"range,omitzero"`
	// SkipFooter is how many rows that are not blank are left out at the end. It is nil where totals and footnotes are detected.
	SkipFooter *int `json:"skip_footer,omitempty"`
	// Types has the types that the source names, by column. They replace the inferred ones.
	Types map[string]string `json:"types,omitempty"`

	// Merged is MergedFill or MergedBlank; empty: only labels that are merged downwards fill their cells.
	Merged string `json:"merged,omitempty"`
	// WidthUnit is WidthBytes or WidthCharacters; empty: it is detected.
	WidthUnit string `json:"width_unit,omitempty"`
	// Parents adds the attributes and values of the elements around an XML row to it.
	Parents bool       `json:"parents,omitempty"`
	XML     *XMLShapes `json:"xml,omitempty"`

	// SimpleHeader has inference look for a header of one row by its fields alone, for pipelines that rely on the
	// column names that this gives. A run goes by the names in the plan.
	SimpleHeader bool `json:"simple_header,omitempty"`
	// NeedsVersion4 is true where the sampled files have something that older engines misread, such as a row of totals.
	NeedsVersion4 bool `json:"needs_version_4,omitempty"`
}

// Values of TableOptions.Merged and TableOptions.WidthUnit.
const (
	MergedFill      = "fill"
	MergedBlank     = "blank"
	WidthBytes      = "bytes"
	WidthCharacters = "characters"
)

// Range is a rectangle of cells. A side that is 0 is open.
type Range struct {
	Top    int `json:"top,omitempty"`
	Left   int `json:"left,omitempty"`
	Bottom int `json:"bottom,omitempty"`
	Right  int `json:"right,omitempty"`
}

// XMLShapes gives each element below a row one shape in all rows. A path is the names from the row down, with slashes
// between them.
type XMLShapes struct {
	// Learn adds what the beginning of each document shows.
	Learn bool `json:"learn,omitempty"`
	// Lists are the paths of elements that are a list even where there is one. A name alone stands for all paths that end with it.
	Lists []string `json:"lists,omitempty"`
	// Objects are the paths of elements that are an object even where they have only text.
	Objects []string `json:"objects,omitempty"`
	// SingleValues and PlainValues are exceptions from Lists and from Objects, for a pipeline that reads these paths as values.
	SingleValues []string `json:"single_values,omitempty"`
	PlainValues  []string `json:"plain_values,omitempty"`
	// Mixed are the paths of elements whose children stand within their text, as in a paragraph.
	Mixed []string `json:"mixed,omitempty"`
	// Names has the column names of elements and attributes that share their name with one of another namespace, by their
	// path, a space and their namespace.
	Names map[string]string `json:"names,omitempty"`
}

func (o *TableOptions) isZero() bool { return reflect.ValueOf(o).Elem().IsZero() }

// HeaderHeight is the number of rows of a header that the source has placed, and 0 where the header is detected or absent.
func (r *Reading) HeaderHeight() int {
	switch {
	case r.NoHeader:
		return 0
	case r.HeaderRows[0] > 0:
		return r.HeaderRows[1] - r.HeaderRows[0] + 1
	case r.Range.Top > 0:
		return 1
	}
	return 0
}

// HasRow reports whether a row belongs to the header or the records that the source has placed.
func (o *TableOptions) HasRow(number int) bool {
	if number <= o.HeaderRows[1] {
		return number >= o.HeaderRows[0]
	}
	return number >= o.Range.Top && (o.Range.Bottom == 0 || number <= o.Range.Bottom)
}

// Crops reports whether the source leaves out rows by their place.
func (o *TableOptions) Crops() bool {
	return o.HeaderRows[0] > 0 || o.Range.Top > 0 || o.Range.Bottom > 0 || o.SkipFooter != nil && *o.SkipFooter > 0
}

// SeveralMembers reports whether Member is a pattern for the files of an archive.
func (r *Reading) SeveralMembers() bool { return strings.ContainsAny(r.Member, "*?") }
