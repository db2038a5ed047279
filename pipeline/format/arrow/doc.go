// Package arrow reads and writes Arrow IPC files and streams for the engine, as columns of package frame.
//
// A record batch is in memory while it is read, and workers take parts of it at the same time. What pipelines have no type
// for, such as structs, becomes JSON. github.com/apache/arrow-go reads and writes the batches; only its packages for IPC are
// linked, as the others are large.
package arrow

import (
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
)

// Magic is how every file begins, and StreamMagic every stream.
const (
	Magic       = "ARROW1"
	StreamMagic = "\xff\xff\xff\xff"
)

// Def is the format of files.
var Def = format.Def{
	Name: "arrow", Doc: "Arrow IPC files, also known as Feather. See [files.md](../pipelines/files.md#arrow)",
	Suffixes: []string{".arrow", ".feather"}, Magic: Magic, Columns: Format{}, Lacks: columns.Lacks,
}

// Format is format.Columnar for Arrow. It reads files and streams, whichever it gets.
type Format struct {
	Stream bool // what it writes
}

var _ format.Columnar = Format{}

const op = "read Arrow file"

// damaged is the error of a file that does not hold what it says.
func damaged(what string, err error) error { return columns.Damaged(op, what, err) }
