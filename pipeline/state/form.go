package state

import "github.com/runink/runink/internal/plan"

// Form says which columns the records of a table have. Segments carry it, so that a person can be forgotten in a
// checkpoint whose run and bundle are deleted. If a table has several forms, the first byte of a key chooses one.
type Form struct {
	// Key describes the cells that a key begins with.
	Key []Column `json:"key,omitempty"`
	// Value is empty if the values have nothing of a row.
	Value   Coding   `json:"value,omitempty"`
	Columns []Column `json:"columns,omitempty"`
}

// Coding says what a value is made of.
type Coding string

// An entry is two varints, a third one with the size of its cells, and the cells.
const (
	Rows       Coding = "rows"    // rows of cells
	RowEntries Coding = "entries" // an entry for each row
	Groups     Coding = "groups"  // an entry for each partial result of an aggregate
	JSON       Coding = "json"    // a varint, and the JSON that a Go step has made of the columns
)

// Column describes a cell. It is zero for one that has no value of a row, such as a count.
type Column struct {
	// Names are those of the columns that have the value, before and behind the step.
	Names    []string `json:"names,omitempty"`
	Type     string   `json:"type,omitempty"`
	Layout   string   `json:"layout,omitempty"`
	Nullable bool     `json:"nullable,omitempty"`
	PII      string   `json:"pii,omitempty"`
	// Bag says that the cell has the values of many rows, and Ordered that it has their positions too.
	Bag     bool `json:"bag,omitempty"`
	Ordered bool `json:"ordered,omitempty"`
}

// ColumnOf describes the cell of a field.
func ColumnOf(f plan.Field) Column {
	return Column{Names: []string{f.Name}, Type: f.Type, Layout: f.TextLayout(), Nullable: f.Nullable, PII: f.PII}
}

// ColumnsOf describes the cells of a row.
func ColumnsOf(fields []plan.Field) (columns []Column) {
	for _, f := range fields {
		columns = append(columns, ColumnOf(f))
	}
	return columns
}

// KeyOf describes the cells of some of the fields.
func KeyOf(fields []plan.Field, keys []int) (columns []Column) {
	for _, at := range keys {
		columns = append(columns, ColumnOf(fields[at]))
	}
	return columns
}

// Head is what the head of every section has.
type Head struct {
	Block string `json:"block"`
	Shape string `json:"shape"`
	Forms []Form `json:"forms,omitempty"`
}
