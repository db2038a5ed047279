package protobuf

import (
	"maps"
	"testing"

	"github.com/runink/runink/tools/connectortest/typetable"
)

func TestTypeTable(t *testing.T) {
	read := maps.Clone(scalarTypes)
	for name, known := range textTypes {
		read[string(name)] = known.logical
	}
	typetable.Check(t, "Protobuf", read, nil)
}
