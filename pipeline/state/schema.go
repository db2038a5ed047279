package state

import "github.com/runink/runink/internal/plan"

// RecordSchema describes the columns stored in a table's records. Segments include the schema, so that a person's
// data can be erased from a checkpoint even after the run and its bundle have been deleted. If a table has several
// schemas, the first byte of a key selects the schema.
type RecordSchema struct {
	// Key describes the cells at the start of each key.
	Key []Column `json:"key,omitempty"`
	// Sorted is true if the key consists of the byte that selects the schema, and of sorted cells.
	Sorted bool `json:"sorted,omitempty"`
	// Value is the encoding of the values. It is empty if they contain no row data.
	Value   Encoding `json:"value,omitempty"`
	Columns []Column `json:"columns,omitempty"`
}

// ErasedKey is the only byte of the key that replaces the erased records among those with sorted keys.
const ErasedKey = 0xff

// Encoding identifies the encoding of a table's values.
type Encoding string

// The value encodings. An entry consists of two varints, a third varint with the size of the cells, and the cells.
const (
	Rows       Encoding = "rows"    // a sequence of rows, each encoded as cells
	RowEntries Encoding = "entries" // one entry per row
	Groups     Encoding = "groups"  // one entry per partial result of an aggregate
	JSON       Encoding = "json"    // a varint, then JSON that a Go step derived from the columns
)

// SourceRows is the encoding of a source's undecoded rows; see package rowstore.
const SourceRows Encoding = "source"

// Column describes a cell. It is the zero value for a cell that contains no row data, such as a count.
type Column struct {
	// Names lists the input and output columns of the step that hold the value.
	Names    []string `json:"names,omitempty"`
	Type     string   `json:"type,omitempty"`
	Layout   string   `json:"layout,omitempty"`
	Nullable bool     `json:"nullable,omitempty"`
	PII      string   `json:"pii,omitempty"`
	// Bag is true if the cell holds the values of many rows. Ordered is true if the cell also holds the stream
	// positions of those rows.
	Bag     bool `json:"bag,omitempty"`
	Ordered bool `json:"ordered,omitempty"`
}

// ColumnOf describes the cell that stores field f.
func ColumnOf(f plan.Field) Column {
	return Column{Names: []string{f.Name}, Type: f.Type, Layout: f.TextLayout(), Nullable: f.Nullable, PII: f.PII}
}

// ColumnsOf describes the cells that store a row with the given fields.
func ColumnsOf(fields []plan.Field) (columns []Column) {
	for _, f := range fields {
		columns = append(columns, ColumnOf(f))
	}
	return columns
}

// KeyOf describes the cells that store the key columns among fields.
func KeyOf(fields []plan.Field, keys []int) (columns []Column) {
	for _, column := range keys {
		columns = append(columns, ColumnOf(fields[column]))
	}
	return columns
}

// Head holds the fields common to all section headers.
type Head struct {
	Block string         `json:"block"`
	Shape string         `json:"shape"`
	Forms []RecordSchema `json:"forms,omitempty"`
}
