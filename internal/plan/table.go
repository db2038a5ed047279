package plan

import (
	"reflect"
	"strings"
)

// TableOptions describes the location and layout of the table within a source's file. These options require plan
// version 4. Rows and columns are numbered from 1. In a text file, a row is a line.
type TableOptions struct {
	// HeaderRows holds the first and last row of the header. Both are zero if the header is detected automatically.
	HeaderRows [2]int `json:"header_rows,omitzero"`
	Range      Range  `json:"range,omitzero"`
	// SkipFooter is the number of non-blank rows to skip at the end. If it is nil, totals and footnotes are detected
	// automatically.
	SkipFooter *int `json:"skip_footer,omitempty"`
	// SkipsPadding makes a source skip the lines at the end of a CSV file that have only separators. It requires plan
	// version 6.
	SkipsPadding bool `json:"skips_padding,omitempty"`
	// EscapesFormulas makes a CSV sink escape the cells that a spreadsheet would evaluate. It requires plan version 6.
	EscapesFormulas bool `json:"escapes_formulas,omitempty"`
	// PartitionColumns restricts ReadOptions.Partitions to these columns, unless it is empty. It requires plan version 6.
	PartitionColumns []string `json:"partition_columns,omitempty"`
	// Types holds the types that the source declares, by column name. They override the inferred types.
	// For a sink, it holds the Shape of each column whose type in the file says less. The file records them in its metadata.
	Types map[string]string `json:"types,omitempty"`
	// LogicalTypes makes a sink use its format's nested and logical types, where it would otherwise write text.
	// It makes a source read the extreme timestamps in nanoseconds as infinities.
	LogicalTypes bool `json:"logical_types,omitempty"`
	// FullIntervals makes a sink of text write every interval as P0M2DT0S, however its source spells it.
	FullIntervals bool `json:"full_intervals,omitempty"`
	// RequiresColumns makes the source of an external table fail if a nullable column is absent, instead of reading nulls.
	RequiresColumns bool `json:"requires_columns,omitempty"`

	// Merged selects how merged cells are read: MergedFill or MergedBlank. If it is empty, a label that is merged
	// vertically is copied into every cell that it covers, and other merged values are not copied.
	Merged string `json:"merged,omitempty"`
	// WidthUnit is WidthBytes or WidthCharacters. If it is empty, the unit is detected automatically.
	WidthUnit string `json:"width_unit,omitempty"`
	// Parents adds the attributes and values of the enclosing XML elements to each row.
	Parents bool       `json:"parents,omitempty"`
	XML     *XMLShapes `json:"xml,omitempty"`

	// SimpleHeader makes inference look only for a single-row header, based on that row's fields alone. It exists
	// for pipelines that rely on the column names that this simpler method produces. It does not affect runs, which
	// always use the names in the plan.
	SimpleHeader bool `json:"simple_header,omitempty"`
	// NeedsVersion4 occurs only in stored state. Nothing reads it, but all replicas must encode that state alike.
	NeedsVersion4 bool `json:"needs_version_4,omitempty"`
}

// Values of TableOptions.Merged and TableOptions.WidthUnit.
const (
	MergedFill      = "fill"
	MergedBlank     = "blank"
	WidthBytes      = "bytes"
	WidthCharacters = "characters"
)

// Range is a rectangle of cells. A side that is 0 is unbounded.
type Range struct {
	Top    int `json:"top,omitempty"`
	Left   int `json:"left,omitempty"`
	Bottom int `json:"bottom,omitempty"`
	Right  int `json:"right,omitempty"`
}

// XMLShapes ensures that each element within a row has the same shape in all rows. A path is the slash-separated
// list of element names, starting from the row.
type XMLShapes struct {
	// Infer adds the shapes that are inferred from the start of each document.
	Infer bool `json:"learn,omitempty"`
	// Lists holds the paths of elements that are read as a list even if they occur only once. A bare name matches
	// every path that ends with it.
	Lists []string `json:"lists,omitempty"`
	// Objects holds the paths of elements that are read as an object even if they contain only text.
	Objects []string `json:"objects,omitempty"`
	// SingleValues and PlainValues list exceptions to Lists and Objects respectively. They hold the paths that the
	// pipeline reads as scalars.
	SingleValues []string `json:"single_values,omitempty"`
	PlainValues  []string `json:"plain_values,omitempty"`
	// Mixed holds the paths of elements with mixed content, whose children are embedded in their text as in a
	// paragraph.
	Mixed []string `json:"mixed,omitempty"`
	// Names holds column names for elements and attributes whose names occur in more than one namespace. Each key
	// has the form "PATH NAMESPACE".
	Names map[string]string `json:"names,omitempty"`
}

// StoredFields returns the fields of a sink as a columnar format stores them.
func (o *TableOptions) StoredFields(fields []Field) []Field {
	if !o.LogicalTypes {
		return fields
	}
	stored := make([]Field, len(fields))
	for i, f := range fields {
		stored[i] = f.WithoutLayout()
	}
	return stored
}

func (o *TableOptions) isZero() bool { return reflect.ValueOf(o).Elem().IsZero() }

// HeaderHeight returns the number of header rows that the source specifies. It returns 0 if the header is absent or
// detected automatically.
func (r *ReadOptions) HeaderHeight() int {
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

// HasRow reports whether the given row is within the header or the record range that the source specifies.
func (o *TableOptions) HasRow(number int) bool {
	if number <= o.HeaderRows[1] {
		return number >= o.HeaderRows[0]
	}
	return number >= o.Range.Top && (o.Range.Bottom == 0 || number <= o.Range.Bottom)
}

// Crops reports whether the source skips any rows based on their position.
func (o *TableOptions) Crops() bool {
	return o.HeaderRows[0] > 0 || o.Range.Top > 0 || o.Range.Bottom > 0 || o.SkipFooter != nil && *o.SkipFooter > 0
}

// HasMemberPattern reports whether Member is a pattern that can match several files in an archive.
func (r *ReadOptions) HasMemberPattern() bool { return strings.ContainsAny(r.Member, "*?") }
