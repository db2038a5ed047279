// Package avro reads and writes Avro object container files for the engine, as columns of package frame.
//
// A file is read in parts of some blocks, which workers decode at the same time. What pipelines have no type for, such as
// records, becomes JSON. github.com/hamba/avro knows the schemas; values are decoded here, into columns and without a copy.
package avro

import (
	"regexp"

	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
)

// Magic is how every file begins.
const Magic = "Obj\x01"

// Def is the format.
var Def = format.Def{
	Name: "avro", Doc: "Records with a schema. See [files.md](../pipelines/files.md#avro)", Suffixes: []string{".avro"}, Magic: Magic, Columns: Format{},
	Lacks: columns.Lacks,
	Names: regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`).MatchString,
}

// Format is format.Columnar for Avro.
type Format struct{}

var _ format.Columnar = Format{}

const op = "read Avro file"

// damaged is the error of a file that does not hold what it says.
func damaged(what string, err error) error { return columns.Damaged(op, what, err) }
