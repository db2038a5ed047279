// Package arrow reads and writes Arrow IPC files and streams for the engine. Written rows arrive in the columnar
// layout of package frame.
//
// A record batch stays in memory while it is read, and workers decode parts of it concurrently. Values that have no
// pipeline type, such as structs, are converted to JSON. github.com/apache/arrow-go reads and writes the batches.
// Only its IPC packages are linked, because the others are large.
package arrow

import (
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
)

// Magic is the prefix of every Arrow file, and StreamMagic is the prefix of every Arrow stream.
const (
	Magic       = "ARROW1"
	StreamMagic = "\xff\xff\xff\xff"
)

// Def defines the Arrow file format.
var Def = format.Def{
	Name: "arrow", Doc: "Arrow IPC files, also known as Feather. See [files.md](../pipelines/parquet-avro-arrow.md#arrow)",
	Suffixes: []string{".arrow", ".feather"}, Magic: Magic, Columns: Format{}, CannotStore: columns.CannotStore,
}

// Format implements format.Columnar for Arrow. It reads both files and streams.
type Format struct {
	Stream bool // write a stream instead of a file
	sink   plan.TableOptions
}

var _ format.Columnar = Format{}

// ForSink implements format.Columnar.
func (f Format) ForSink(options plan.TableOptions) format.Columnar {
	f.sink = options
	return f
}

const op = "read Arrow file"

// corruptError returns the error for a corrupt file. section is the part of the file that could not be read.
func corruptError(section string, err error) error { return columns.CorruptFileError(op, section, err) }
