// Package parquet reads and writes Parquet files for the engine. Written rows arrive in the columnar layout of
// package frame.
//
// A file is read in parts of up to a few thousand rows, which workers decode concurrently. Each page of a column is
// decompressed once, by the first worker that needs it, and is released after the last part with rows in that page
// has been read. Memory use therefore depends on the pages in use and not on the size of the row group. Each part
// then decodes its own rows of the page, or only those that the steps have kept (excerpt.go).
//
// Only the columns and members that steps use are read, and a page is skipped if no step asks for its values.
// nested.go turns the leaves of a nested column into a vector.Nested. types.go maps Parquet types to pipeline
// types, and github.com/parquet-go/parquet-go decodes the value encodings.
//
// A file is written in row groups, which are encoded concurrently. field.go and leaves.go map a field to the file's
// schema, and shred.go splits nested values into leaf columns. Each column of a row group is converted to a
// columnData, dictionary-encoded if its values repeat, and split into pages. The writer uses only the library's
// format structs and their Thrift encoding.
package parquet

import (
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
)

// Magic is the prefix and suffix of every Parquet file.
const Magic = "PAR1"

// Def defines the Parquet format.
var Def = format.Def{
	Name: "parquet", Doc: "Typed columns. See [files.md](../pipelines/parquet-avro-arrow.md#parquet)", Suffixes: []string{".parquet"}, Magic: Magic, Columns: Format{},
	CannotStore: columns.CannotStore, LacksInfinity: hasInt96,
}

// Format implements format.Columnar for Parquet.
type Format struct{ sink plan.TableOptions }

var _ format.Columnar = Format{}

// ForSink implements format.Columnar.
func (f Format) ForSink(options plan.TableOptions) format.Columnar {
	f.sink = options
	return f
}

const op = "read Parquet file"

// corruptError returns the error for a corrupt file. section is the part of the file that could not be read.
func corruptError(section string, err error) error { return columns.CorruptFileError(op, section, err) }
