// Package avro reads and writes Avro object container files for the engine. Written rows arrive in the columnar
// layout of package frame.
//
// A file is read in parts of one or more blocks, which workers decode concurrently. Values that have no pipeline
// type, such as records, are converted to JSON. github.com/hamba/avro parses the schemas. This package decodes the
// values itself, directly into columns and without an intermediate copy.
package avro

import (
	"regexp"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
)

// Magic is the prefix of every Avro file.
const Magic = "Obj\x01"

// Def defines the Avro format.
var Def = format.Def{
	Name: "avro", Doc: "Records with a schema. See [files.md](../pipelines/parquet-avro-arrow.md#avro)", Suffixes: []string{".avro"}, Magic: Magic, Columns: Format{},
	CannotStore: columns.CannotStore, LacksInfinity: func(plan.Field) bool { return true },
	IsValidName: isValidName,
}

var isValidName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`).MatchString

// Format implements format.Columnar for Avro.
type Format struct{ sink plan.TableOptions }

var _ format.Columnar = Format{}

// ForSink implements format.Columnar.
func (f Format) ForSink(options plan.TableOptions) format.Columnar {
	f.sink = options
	return f
}

const op = "read Avro file"

// corruptError returns the error for a corrupt file. section is the part of the file that could not be read.
func corruptError(section string, err error) error { return columns.CorruptFileError(op, section, err) }
