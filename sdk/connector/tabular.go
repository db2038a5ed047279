package connector

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/runink/runink/sdk/connector/wire"
)

// Tabular is a Source whose splits are the Parquet files of a table, such as an Iceberg or Delta Lake table. The
// connector plans the files, and Runink reads them. Plan must set Facts.Format to "parquet" for a source, and every
// split must have a File. A table may have no splits. One process may be asked about several tables in turn.
//
// Read, ReadRange and Deleted may be called in another process than Splits. Their split may have no Bounds.
type Tabular interface {
	Ranges
	// Table describes the snapshot that the preceding call of Splits, Resume or Continue listed.
	Table(ctx context.Context, e Endpoint) (*TableSchema, error)
	// Deleted returns the deleted rows of a split. It is called only if DataFile.Deletes is set.
	Deleted(ctx context.Context, e Endpoint, s Split) (Positions, error)
}

// TableSchema describes a snapshot of a table, without its files.
type TableSchema struct {
	// Snapshot is the snapshot's ID or version number, for the lineage.
	Snapshot string  `json:"snapshot,omitempty"`
	Fields   []Field `json:"fields"`
	// ByID is true if a file's columns are matched by Parquet field ID. Field.FileNames then applies only to files
	// without IDs, and such a file is an error if no field has FileNames.
	ByID bool `json:"by_id,omitempty"`
}

// Field is a column of a table, or a part of a nested column.
//
// Values of fields are given as text, as in Iceberg's JSON serialization without the quotes: true, -12, 1.5, NaN,
// 14.20, 2017-11-16, 22:31:08.123456, 2017-11-16T22:31:08.123456 with an optional offset, a UUID with hyphens, and
// hexadecimal digits for bytes.
type Field struct {
	// ID is unique within the table. Constants and bounds refer to it, even without TableSchema.ByID.
	ID   int    `json:"id"`
	Name string `json:"name,omitempty"`
	// FileNames lists the names that the field may have in files.
	FileNames []string `json:"file_names,omitempty"`
	// Type is struct, list, map, byte, short, or one of these Iceberg types: boolean, int, long, float, double,
	// decimal(P,S), date, time, timestamp, timestamptz, timestamp_ns, timestamptz_ns, string, uuid, fixed[L], binary
	// and unknown. A file may have a narrower type. Columns of other types cannot be read, but the other columns can.
	Type     string `json:"type"`
	Required bool   `json:"required,omitempty"`
	// Declared is the type of the values in a string field, as Column.Declared names it: an INTERVAL, an ENUM or JSON.
	// It may be empty.
	Declared string `json:"declared,omitempty"`
	// Default is the value of a scalar field in files that lack the field. If it is nil, the value is null.
	Default *string `json:"default,omitempty"`
	// Fields holds the members of a struct, the element of a list, or the key and value of a map.
	Fields []Field `json:"fields,omitempty"`
}

// DataFile is what a table's metadata records about one of its files.
type DataFile struct {
	// Rows is the number of rows, including deleted ones, or 0 if it is unknown.
	Rows int64 `json:"rows,omitempty"`
	// Constants maps field IDs to the value that every row has, such as a partition value. nil is null.
	Constants map[int]*string `json:"constants,omitempty"`
	// Bounds holds the statistics of top-level columns. If a listing is too large, the last elements are dropped.
	Bounds []Bounds `json:"bounds,omitempty"`
	// Deletes is set if rows may be deleted, and tells Tabular.Deleted where to look. Only the connector interprets it.
	Deletes string `json:"deletes,omitempty"`
	// Local is true if Split.Name is the absolute path of a file on this machine, which Runink then opens itself.
	Local bool `json:"local,omitempty"`
}

// Bounds holds the statistics of one column in one file.
type Bounds struct {
	ID int `json:"id"`
	// No value except NaN is below Min or above Max. The bounds need not be tight, and are nil if they are unknown.
	Min *string `json:"min,omitempty"`
	Max *string `json:"max,omitempty"`
	// NoNulls is true if the column is known to have no nulls.
	NoNulls bool `json:"no_nulls,omitempty"`
	// If Buckets is positive, Iceberg's transform bucket[Buckets] gives Bucket for every value.
	Buckets int32 `json:"buckets,omitempty"`
	Bucket  int32 `json:"bucket,omitempty"`
}

// Positions is a set of row numbers in a file, which start at 0. Row n is bit n%8 of byte n/8.
type Positions []byte

// maxPosition keeps a corrupt position from exhausting the memory.
const maxPosition = 1 << 32

// Add adds a row. It returns an error if the row's number is negative or exceeds 32 bits.
func (p *Positions) Add(row int64) error {
	if row < 0 || row >= maxPosition {
		return &Error{Err: fmt.Errorf("the deleted position %d is out of range", row), Permanent: true}
	}
	if missing := int(row/8) + 1 - len(*p); missing > 0 {
		*p = append(*p, make([]byte, missing)...)
	}
	(*p)[row/8] |= 1 << (row % 8)
	return nil
}

// Has reports whether the set contains a row.
func (p Positions) Has(row int64) bool { return row/8 < int64(len(p)) && p[row/8]>>(row%8)&1 != 0 }

// Count returns how many of the rows [from, to) are in the set.
func (p Positions) Count(from, to int64) (n int64) {
	for row := from; row < min(to, 8*int64(len(p))); row++ {
		n += int64(p[row/8] >> (row % 8) & 1)
	}
	return n
}

// Rows estimates the number of rows in the listing of a table, including deleted ones.
func (l *Listing) Rows() (n int64) {
	const assumedRowBytes = 32
	for _, s := range l.Splits {
		n += cmp.Or(s.File.Rows, s.Size/assumedRowBytes)
	}
	return n
}

// maxBoundsBytes limits the bounds in a listing, which every slice that reads the source holds in memory.
const maxBoundsBytes = wire.MaxListing / 4

// withFewerBounds returns the splits with as many bounds for each file as fit in about limit bytes of JSON.
func withFewerBounds(splits []Split, limit int) []Split {
	var sizes []int // by index in DataFile.Bounds
	for _, s := range splits {
		for i, b := range s.File.Bounds {
			if i == len(sizes) {
				sizes = append(sizes, 0)
			}
			sizes[i] += len(`{"id":10,"min":"","max":"","no_nulls":true},`)
			if b.Buckets > 0 {
				sizes[i] += len(`"buckets":100,"bucket":10,`)
			}
			if b.Min != nil && b.Max != nil {
				sizes[i] += len(*b.Min) + len(*b.Max)
			}
		}
	}
	keep := 0
	for ; keep < len(sizes) && sizes[keep] <= limit; keep++ {
		limit -= sizes[keep]
	}
	if keep == len(sizes) {
		return splits
	}
	splits = slices.Clone(splits)
	for i := range splits {
		f := *splits[i].File
		f.Bounds = f.Bounds[:min(keep, len(f.Bounds))]
		splits[i].File = &f
	}
	return splits
}

// addTable completes the listing of a table.
func (l *Listing) addTable(ctx context.Context, t Tabular, e Endpoint) (err error) {
	for _, s := range l.Splits {
		if s.File == nil {
			return fmt.Errorf("the connector listed %s without a File", s.Name)
		}
	}
	l.Splits = withFewerBounds(l.Splits, maxBoundsBytes)
	l.Table, err = t.Table(ctx, e)
	return err
}
