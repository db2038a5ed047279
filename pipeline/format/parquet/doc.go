// Package parquet reads and writes Parquet files for the engine, as columns of package frame.
//
// A file is read in parts of some thousand rows, which workers decode at the same time. Each page
// of a column is decompressed once, by the worker that needs it first, and given back when the
// last part that has rows in it was read: so a row group of any size takes as much memory as the
// pages that are in use.
//
// Only columns that the source names are read. types.go says what a column of a file is to a
// pipeline; github.com/parquet-go/parquet-go knows the encodings.
//
// A file is written in row groups that are encoded at the same time. field.go and leaves.go say what a field is
// in the file, and shred.go takes nested values apart. Each column of a row group becomes cells, gets a dictionary if its values repeat, and is cut
// into pages. Of the library, the writer uses only the structs of the format and their Thrift encoding.
package parquet

import (
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
)

// Magic is how every Parquet file begins and ends.
const Magic = "PAR1"

// Def is the format.
var Def = format.Def{
	Name: "parquet", Doc: "Columns with their types. See [files.md](../pipelines/files.md#parquet)", Suffixes: []string{".parquet"}, Magic: Magic, Columns: Format{},
	Lacks: columns.Lacks,
}

// Format is format.Columnar for Parquet.
type Format struct{}

var _ format.Columnar = Format{}

const op = "read Parquet file"

// damaged is the error of a file that does not hold what it says.
func damaged(what string, err error) error { return columns.Damaged(op, what, err) }
